package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestReadQueueConfirmsRetriesAndExpiresReads(t *testing.T) {
	r := readQueue{retryInterval: 100 * time.Millisecond, timeout: time.Second, limit: 10, nonce: 5}
	var answers []string
	read := func(name string) func(error) {
		return func(err error) {
			if err != nil {
				name += ": " + err.Error()
			}
			answers = append(answers, name)
		}
	}
	r.add(0, []func(error){read("a")})
	first := slices.Clone(r.startRound(0))
	r.add(0, []func(error){read("b")})
	if ctx := r.startRound(50 * time.Millisecond); ctx != nil {
		t.Fatalf("startRound returned the context %x while the first round was pending, want nil", ctx)
	}
	// Without a response, the retry uses a new request context and includes all waiting reads.
	second := slices.Clone(r.startRound(100 * time.Millisecond))
	if second == nil || slices.Equal(first, second) {
		t.Fatalf("the retry has the context %q, want a non-empty context that differs from %q", second, first)
	}
	r.add(0, []func(error){read("c")})
	// The response to the first attempt arrives late. It confirms read a, but not read b, which arrived after that attempt.
	r.confirm([]raft.ReadState{{Index: 3, RequestCtx: first}})
	r.release(100)
	if !slices.Equal(answers, []string{"a"}) {
		t.Fatalf("the late response confirmed the reads %q, want only a", answers)
	}
	r.confirm([]raft.ReadState{{Index: 7, RequestCtx: second}})
	r.release(6)
	if !slices.Equal(answers, []string{"a"}) {
		t.Fatalf("the reads %q completed before entry 7 was applied, want only a", answers)
	}
	r.release(7)
	if !slices.Equal(answers, []string{"a", "b"}) {
		t.Fatalf("the reads %q completed after entry 7 was applied, want a and b", answers)
	}
	r.expire(2 * time.Second)
	if len(answers) != 3 || r.count() != 0 {
		t.Errorf("after the timeout, the reads %q have ended and %d are waiting, want 3 ended and 0 waiting", answers, r.count())
	}
	r.add(0, []func(error){read("d")})
	r.fail(errors.New("over"))
	if answers[len(answers)-1] != "d: over" {
		t.Errorf("the results after fail are %q, want the last to be \"d: over\"", answers)
	}
}

func TestReadOnEveryNodeSeesLatestWriteAcrossLeaderTransfers(t *testing.T) {
	c := newSimCluster(t, 8, 3, smallTuning())
	for round := range 5 {
		l := c.waitForLeader()
		value := fmt.Sprint("v", round)
		l.proposeValues(value)
		c.runUntil("the write", 5*time.Second, func() bool { return slices.Contains(l.machine.values, value) })
		answered := 0
		for _, n := range c.nodes {
			n.in.Reads = append(n.in.Reads, func(err error) {
				answered++
				if err != nil {
					t.Errorf("a read on node %v failed: %v", n.id, err)
				} else if !slices.Contains(n.machine.values, value) {
					t.Errorf("a read on node %v completed with the applied values %q, want the earlier write %q among them",
						n.id, n.machine.values, value)
				}
			})
			n.due = c.now
		}
		c.runUntil("the reads of all nodes to complete", 5*time.Second, func() bool { return answered == 3 })
		// The next round reads right after a change of leader.
		l.in.Transfers = []TransferRequest{{Done: func(error) {}}}
		l.due = c.now
		c.runUntil("another leader", 5*time.Second, func() bool { return l.machine.leaderTerm == 0 })
	}
}

// TestReadOnPartitionedLeaderTimesOut checks that a partitioned leader does not confirm a read, because the other nodes may commit writes
// without it.
func TestReadOnPartitionedLeaderTimesOut(t *testing.T) {
	tuning := smallTuning()
	tuning.ReadTimeout = 3 * time.Second
	c := newSimCluster(t, 9, 3, tuning)
	l := c.waitForLeader()
	c.runFor(time.Second)
	c.blockLinks(l.id, 1, 2, 3)
	result := errors.New("no answer")
	l.in.Reads = append(l.in.Reads, func(err error) { result = err })
	l.due = c.now
	c.runUntil("another leader", 10*time.Second, func() bool {
		for _, n := range c.nodes {
			if n != l && n.machine.leaderTerm != 0 {
				n.proposeValues("new")
				return true
			}
		}
		return false
	})
	c.runUntil("the result of the read", 5*time.Second, func() bool { return result == nil || errors.Is(result, ErrReadTimeout) })
	if !errors.Is(result, ErrReadTimeout) {
		t.Errorf("the read on a partitioned leader ended with the error %v, want %v", result, ErrReadTimeout)
	}
}

