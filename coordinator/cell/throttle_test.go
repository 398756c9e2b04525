package cell

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// longTxnWork is the work of a transaction that takes 50 ms, and longPause is the pause after such a transaction.
const (
	longTxnWork = 250_000
	longPause   = 200 * time.Millisecond
)

// submitLong submits a transaction that writes a key and counts as long-running. With a session, the transaction is
// applied exactly once.
func (c *cluster) submitLong(id raftnode.NodeID, key string, q machine.Request) *outcome {
	a := &outcome{}
	op := putOp(key)
	op.Request = q
	x := c.cells[id]
	x.SubmitLong(c.now, machine.Command{Op: op}, longTxnWork, func(p machine.Reply, err error) {
		a.n++
		a.reply, a.err = p, err
	})
	x.Flush()
	return a
}

// countAnswered returns the number of requests that have a result.
func countAnswered(list []*outcome) (n int) {
	for _, a := range list {
		n += a.n
	}
	return n
}

// TestExpensiveTxnsAreRateLimitedWithoutDelayingCheapTxns checks that expensive transactions are applied one at a time with pauses,
// whichever nodes they come from. Other commands do not wait for them.
func TestExpensiveTxnsAreRateLimitedWithoutDelayingCheapTxns(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.electLeader(1)
	c.now += newLeaderPause
	var list []*outcome
	for i := range 6 {
		list = append(list, c.submitLong(raftnode.NodeID(i%3+1), fmt.Sprint(i), machine.Request{}))
	}
	last, before := time.Duration(0), 0
	for c.now < 10*time.Second && countAnswered(list) < len(list) {
		a := c.submitOp(2, putOp("short"))
		c.runRound(1, 10*time.Millisecond)
		expectOutcome(t, a, "ok")
		switch n := countAnswered(list); {
		case n > before+1:
			t.Fatalf("%d expensive transactions were applied in one round, want at most 1", n-before)
		case n > before:
			if before > 0 && c.now-last < longPause {
				t.Errorf("expensive transaction %d was applied %v after the previous one, want at least %v", n, c.now-last, longPause)
			}
			last, before = c.now, n
		}
	}
	for _, a := range list {
		expectOutcome(t, a, "ok")
	}
	if took := c.now; took > newLeaderPause+6*longPause+200*time.Millisecond {
		t.Errorf("six expensive transactions took %v, want at most %v", took, newLeaderPause+6*longPause+200*time.Millisecond)
	}
}

// TestOnlyOneExpensiveTxnIsInFlight checks that a second expensive transaction is not proposed before the first is applied, however long
// that takes.
func TestOnlyOneExpensiveTxnIsInFlight(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.electLeader(1)
	c.now += newLeaderPause
	first, second := c.submitLong(1, "a", machine.Request{}), c.submitLong(1, "b", machine.Request{})
	entries := c.takeProposals(1)
	for range 10 {
		c.now += longPause
		if more := c.takeProposals(1); len(more) > 0 {
			entries = append(entries, more...)
		}
	}
	c.commitEntries(entries...)
	expectOutcome(t, first, "ok")
	expectOutcome(t, second, "waits")
	c.runRound(1, 10*time.Millisecond)
	expectOutcome(t, second, "waits")
	c.runRound(1, longPause)
	expectOutcome(t, second, "ok")
	// A transaction that does not reach the log no longer blocks the next transaction.
	third := c.submitLong(1, "c", machine.Request{})
	c.now += longPause
	for _, e := range c.takeProposals(1) {
		c.cells[1].ProposalDropped(e)
	}
	for range 5 {
		c.runRound(1, longPause)
	}
	expectOutcome(t, third, "ok")
}

// TestNewLeaderDelaysExpensiveTxns checks that a new leader waits before it proposes an expensive transaction, because the previous leader
// may just have proposed one. Transactions that were queued at the previous leader are sent again if they are repeatable.
func TestNewLeaderDelaysExpensiveTxns(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.electLeader(1)
	open := c.submitOp(1, openSession(1, 60_000))
	c.runRound(1, newLeaderPause)
	expectOutcome(t, open, "ok")
	var list []*outcome
	for i := range 3 {
		q := machine.Request{Session: open.reply.Session, Sequence: sessions.Sequence(i + 1)}
		list = append(list, c.submitLong(raftnode.NodeID(i+1), fmt.Sprint(i), q))
	}
	once := c.submitLong(3, "once", machine.Request{})
	c.runRound(1, 0)
	if countAnswered(list) != 1 {
		t.Fatalf("%d expensive transactions were applied in the first round, want 1", countAnswered(list))
	}
	c.electLeader(2)
	expectOutcome(t, once, "unknown")
	since := c.now
	for countAnswered(list) < 2 && c.now < since+10*time.Second {
		c.runRound(2, 10*time.Millisecond)
	}
	if c.now-since < newLeaderPause {
		t.Errorf("the new leader applied an expensive transaction after %v, want at least %v", c.now-since, newLeaderPause)
	}
	for range 100 {
		c.runRound(2, 10*time.Millisecond)
	}
	for i, a := range list {
		expectOutcome(t, a, "ok")
		if v := keyVersion(c, fmt.Sprint(i)); v != 1 {
			t.Errorf("key %d was written %d times, want once", i, v)
		}
	}
}

// TestExpensiveTxnIsRejectedIfItWouldWaitTooLong checks that every node immediately rejects an expensive transaction that would
// have to wait too long.
func TestExpensiveTxnIsRejectedIfItWouldWaitTooLong(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	for _, id := range c.nodeIDs() {
		var list []*outcome
		for i := range 40 {
			list = append(list, c.submitLong(id, fmt.Sprint(i), machine.Request{}))
		}
		c.runRound(1, 0)
		refused := 0
		for _, a := range list {
			if a.n > 0 && a.err != nil {
				expectOutcome(t, a, "throttled")
				refused++
			}
		}
		if refused < 10 || refused > 20 {
			t.Errorf("node %d rejected %d of 40 expensive transactions, want 10 to 20", id, refused)
		}
		for range 1000 {
			c.runRound(1, 10*time.Millisecond)
		}
		if n := countAnswered(list); n != len(list) {
			t.Errorf("node %d responded to %d expensive transactions, want all %d", id, n, len(list))
		}
	}
}

// TestExpensiveTxnMarkerRoundTripsButDoesNotDecodeAsCommand checks that a binary that does not know work hints, with which a follower marks
// expensive transactions, treats a hint as a malformed command.
func TestExpensiveTxnMarkerRoundTripsButDoesNotDecodeAsCommand(t *testing.T) {
	for _, work := range []int{maxUnthrottledWork + 1, longTxnWork, store.MaxWork} {
		b := appendWorkHint(nil, work)
		one, rest, err := machine.Split(b)
		if err != nil || len(rest) > 0 {
			t.Errorf("Split of the encoded transaction cost %d left %d bytes, error %v, want 0 and no error", work, len(rest), err)
		}
		if got := readWorkHint(one); got != work {
			t.Errorf("readWorkHint = %d, want %d", got, work)
		}
		if cmd, err := machine.Decode(one); err == nil {
			t.Errorf("the encoded transaction cost %d decodes as the command %+v, want an error", work, cmd)
		}
	}
}
