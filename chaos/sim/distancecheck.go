package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// The timeline of a distanceCheck.
const (
	// faultAftermath is how long after the healing a client may still be paused, or a fault may still reset the network.
	faultAftermath = 9 * time.Second
	// drainTime is how long the messages that a fault has delayed still arrive.
	drainTime = 4 * time.Second
	// steadyTime is how long requests are sent. A session that loses its keep-alives at the large write ends within that time.
	steadyTime = 14 * time.Second
	// largeWriteAt is when the large write is sent.
	largeWriteAt = 4 * time.Second
	// steadyInterval is the time between two reads, and between two writes, on each node.
	steadyInterval = 700 * time.Millisecond
)

const (
	// largeValueBytes is close to the size limit of a value.
	largeValueBytes = 1_400_000
	// largeWriteOneIn means that one in this many checks has a large write. The large value makes every later snapshot expensive.
	largeWriteOneIn = 3
	// distanceKey is the key that the check reads and writes.
	distanceKey = "distance"
)

// distanceCheck checks that distance alone is no fault. It runs after a cell with distant nodes has recovered from all faults.
//
// Within the envelope, a read and a write on every node finish within four round trips, the time for the queued bytes, and one
// second. The term stays the same, and no client with a TTL of at least 10 s loses its session. Beyond the envelope, only the
// limit for requests applies, and only while the term stays the same.
type distanceCheck struct {
	w      *world
	client *client
	term   uint64
	writes int
	open   int // the requests without a response

	largeIndex uint64        // the last entry when the large write was acknowledged; 0: not yet
	largeSent  bool          // whether the large write has been sent
	largeUntil time.Duration // when the large value was last seen on its way to a node
}

func newDistanceCheck(w *world) *distanceCheck {
	d := &distanceCheck{w: w, client: &client{process: newProcess(w, 1<<21, w.newRNG(rngDistance, 1))}, term: w.highestTerm()}
	d.client.caller.name = rootIdentity
	return d
}

// checkDistance runs a distanceCheck if the nodes are distant.
func (w *world) checkDistance() {
	if w.net.geography == nil || w.failed != nil || w.pendingRecovery() != "" {
		return
	}
	w.runUntil(w.healed + faultAftermath)
	w.net.stopNoise()
	w.runUntil(w.now + drainTime)
	// A session whose close was lost is late until it expires, and a large write waits for a late session on purpose.
	for quiet := w.now; w.failed == nil && w.now < quiet+recoveryTimeout && w.orphanedSession(quiet) != ""; {
		w.runUntil(w.now + steadyInterval)
	}
	if w.failed != nil {
		return
	}
	w.logf("the steady phase begins: the longest round trip is %v", w.net.geography.longestRoundTrip())
	d := newDistanceCheck(w)
	rng := d.client.rng
	w.distance = d
	if d.allowsLargeWrite() && rng.IntN(largeWriteOneIn) == 0 {
		voters := w.knownVoters()
		w.after(largeWriteAt, func() { d.sendLargeWrite(voters[rng.IntN(len(voters))]) })
	}
	for end := w.now + steadyTime; (w.now < end || d.open > 0) && w.failed == nil; {
		for _, n := range w.knownVoters() {
			if n.up && !n.retired && w.now < end {
				d.sendRequests(n)
			}
		}
		w.runUntil(w.now + steadyInterval)
		d.checkTerm()
		d.trackLargeWrite()
	}
	w.distance = nil
	for end := w.now + recoveryTimeout; w.now < end && w.failed == nil && w.pendingRecovery() != ""; {
		w.runUntil(w.now + time.Millisecond) // The final checks need a moment at which the leader has applied every entry.
	}
}

// allowsLargeWrite reports whether the run has the links and permissions for a large write.
func (d *distanceCheck) allowsLargeWrite() bool {
	return d.w.net.geography.withinEnvelope() && d.w.settings.work&Auth == 0
}

// highestTerm returns the highest term of the running voters.
func (w *world) highestTerm() (term uint64) {
	for _, n := range w.knownVoters() {
		if n.up {
			term = max(term, n.replica.Status().Term)
		}
	}
	return term
}

func (d *distanceCheck) checkTerm() {
	if term := d.w.highestTerm(); term != d.term && d.w.net.geography.withinEnvelope() {
		d.w.fail(Distance, "an election raised the term from %d to %d without a fault", d.term, term)
	}
}