// TestDeposedLeaderDoesNotServeStaleRead checks that an old leader that has not yet noticed its partition does not serve a read from its
// own state. The other nodes may already have a new leader and new writes, because after their connections to the old leader break, they do
// not wait for an election timeout.
func TestDeposedLeaderDoesNotServeStaleRead(t *testing.T) {
	for seed := range uint64(10) {
		tuning := smallTuning()
		tuning.ReadTimeout = 3 * time.Second
		c := newSimCluster(t, seed, 3, tuning)
		l := c.waitForLeader()
		l.proposeValues("old")
		c.waitAppliedEverywhere("old")
		for _, n := range c.nodes {
			if n != l {
				c.blockLinks(l.id, n.id)
				n.in.Lost = append(n.in.Lost, l.id)
				n.due = c.now
			}
		}
		c.runUntil("a new leader to commit a value", time.Second, func() bool {
			for _, n := range c.nodes {
				if n != l && n.machine.leaderTerm != 0 && len(n.machine.values) == 1 && len(n.machine.queue) == 0 {
					n.proposeValues("new")
				}
			}
			return slices.ContainsFunc(c.nodes, func(n *simNode) bool { return slices.Contains(n.machine.values, "new") })
		})
		if l.machine.leaderTerm == 0 || slices.Contains(l.machine.values, "new") {
			t.Fatalf("seed %d: the old leader %v has the leader term %d and the values %q, want it to still lead and to lack \"new\"",
				seed, l.id, l.machine.leaderTerm, l.machine.values)
		}
		result := errors.New("no answer")
		l.in.Reads = append(l.in.Reads, func(err error) { result = err })
		l.due = c.now
		c.runUntil("the result of the read", 5*time.Second, func() bool { return result == nil || errors.Is(result, ErrReadTimeout) })
		if result == nil {
			t.Errorf("seed %d: the old leader served a read from %q after a new leader wrote \"new\", want a timeout",
				seed, l.machine.values)
		}
	}
}

// TestFollowerDoesNotForwardReadIndexRequestOfAnotherNode checks that a node that is no longer the leader does not forward a read request
// in the name of the original sender, because no peer would accept such a message. The sender retries instead.
func TestFollowerDoesNotForwardReadIndexRequestOfAnotherNode(t *testing.T) {
	c := newSimCluster(t, 9, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	var followers []*simNode
	for _, n := range c.nodes {
		if n != l {
			followers = append(followers, n)
		}
	}
	asks, asked := followers[0], followers[1]
	c.sendDelayed(asks.id, asked.id, func(n *simNode) {
		n.in.Messages = append(n.in.Messages, PeerMessage{From: asks.id, Message: &raftpb.Message{
			Type: raftpb.MsgReadIndex.Enum(), From: new(uint64(asks.id)), To: new(uint64(asked.id)),
			Entries: []*raftpb.Entry{{Data: make([]byte, readContextBytes)}},
		}})
	})
	c.runFor(time.Second)
	result := errors.New("no answer")
	asks.in.Reads = append(asks.in.Reads, func(err error) { result = err })
	c.runUntil("a successful read on the original sender", 5*time.Second, func() bool { return result == nil })
}

// TestReadsSeeAcknowledgedWriteAfterSingleVoterRestarts restarts the only voter after it has acknowledged a write, but before its disk
// or the learner knows that the write is committed. Every later read must see the write, and must not need a retry once the voter
// leads.
func TestReadsSeeAcknowledgedWriteAfterSingleVoterRestarts(t *testing.T) {
	for _, reader := range []NodeID{1, 2} {
		for _, slowSync := range []time.Duration{0, 5 * time.Millisecond, 20 * time.Millisecond} {
			for seed := range uint64(10) {
				t.Run(fmt.Sprintf("n%d/%v/%d", reader, slowSync, seed), func(t *testing.T) {
					c := newSimCluster(t, seed, 1, snapshotTuning())
					voter := c.waitForLeader()
					voter.proposeValues(numberedValues("v", 30)...)
					c.waitAppliedEverywhere("v29")
					c.addNode(2, nil)
					if err := voter.changeMembers(AddLearner, Member{ID: 2, Name: "n2", Address: "n2:1"}); err != nil {
						t.Fatal(err)
					}
					voter.proposeValues("old")
					c.waitAppliedEverywhere("old")
					c.runFor(2 * time.Second)

					voter.slow = slowSync
					c.blockLinks(1, 2)
					voter.proposeValues("new")
					c.runUntil("the write to be acknowledged", time.Second, func() bool {
						return slices.Contains(voter.machine.values, "new")
					})
					voter.crashNode(memdisk.KeepUnsynced(), false)
					c.runFor(100*time.Millisecond + time.Duration(seed)*20*time.Millisecond)
					c.unblockLinks()
					voter.startReplica()

					n, done := c.nodeByID(reader), false
					n.in.Reads = append(n.in.Reads, func(err error) {
						done = true
						if err != nil || !slices.Contains(n.machine.values, "new") {
							t.Errorf("the read returned the error %v and the last applied value is %q, want no error and the value \"new\" applied",
								err, n.machine.values[len(n.machine.values)-1:])
						}
					})
					n.due = c.now
					c.runUntil("the read to return", 150*time.Millisecond, func() bool { return done })
				})
			}
		}
	}
}

func TestReadsBeyondPendingLimitFailWithErrBusy(t *testing.T) {
	tuning := smallTuning()
	tuning.MaxReads = 10
	c := newSimCluster(t, 9, 3, tuning)
	busy := 0
	for range 15 {
		c.nodes[0].in.Reads = append(c.nodes[0].in.Reads, func(err error) {
			if errors.Is(err, ErrBusy) {
				busy++
			}
		})
	}
	c.nodes[0].runTurn()
	if busy != 5 {
		t.Errorf("%d of 15 reads were rejected with ErrBusy, want 5", busy)
	}
}
