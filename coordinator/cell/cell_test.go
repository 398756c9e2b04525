package cell

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// TestFollowersForwardRequestsToTheLeader checks that any node accepts requests, and that the client's node responds when it
// applies the command itself.
func TestFollowersForwardRequestsToTheLeader(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.electLeader(1)
	a := c.submitOp(2, openSession(1, 1000))
	expectOutcome(t, a, "waits")
	c.deliverMessages(2, 1)
	c.commitEntries(c.takeProposals(1)...)
	expectOutcome(t, a, "ok")
	if a.reply.Session != 1 {
		t.Fatalf("the forwarded request opened session %d, want 1", a.reply.Session)
	}
	b := c.submitOp(1, acquireOp(1, 1, "a"))
	d := c.submitOp(3, acquireOp(1, 2, "b"))
	c.runRound(1, 0)
	expectOutcome(t, b, "ok")
	expectOutcome(t, d, "ok")
	for _, id := range c.nodeIDs() {
		if c.cells[id].Pending() != 0 || c.cells[id].Machine().Store().Hash() != c.cells[1].Machine().Store().Hash() {
			t.Fatalf("node %d has %d pending requests and the state hash %x, want 0 and the leader's hash %x",
				id, c.cells[id].Pending(), c.cells[id].Machine().Store().Hash(), c.cells[1].Machine().Store().Hash())
		}
	}
}

// TestInvalidRequestsAreRejectedLocally checks that invalid requests get an immediate response and are neither forwarded nor proposed.
func TestInvalidRequestsAreRejectedLocally(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	expectOutcome(t, c.submitOp(2, openSession(0, 1000)), "code 1")
	long := &machine.Txn{Txn: store.Txn{Success: []store.Op{
		{Put: &store.PutOp{Key: "a", Value: make([]byte, 1<<20)}}, {Put: &store.PutOp{Key: "b", Value: make([]byte, 1<<20)}},
	}}}
	for _, id := range c.nodeIDs() {
		expectOutcome(t, c.submitOp(id, long), "code 1")
	}
	// This command is valid in the log, but does not fit into one entry of the maximum size.
	long.Txn.Success = long.Txn.Success[:1]
	a := c.submitOp(1, long)
	b := c.submitOp(1, openSession(1, 1000))
	c.runRound(1, 0)
	expectOutcome(t, a, "code 1")
	expectOutcome(t, b, "ok")
	if c.cells[1].Pending()+c.cells[2].Pending() != 0 {
		t.Fatalf("%d requests are pending on the leader and %d on the follower, want none", c.cells[1].Pending(), c.cells[2].Pending())
	}
}

// TestForwardedRequestDeliveredTwiceTakesEffectOnce checks that a message that arrives twice takes effect once, even if the receiver's
// role has changed in between.
func TestForwardedRequestDeliveredTwiceTakesEffectOnce(t *testing.T) {
	put := func() *machine.Txn {
		return &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k"}}}}}
	}
	t.Run("immediate duplicate", func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.electLeader(1)
		a := c.submitOp(2, put())
		c.deliverMessages(2, 3)
		c.runRound(1, 0)
		expectOutcome(t, a, "ok")
		if v := keyVersion(c, "k"); v != 1 {
			t.Fatalf("the key was written %d times, want once", v)
		}
	})
	t.Run("duplicate in a later term", func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.electLeader(1)
		a := c.submitOp(2, put())
		mail := c.cells[2].undelivered
		c.runRound(1, 0)
		expectOutcome(t, a, "ok")
		c.electLeader(2)
		c.electLeader(1)
		c.cells[1].Receive(2, mail[0].payload)
		c.runRound(1, 0)
		if v := keyVersion(c, "k"); v != 1 {
			t.Fatalf("the key was written %d times, want once", v)
		}
	})
	t.Run("rejected and then accepted", func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.cells[2].StepDown(1) // node 1 does not know yet that it is the leader
		a := c.submitOp(2, put())
		mail := c.cells[2].undelivered
		c.runRound(1, 0)
		expectOutcome(t, a, "waits")
		c.cells[1].Lead(c.term)
		c.cells[1].Receive(2, mail[0].payload)
		c.runRound(1, 0)
		c.runRound(1, 0)
		expectOutcome(t, a, "ok")
		if v := keyVersion(c, "k"); v != 1 {
			t.Fatalf("the key was written %d times, want once", v)
		}
	})
	t.Run("accepted and then rejected", func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.electLeader(1)
		a := c.submitOp(2, put())
		mail := c.cells[2].undelivered
		c.deliverMessages(2, 1)
		payloads := c.takeProposals(1)
		c.cells[1].StepDown(0) // node 2 does not know yet
		c.cells[1].Receive(2, mail[0].payload)
		c.deliverMessages(1, 1)
		c.commitEntries(payloads...) // the proposal was committed anyway
		expectOutcome(t, a, "ok")
		c.electLeader(1)
		c.runRound(1, time.Second)
		if v := keyVersion(c, "k"); v != 1 {
			t.Fatalf("the key was written %d times, want once", v)
		}
	})
}

