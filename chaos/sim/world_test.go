package sim

import (
	"cmp"
	crand "crypto/rand"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// newQuiet makes a world without faults that a test can move by hand.
func newQuiet(t *testing.T, seed uint64) *world {
	t.Helper()
	return newQuietWith(t, Config{Seed: seed})
}

// newQuietWith makes one of three nodes in which clients work as configured.
func newQuietWith(t *testing.T, cfg Config) *world {
	t.Helper()
	cfg.Nodes, cfg.Only, cfg.Links = 3, []int{}, cmp.Or(cfg.Links, Near)
	if cfg.Versions == 0 {
		cfg.Versions = AllCurrent
	}
	w := &world{cfg: cfg.withDefaults()}
	old := crand.Reader
	crand.Reader = seededReader{w.newRNG(rngRaft, 0)}
	t.Cleanup(func() {
		for _, n := range w.nodes {
			n.stop()
		}
		w.witness.close()
		crand.Reader = old
		if w.failed != nil {
			t.Errorf("the simulation found a violation, want none: %v", w.failed)
		}
	})
	w.createActors()
	return w
}

// until moves a world until a condition holds.
func (w *world) until(t *testing.T, what string, within time.Duration, holds func() bool) {
	t.Helper()
	for end := w.now + within; !holds(); w.runUntil(w.now + time.Millisecond) {
		if w.now > end || w.failed != nil {
			t.Fatalf("gave up waiting for %s (time limit %v, violation: %v)", what, within, w.failed)
		}
	}
}

// TestDuplicatedMessagesShareNoMemory checks that both copies of a duplicated message are equal, even if the receiver modifies the first
// copy. Raft modifies a read request that it forwards to the leader.
func TestDuplicatedMessagesShareNoMemory(t *testing.T) {
	w := newQuiet(t, 1)
	from, to := w.nodes[0], w.nodes[1]
	to.paused = time.Hour // The paused node's messages stay queued, where the test can see them.
	w.net.double, w.net.loss, w.net.tail = 1, 0, 0.3
	reads := func() (l []*raftpb.Message) {
		for _, m := range to.in.Messages {
			if m.Message.GetType() == raftpb.MsgReadIndex {
				l = append(l, m.Message)
			}
		}
		return l
	}
	payloads := func() (l [][]byte) {
		for _, p := range to.in.Payloads {
			if string(p.Payload[1:]) == "ayload" {
				l = append(l, p.Payload)
			}
		}
		return l
	}
	for range 50 {
		to.in = raftnode.Inputs{}
		from.Send(&raftpb.Message{
			Type:    raftpb.MsgReadIndex.Enum(),
			From:    new(uint64(1)),
			To:      new(uint64(2)),
			Entries: []*raftpb.Entry{{Data: []byte("x")}},
		})
		from.sendPayload(2, []byte("payload"))
		come := func(n int) func() bool {
			return func() bool { return len(reads()) >= n && len(payloads()) >= n }
		}
		w.until(t, "the first copy", 5*time.Second, come(1))
		m, p := reads()[0], payloads()[0]
		*m.To, m.Entries[0].Data[0], p[0] = 77, 'y', 'q'
		w.until(t, "the second copy", 5*time.Second, come(2))
		if m := reads()[1]; m.GetTo() != 2 || string(m.Entries[0].Data) != "x" {
			t.Fatalf("the second copy of the message is %v, want the recipient 2 and the data x", m)
		}
		if p := payloads()[1]; string(p) != "payload" {
			t.Fatalf("the second copy of the payload is %q, want %q", p, "payload")
		}
	}
}

// TestSimulatedOperatorIgnoresTimeoutOfOldMembershipChange checks that the simulated operator does not mistake the timeout of an old
// request, whose leader has crashed, for the response to a new request.
func TestSimulatedOperatorIgnoresTimeoutOfOldMembershipChange(t *testing.T) {
	w := newQuiet(t, 2)
	w.until(t, "a leader", 10*time.Second, func() bool { return w.currentLeader() != nil })
	o, first := w.operator, w.currentLeader()
	begun := w.now
	o.requestChange(first, raftnode.AddLearner, w.newNode(), nil)
	w.until(t, "the first response", 5*time.Second, func() bool { return !o.changePending })
	first.crash("in the test")
	w.until(t, "another leader", 9*time.Second, func() bool { return w.currentLeader() != nil && w.currentLeader() != first })
	next := w.currentLeader()
	next.paused = begun + time.Minute // The paused node does not respond.
	o.requestChange(next, raftnode.AddLearner, w.newNode(), nil)
	w.runUntil(begun + 11*time.Second)
	if !o.changePending || o.outcomeUnknown {
		t.Errorf("the second request has changePending = %v and outcomeUnknown = %v, want true and false",
			o.changePending, o.outcomeUnknown)
	}
}

// TestSimulatedOperatorCompletesReplacementAfterLosingNewNode checks that the simulated operator completes the replacement of a node even
// if the new node is lost before the old node has left.
func TestSimulatedOperatorCompletesReplacementAfterLosingNewNode(t *testing.T) {
	w := newQuiet(t, 6)
	w.until(t, "a leader", 10*time.Second, func() bool { return w.currentLeader() != nil })
	o, old := w.operator, w.nodes[0]
	o.goals = []membershipGoal{{add: true, remove: old}}
	w.until(t, "the promotion", 20*time.Second, func() bool { return len(w.knownVoters()) == 4 })
	next := w.nodes[3]
	next.stop()
	next.refused = true
	o.replaceNode(next)
	w.until(t, "both replacements", 30*time.Second, func() bool { return len(o.goals) == 0 })
	voters := w.knownVoters()
	if len(voters) != 3 {
		t.Errorf("the cluster has %d voters, want 3", len(voters))
	}
	if slices.Contains(voters, old) {
		t.Error("the replaced node is still a voter, want it removed")
	}
	if slices.Contains(voters, next) {
		t.Error("the lost new node is still a voter, want it removed")
	}
}

// TestRecoveryCheckDetectsClusterWithoutQuorum checks that the probe detects a cell that responds to no write after all faults have ended.
func TestRecoveryCheckDetectsClusterWithoutQuorum(t *testing.T) {
	w := newQuiet(t, 3)
	w.until(t, "a leader", 10*time.Second, func() bool { return w.currentLeader() != nil })
	w.runUntil(w.now + 2*time.Second)
	for _, n := range w.nodes[1:] {
		n.stop()
		n.retired = true
	}
	w.healed = w.now
	w.probe = newProbe(w)
	w.runUntil(w.now + recoveryTimeout)
	if w.failed == nil || w.failed.Property != FastRecovery {
		t.Errorf("a cluster without a quorum gives the violation %v, want a violation of %v", w.failed, FastRecovery)
	}
	w.failed = nil
}

// TestSnapshotSenderGetsErrorWhenReceiverExits checks that the sender of a snapshot gets an error, and does not wait forever, when the
// receiver's process exits.
func TestSnapshotSenderGetsErrorWhenReceiverExits(t *testing.T) {
	w := newQuiet(t, 4)
	w.until(t, "a leader", 10*time.Second, func() bool { return w.currentLeader() != nil })
	for _, end := range []func(*node){(*node).stop, func(n *node) { n.crash("in the test") }} {
		to := w.nodes[0]
		to.start()
		var ended error
		to.in.Snapshots = []raftnode.ReceivedSnapshot{{Done: func(err error) { ended = err }}}
		end(to)
		if ended == nil {
			t.Error("the sender of a snapshot got no error when the receiver exited, want an error")
		}
	}
}

// TestLastFrameOffsetIsZeroForShortZeroFilledLogSegment covers a segment that was truncated to a few bytes, and so has no frame whose
// corruption could be detected.
func TestLastFrameOffsetIsZeroForShortZeroFilledLogSegment(t *testing.T) {
	for n := range 32 {
		if at := lastFrame(make([]byte, n)); at != 0 {
			t.Errorf("lastFrame of %d zero bytes = %d, want 0", n, at)
		}
	}
}

// TestCheckerDetectsSessionEventSentOnWrongStream checks that the checker detects an event that is sent on a stream other than the stream
// on which its session was attached.
func TestCheckerDetectsSessionEventSentOnWrongStream(t *testing.T) {
	w := newQuiet(t, 5)
	c := w.clients[0]
	w.until(t, "an attached session", 20*time.Second, func() bool {
		return c.stream != nil && c.stream.at != nil && c.stream.at.attached[c.session] == c.stream
	})
	s, events := c.stream.at, []machine.Event{{Kind: machine.Alive, Session: c.session}}
	s.pushed[c.session] = c.stream
	s.checkEventRouting(events)
	if w.failed != nil {
		t.Fatalf("the checker found a violation for an event on the session's own stream, want none: %v", w.failed)
	}
	s.pushed[c.session] = &stream{}
	s.checkEventRouting(events)
	if w.failed == nil || w.failed.Property != Notified {
		t.Errorf("an event on another stream gives the violation %v, want a violation of %v", w.failed, Notified)
	}
	w.failed = nil
}
