package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// process is the simulated process of a client. It is connected to one node, has its own clock, and may be paused or cut off from
// nodes.
type process struct {
	w      *world
	id     int
	rng    *rand.Rand
	clock  clock
	node   raftnode.NodeID // where it is connected
	caller caller
	calls  uint64 // the number of calls so far
	cut    map[raftnode.NodeID]time.Duration

	pausedUntil time.Duration
	backlog     []func() // the handlers of messages that arrived during a pause
}

func newProcess(w *world, id int, rng *rand.Rand) process {
	return process{
		w:      w,
		id:     id,
		rng:    rng,
		clock:  newClock(rng),
		caller: caller{name: fmt.Sprint("client/", id)},
		cut:    map[raftnode.NodeID]time.Duration{},
	}
}

func (p *process) withProbability(of float64) bool { return p.rng.Float64() < of }

func (p *process) localTime() time.Duration { return p.clock.localTime(p.w.now) }

func (p *process) isCut(id raftnode.NodeID) bool { return len(p.cut) > 0 && p.w.now < p.cut[id] }

func (p *process) cutFor(id raftnode.NodeID, d time.Duration) {
	p.cut[id] = max(p.cut[id], p.w.now+d)
}

// receive runs the handler of an incoming message. A pause postpones the handler.
func (p *process) receive(do func()) {
	if p.w.now < p.pausedUntil {
		p.backlog = append(p.backlog, do)
		return
	}
	do()
}

func (p *process) pause(d time.Duration) {
	p.w.logf("client %d pauses for %v", p.id, d)
	p.w.cover(clientPaused)
	p.pausedUntil = p.w.now + d
	p.w.after(d, func() {
		if p.w.now >= p.pausedUntil {
			backlog := p.backlog
			p.backlog = nil
			for _, do := range backlog {
				do()
			}
		}
	})
}

// randomNode returns a random member of the cell.
func (p *process) randomNode() raftnode.NodeID {
	for range 4 {
		if n := p.w.nodes[p.rng.IntN(len(p.w.nodes))]; !n.retired && !n.refused && !n.off {
			return n.id
		}
	}
	return p.w.nodes[p.rng.IntN(len(p.w.nodes))].id
}

// sendToNode calls do at a node after the network delay. Nothing arrives over a cut link or at a process that has exited.
func (p *process) sendToNode(n *node, do func(*node)) {
	run := n.run
	p.w.after(p.w.net.randomDelay(), func() {
		if n.run == run && n.up && !p.isCut(n.id) && len(n.server.inbox) <= maxQueuedMessages {
			do(n)
		}
	})
}
