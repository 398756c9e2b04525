package sim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// probe measures how soon a healed cell responds to a write. It keeps writing through every voter.
type probe struct {
	w     *world
	c     *client
	begun uint64        // the newest term when everything healed
	term  uint64        // of the newest leader before the first write
	led   time.Duration // when it began to lead; 0: before everything healed
	wrote time.Duration // when a write was answered first; 0: not yet
}

// newProbe starts a probe. Its write is the repeated opening of one session.
func newProbe(w *world) *probe {
	rng := w.newRNG(rngProbe, 0)
	p := &probe{w: w, c: &client{process: newProcess(w, 1<<20, rng)}}
	binary.BigEndian.PutUint64(p.c.nonce[:], uint64(p.c.id)<<32)
	p.c.caller.name = rootIdentity // which has all permissions and no quota
	p.c.ttl = 5 * time.Second
	w.witness.byNonce[p.c.nonce] = &openRequest{client: p.c, safe: p.c.localTime() + safeDuration(p.c.ttl)}
	for _, n := range w.runningNodes() {
		p.begun = max(p.begun, n.replica.Status().Term)
	}
	p.sendWrite()
	w.after(recoveryTimeout-time.Second, p.checkTimeout)
	return p
}

// checkTimeout reports a violation if the cell has not responded to any write in time.
func (p *probe) checkTimeout() {
	if p.wrote == 0 {
		p.wrote = p.w.now
		p.checkRecovery()
	}
}

// recordElection records that a node became the leader.
func (p *probe) recordElection(term uint64) {
	if p.wrote == 0 {
		p.led, p.term = p.w.now, term
	}
}

func (p *probe) checkRecovery() {
	split := 0
	if p.term > p.begun {
		split = int(p.term-p.begun) - 1
	}
	well := func(id raftnode.NodeID) bool {
		return slices.ContainsFunc(p.w.knownVoters(), func(n *node) bool { return n.id == id && n.up })
	}
	led, wrote := p.led-p.w.net.lastStale(p.w.healed, p.led, well), p.wrote-p.w.net.lastStale(p.w.healed, p.wrote, well)
	p.w.check(FastRecovery, checkRecoveryTime(led, wrote, p.w.settings.electionTimeout(), split))
}

// probeInterval is the time between the probe's writes.
const probeInterval = 50 * time.Millisecond

func (p *probe) sendWrite() {
	if p.wrote != 0 {
		return
	}
	for _, n := range p.w.knownVoters() {
		p.c.sendUnary(n, p.c.commandCall(&machine.OpenSession{Nonce: p.c.nonce, TTL: uint64(p.c.ttl / time.Millisecond)},
			func(r machine.Reply, err error) {
				if err == nil && r.Code == machine.OK && p.wrote == 0 {
					p.wrote = p.w.now
					p.checkRecovery()
				}
			}))
	}
	p.w.after(probeInterval, p.sendWrite)
}

// checkRecoveryTime checks how soon after the faults healed a new leader was elected, and the first write succeeded. The limits are
// two and three election timeouts on a slow clock, plus one second. Each of up to two split votes adds two election timeouts. Time
// counts from the last stale message, because even after healing one message in a thousand is lost or up to three seconds late.
func checkRecoveryTime(led, wrote, election time.Duration, split int) error {
	election = time.Duration(float64(election) / (1 - maxSkew))
	again := 2 * election * time.Duration(min(split, 2))
	if most := 2*election + time.Second + again; led > most {
		return fmt.Errorf("a leader began to lead %v after everything healed, at most %v are allowed", led, most)
	}
	if most := 3*election + time.Second + again; wrote > most {
		return fmt.Errorf("the first write was answered %v after everything healed, at most %v are allowed", wrote, most)
	}
	return nil
}