func keyVersion(c *cluster, key string) uint64 {
	r, _ := c.cells[1].Machine().Store().Get(store.Keys, key)
	return r.Version
}

// TestOnlyIdempotentRequestsAreResentAfterMessageLoss checks that a repeatable request is sent again some time after its message was
// lost, and that any other request eventually fails with an unknown outcome.
func TestOnlyIdempotentRequestsAreResentAfterMessageLoss(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(2, openSession(1, 1000))
	b := c.submitOp(2, breakLock(1))
	c.cells[2].undelivered = nil
	for range 24 {
		c.runRound(1, 100*time.Millisecond)
	}
	expectOutcome(t, a, "waits")
	c.runRound(1, 100*time.Millisecond)
	expectOutcome(t, a, "ok")
	expectOutcome(t, b, "waits")
	c.runRound(1, 7500*time.Millisecond)
	expectOutcome(t, b, "unknown")
}

// TestRequestRejectedByANonLeaderIsRetried checks that a node that is not the leader rejects a forwarded request, and that the
// sender retries the request.
func TestRequestRejectedByANonLeaderIsRetried(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.electLeader(1)
	a := c.submitOp(2, breakLock(1))
	c.cells[1].StepDown(3)
	c.cells[3].Lead(c.term)
	c.deliverMessages(2, 1)
	c.deliverMessages(1, 1)
	expectOutcome(t, a, "waits")
	c.cells[2].StepDown(3)
	c.runRound(3, 0)
	expectOutcome(t, a, "code 15")
}

// TestUnsendableRequestFailsWithNoLeaderNotUnknownOutcome checks that a request that could not be sent is known to have had no effect.
func TestUnsendableRequestFailsWithNoLeaderNotUnknownOutcome(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	c.cells[2].sendFails = true
	a := c.submitOp(2, breakLock(1))
	c.runRound(1, 9*time.Second)
	expectOutcome(t, a, "waits")
	c.runRound(1, time.Second)
	expectOutcome(t, a, "no leader")

	b := c.submitOp(2, breakLock(1))
	c.cells[2].sendFails = false
	c.runRound(1, 100*time.Millisecond)
	expectOutcome(t, b, "code 15")
}