// checkSessionEnd is called when a client abandons its session. The check may be nil.
func (d *distanceCheck) checkSessionEnd(c *client) {
	if d != nil && c.session != 0 && c.ttl >= envelopeTTL && c.localTime() >= c.deadline && d.w.net.geography.withinEnvelope() {
		d.w.fail(Distance, "client %d lost session %d with a TTL of %v, and its locks, without a fault", c.id, c.session, c.ttl)
	}
}

// sendRequests sends a read and a write to a node.
func (d *distanceCheck) sendRequests(n *node) {
	read := d.startRequest("a read", n)
	d.client.sendUnary(n, d.client.newCall("range", &api.RangeRequest{Key: []byte(distanceKey), KeysOnly: true}, func(r *api.Response) {
		if r.Error != nil {
			read(fmt.Errorf("%v: %s", r.Error.Code, r.Error.Message))
			return
		}
		read(nil)
	}))
	d.sendWrite(n, 0, d.startRequest("a write", n))
}

// sendWrite puts a new value with some padding.
func (d *distanceCheck) sendWrite(n *node, padding int, done func(error)) {
	d.writes++
	value := fmt.Appendf(bytes.Repeat([]byte("."), padding), "distance %d", d.writes)
	var op machine.Op = &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: distanceKey, Value: value}}}}}
	if d.w.settings.work&Auth != 0 {
		op = d.newSessionOp() // The checker of permissions cannot tell who sent a put without a session.
	}
	d.client.sendUnary(n, d.client.commandCall(op, func(r machine.Reply, err error) {
		if err == nil && r.Code != machine.OK {
			err = fmt.Errorf("code %d: %s", r.Code, r.Message)
		}
		done(err)
	}))
}

// newSessionOp returns a write that opens a new session, which then expires.
func (d *distanceCheck) newSessionOp() machine.Op {
	op := &machine.OpenSession{TTL: uint64(time.Second / time.Millisecond)}
	binary.BigEndian.PutUint64(op.Nonce[:], uint64(d.client.id)<<32|uint64(d.writes))
	d.w.witness.byNonce[op.Nonce] = &openRequest{client: d.client, safe: d.client.localTime() + safeDuration(time.Second)}
	return op
}

func (d *distanceCheck) sendLargeWrite(n *node) {
	if !n.up || n.retired {
		return
	}
	d.w.logf("a large write goes to node %v", n.id)
	d.largeSent, d.largeUntil = true, d.w.now
	done := d.startRequest("a large write", n)
	d.sendWrite(n, largeValueBytes, func(err error) {
		d.largeIndex = d.w.witness.index
		d.w.cover(largeWriteAtDistance)
		done(err)
	})
}

// trackLargeWrite records whether the large value is still on its way to a node.
func (d *distanceCheck) trackLargeWrite() {
	for _, n := range d.w.knownVoters() {
		if !d.largeSent || !n.up || n.retired {
			continue
		}
		if index, _ := n.cell.Applied(); d.largeIndex == 0 || index < d.largeIndex {
			d.largeUntil = d.w.now + steadyInterval
		}
	}
}

// startRequest starts to time a request, and returns the function that takes the request's result.
func (d *distanceCheck) startRequest(what string, n *node) (done func(error)) {
	w, g := d.w, d.w.net.geography
	sent, snapshotBytes, term, finished := w.now, g.snapshotBytes, w.highestTerm(), false
	d.open++
	finish := func(err error) {
		if finished {
			return
		}
		finished = true
		d.open--
		if err == nil {
			w.cover(servedAtDistance)
		} else if g.withinEnvelope() || (w.highestTerm() == term && w.currentLeader() != nil) {
			w.fail(Distance, "%s on node %v failed without a fault, at round trips of up to %v: %v", what, n.id, g.longestRoundTrip(), err)
		}
	}
	var checkDeadline func()
	checkDeadline = func() {
		queued := g.snapshotBytes - snapshotBytes
		if d.largeSent && sent <= d.largeUntil {
			queued += 2 * largeValueBytes // Through a follower, the value crosses two links in a row.
		}
		limit := requestLimit(g.longestRoundTrip(), g.transmitTime(queued))
		if left := sent + limit - w.now; left > 0 {
			w.after(left, checkDeadline)
			return
		}
		finish(fmt.Errorf("no response within %v, with %d bytes queued", limit, queued))
	}
	checkDeadline()
	return finish
}

// requestLimit returns how long a read or a write may take without a fault.
func requestLimit(roundTrip, queueTime time.Duration) time.Duration {
	return 4*roundTrip + queueTime + time.Second
}