// TestLeaderLossCompletesRequestOnceOrReportsUnknownOutcome loses the leader in each state that a request can be in. Every reported
// outcome must be true, and no request may take effect twice.
func TestLeaderLossCompletesRequestOnceOrReportsUnknownOutcome(t *testing.T) {
	const (
		held     = "held"     // no leader was known
		sent     = "sent"     // the message is in flight
		queued   = "queued"   // the leader has queued the request, but not proposed it
		proposed = "proposed" // the request is in a proposed payload
	)
	ops := map[string]func() machine.Op{
		"repeatable":   func() machine.Op { return acquireOp(1, 1, "a") },
		"unrepeatable": func() machine.Op { return breakLock(1) },
	}
	for _, by := range []raftnode.NodeID{1, 2} { // node 1 is the leader, and node 2 is a follower
		for _, state := range []string{held, sent, queued, proposed} {
			for kind, op := range ops {
				for _, survives := range []bool{false, true} {
					if by == 1 && state == sent {
						continue
					}
					t.Run(fmt.Sprintf("node %d/%s/%s/survives=%v", by, state, kind, survives), func(t *testing.T) {
						c := newCluster(t, 3, nil)
						c.electLeader(1)
						expectOutcome(t, c.submitOp(1, openSession(1, 60_000)), "waits")
						c.runRound(1, 0)
						if state == held {
							c.loseLeader()
						}
						a := c.submitOp(by, op())
						if state != sent && state != held {
							c.deliverMessages(by, 1)
						}
						var payloads [][]byte
						if state == proposed {
							payloads = c.takeProposals(1)
						}
						c.cells[by].undelivered = nil
						c.loseLeader()
						if survives {
							c.commitEntries(payloads...) // committed under the old leader, but applied after that leader was lost
						}
						unknown := kind == "unrepeatable" && (state == proposed || (by == 2 && (state == sent || state == queued)))
						// The old leader reports that a queued request had no effect, but by then the follower has already
						// reported an unknown outcome.
						if unknown {
							expectOutcome(t, a, "unknown")
						} else if a.n > 0 && !survives {
							t.Fatalf("the uncommitted request has the outcome %q before a new leader is elected, want none yet", a)
						}
						c.electLeader(3)
						c.runRound(3, time.Second)
						c.runRound(3, time.Second)
						switch {
						case unknown:
						case kind == "repeatable":
							expectOutcome(t, a, "ok")
							if a.reply.Claim.Token != 1 || c.cells[1].Machine().LastToken() != 1 {
								t.Fatalf("the grant has token %d and the cell's newest token is %d, want 1 and 1",
									a.reply.Claim.Token, c.cells[1].Machine().LastToken())
							}
						default:
							expectOutcome(t, a, "code 15")
						}
						if n := c.cells[by].Pending(); n != 0 {
							t.Fatalf("%d requests are pending under the new leader, want 0", n)
						}
					})
				}
			}
		}
	}
}

// TestRequestGetsNoResponseBeforeItIsCommitted checks that no request gets a response before it is committed, neither on the node that
// queued it nor on the node that proposed it.
func TestRequestGetsNoResponseBeforeItIsCommitted(t *testing.T) {
	for _, by := range []raftnode.NodeID{1, 2} {
		c := newCluster(t, 2, nil)
		c.electLeader(1)
		c.submitOp(by, openSession(1, 60_000))
		c.runRound(1, 0)
		c.submitOp(by, acquireOp(1, 1, "a"))
		c.runRound(1, 0)
		release := &machine.Release{Session: 1, Sequence: 2, Name: "a", Token: 1}
		cancel := &machine.Cancel{Session: 1, Sequence: 3, Claim: 1}
		for _, op := range []machine.Op{
			acquireOp(1, 4, "b"), release, cancel, putOp("k"), &machine.EndSession{Session: 1, Why: locks.Closed},
		} {
			a := c.submitOp(by, op)
			expectOutcome(t, a, "waits")
			c.deliverMessages(by, 1)
			expectOutcome(t, a, "waits")
			payloads := c.takeProposals(1)
			expectOutcome(t, a, "waits")
			c.commitEntries(payloads...)
			expectOutcome(t, a, "ok")
		}
	}
}

// TestTxnWithoutSequenceNumberIsNotRetriedAfterLeaderLoss checks that a transaction without a sequence number is reported with an unknown
// outcome if it may be in a log, and takes effect at most once.
func TestTxnWithoutSequenceNumberIsNotRetriedAfterLeaderLoss(t *testing.T) {
	for _, by := range []raftnode.NodeID{1, 2} {
		for _, survives := range []bool{false, true} {
			c := newCluster(t, 3, nil)
			c.electLeader(1)
			a := c.submitOp(by, putOp("k"))
			c.deliverMessages(by, 1)
			payloads := c.takeProposals(1)
			c.loseLeader()
			if survives {
				c.commitEntries(payloads...)
			}
			expectOutcome(t, a, "unknown")
			c.electLeader(3)
			c.runRound(3, time.Second)
			c.runRound(3, 10*time.Second)
			rec, _ := c.cells[1].Machine().Store().Get(store.Keys, "k")
			if survives != (rec.Version == 1) {
				t.Errorf("submitted on node %d, committed = %t: the key has version %d, want %s",
					by, survives, rec.Version, map[bool]string{true: "version 1", false: "no write"}[survives])
			}
		}
	}
}

// TestProposedRequestTimesOutWithUnknownOutcome checks that a request that may be in a log is never reported as having had no
// effect, even when it is waiting for a leader again.
func TestProposedRequestTimesOutWithUnknownOutcome(t *testing.T) {
	for _, by := range []raftnode.NodeID{1, 2} {
		c := newCluster(t, 2, nil)
		c.electLeader(1)
		a := c.submitOp(by, acquireOp(1, 1, "a"))
		c.deliverMessages(2, 1)
		c.takeProposals(1)
		c.loseLeader()
		b := c.submitOp(by, acquireOp(1, 2, "a"))
		c.now += 20 * time.Second
		c.cells[by].Tick(c.now)
		expectOutcome(t, a, "unknown")
		expectOutcome(t, b, "no leader")
	}
}

// TestFollowerThatBecomesLeaderRespondsToRequestsItHadForwarded checks that a node does not forget the requests that it sent to the
// old leader when it becomes the next leader.
func TestFollowerThatBecomesLeaderRespondsToRequestsItHadForwarded(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(2, openSession(1, 1000))
	b := c.submitOp(2, breakLock(1))
	c.cells[2].undelivered = nil
	c.cells[1].StepDown(2)
	c.term++
	c.commitEntries(nil)
	c.cells[2].Lead(c.term)
	expectOutcome(t, b, "unknown")
	c.runRound(2, 0)
	expectOutcome(t, a, "ok")
}

// TestNewLeaderHoldsRequestsUntilItAppliesAnEntryOfItsTerm checks that a newly elected node holds back its requests until it has
// applied an entry of its own term.
func TestNewLeaderHoldsRequestsUntilItAppliesAnEntryOfItsTerm(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.cells[1].StepDown(1)
	a := c.submitOp(1, openSession(1, 1000))
	c.cells[1].RecordKeepAlive(1, 1)
	c.cells[1].Tick(time.Second)
	expectOutcome(t, a, "waits")
	c.electLeader(1)
	c.runRound(1, 0)
	expectOutcome(t, a, "ok")
}

// TestDroppedProposalsAreRetried checks that proposals that Raft dropped are retried, including keep-alives.
func TestDroppedProposalsAreRetried(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(1, openSession(1, 1000))
	b := c.submitOp(2, breakLock(1))
	c.cells[1].RecordKeepAlive(7, 3)
	c.deliverMessages(2, 1)
	for _, p := range c.takeProposals(1) {
		c.cells[1].ProposalDropped(p)
	}
	if len(c.cells[1].timer.inFlight) != 0 {
		t.Fatalf("%d entries count as in flight after the proposals were dropped, want 0", len(c.cells[1].timer.inFlight))
	}
	expectOutcome(t, a, "waits")
	expectOutcome(t, b, "waits")
	c.runRound(1, 100*time.Millisecond)
	c.runRound(1, 100*time.Millisecond)
	expectOutcome(t, a, "ok")
	expectOutcome(t, b, "code 15")
	if e := c.cells[2].out[0]; e.Kind != machine.SessionOver || e.Session != 7 {
		t.Fatalf("the first event is %+v, want SessionOver for the retried keep-alive of the unknown session 7", e)
	}
}

// TestFullRequestQueueRejectsAcquireButAcceptsSessionClose checks that requests beyond the queue limit are rejected, except for
// requests that reduce the load. All requests are accepted again once the queue has space.
func TestFullRequestQueueRejectsAcquireButAcceptsSessionClose(t *testing.T) {
	for _, by := range []raftnode.NodeID{1, 2} {
		c := newCluster(t, 2, func(cfg *Config) { cfg.MaxQueue = 1000 })
		c.electLeader(1)
		var last *outcome
		n := 0
		for ; n < 100; n++ {
			last = c.submitOp(by, acquireOp(1, sessions.Sequence(n+1), "a"))
			if last.n > 0 {
				break
			}
		}
		expectOutcome(t, last, "overloaded")
		if n < 20 || n > 60 {
			t.Fatalf("a queue of 1000 bytes accepted %d requests, want 20 to 60", n)
		}
		relief := c.submitOp(by, &machine.EndSession{Session: 1, Why: locks.Closed})
		expectOutcome(t, relief, "waits")
		c.runRound(1, 0)
		expectOutcome(t, relief, "code 8")
		expectOutcome(t, c.submitOp(by, acquireOp(1, 1, "a")), "waits")
	}
	// The leader's queue is full of forwarded requests. The leader rejects further requests, and the followers keep theirs
	// waiting.
	c := newCluster(t, 3, func(cfg *Config) { cfg.MaxQueue = 1000 })
	c.electLeader(1)
	for n := range 25 {
		c.submitOp(2, acquireOp(1, sessions.Sequence(n+1), "a"))
		c.submitOp(3, acquireOp(1, sessions.Sequence(n+1), "a"))
	}
	c.deliverMessages(2, 1)
	c.deliverMessages(3, 1)
	if n := len(c.cells[1].proposalQueue); n > 1100 {
		t.Fatalf("the leader's queue has %d bytes with a limit of 1000, want at most 1100", n)
	}
	expectOutcome(t, c.submitOp(1, acquireOp(1, 99, "a")), "overloaded")
	c.runRound(1, 0)
	c.runRound(1, 100*time.Millisecond)
	if n := c.cells[2].Pending() + c.cells[3].Pending(); n != 0 {
		t.Fatalf("%d requests are pending on the followers after two rounds, want 0", n)
	}
	// Requests also count against the limit while there is no leader. Timeouts free the space.
	c.loseLeader()
	for n := range 100 {
		c.submitOp(2, acquireOp(1, sessions.Sequence(n+1), "a"))
	}
	expectOutcome(t, c.submitOp(2, acquireOp(1, 1, "a")), "overloaded")
	c.now += 10 * time.Second
	c.cells[2].Tick(c.now)
	expectOutcome(t, c.submitOp(2, acquireOp(1, 1, "a")), "waits")
}

// TestStopFailsEachPendingRequestExactlyOnce checks that Stop completes every pending request exactly once.
func TestStopFailsEachPendingRequestExactlyOnce(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(2, acquireOp(1, 1, "a"))
	c.cells[2].sendFails = true
	b := c.submitOp(2, acquireOp(1, 2, "a"))
	c.cells[2].Stop()
	expectOutcome(t, a, "stopped, unknown")
	expectOutcome(t, b, "stopped")
	expectOutcome(t, c.submitOp(2, acquireOp(1, 3, "a")), "stopped")
	c.runRound(1, 0)
	expectOutcome(t, a, "stopped, unknown")
}
