package cell

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// TestPendingAcquireIsRetriedAfterFollowerInstallsSnapshot checks that a node that receives a snapshot instead of the entries retries
// its request, and gets the same response.
func TestPendingAcquireIsRetriedAfterFollowerInstallsSnapshot(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	c.submitOp(1, openSession(1, 60_000))
	c.runRound(1, 0)
	a := c.submitOp(2, acquireOp(1, 1, "a"))
	b := c.submitOp(2, breakLock(9))
	c.deliverMessages(2, 1)
	payloads := c.takeProposals(1)
	c.log = append(c.log, raftnode.Entry{Index: uint64(len(c.log) + 1), Term: c.term, Data: payloads[0]})
	c.cells[1].Apply(c.log[len(c.log)-1:])

	c.restoreSnapshot(c.cells[2].Cell, 1)
	if c.cells[2].reset != 1 {
		t.Fatalf("the Restored callback was called %d times, want once", c.cells[2].reset)
	}
	expectOutcome(t, b, "unknown")
	expectOutcome(t, a, "waits")
	c.runRound(1, 100*time.Millisecond)
	expectOutcome(t, a, "ok")
	if a.reply.Claim.Token != 1 {
		t.Fatalf("the retried acquire got token %d, want 1", a.reply.Claim.Token)
	}
}

// TestKeepAlivesReachTheLeaderFromAnyNode checks that keep-alives reach the leader from any node and survive a leader change, and that a
// keep-alive for session 0 is dropped.
func TestKeepAlivesReachTheLeaderFromAnyNode(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(2, openSession(1, 1000))
	c.runRound(1, 0)
	expectOutcome(t, a, "ok")
	alive := func() (l []uint64) {
		for _, e := range c.cells[2].out {
			if e.Kind == machine.Alive {
				l = append(l, e.Number)
			}
		}
		return l
	}
	c.cells[2].RecordKeepAlive(0, 1)
	c.cells[1].RecordKeepAlive(0, 1)
	c.cells[2].RecordKeepAlive(1, 5)
	c.cells[2].RecordKeepAlive(1, 4)
	c.cells[2].Flush()
	c.deliverMessages(2, 2)
	c.runRound(1, 100*time.Millisecond)
	if l := alive(); fmt.Sprint(l) != "[5]" {
		t.Fatalf("the acknowledged keep-alives are %v, want [5]", l)
	}
	// The keep-alive reaches a leader that is lost before it can propose.
	c.cells[1].RecordKeepAlive(1, 6)
	c.electLeader(2)
	c.runRound(2, 100*time.Millisecond)
	c.runRound(2, 100*time.Millisecond)
	if l := alive(); fmt.Sprint(l) != "[5 6]" {
		t.Fatalf("after a leader change the acknowledged keep-alives are %v, want [5 6]", l)
	}
	// Keep-alives arrive while there is no leader, and while the message cannot be sent.
	c.loseLeader()
	c.cells[1].RecordKeepAlive(1, 7)
	c.cells[1].sendFails = true
	c.electLeader(2)
	c.cells[1].Flush()
	c.cells[1].sendFails = false
	c.runRound(2, 100*time.Millisecond)
	c.runRound(2, 100*time.Millisecond)
	if l := alive(); fmt.Sprint(l) != "[5 6 7]" {
		t.Fatalf("after a failed send the acknowledged keep-alives are %v, want [5 6 7]", l)
	}
	// A message from the first release lacks the last byte, which says whether clients wait for the acknowledgement.
	older := encodeKeepAlives(map[sessions.ID]uint64{1: 8}, false)
	c.cells[2].Receive(1, older[:len(older)-1])
	c.runRound(2, 100*time.Millisecond)
	if l := alive(); fmt.Sprint(l) != "[5 6 7 8]" {
		t.Fatalf("after a message in the first release's format the acknowledged keep-alives are %v, want [5 6 7 8]", l)
	}
}

// TestEntriesStayWithinSizeLimitDespiteManyKeepAlives checks that entries stay within their size limit, however many keep-alives
// arrive. The cell keeps MaxKeepAlives of them, and proposes all of these.
func TestEntriesStayWithinSizeLimitDespiteManyKeepAlives(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.electLeader(1)
	for i := range 2 * machine.MaxKeepAlives {
		c.cells[1].RecordKeepAlive(sessions.ID(1<<60+i*(1<<40)), 1<<63)
	}
	c.now += time.Second
	c.takeProposals(1)
	c.now += time.Second
	payloads := c.takeProposals(1)
	heard := 0
	for _, p := range payloads {
		if len(p) > maxBytes/2 {
			t.Fatalf("an entry with keep-alives has %d bytes, want at most %d", len(p), maxBytes/2)
		}
		h, _, err := machine.ReadHeader(p)
		if err != nil {
			t.Fatal(err)
		}
		heard += len(h.KeepAlives)
	}
	if heard != machine.MaxKeepAlives {
		t.Fatalf("the second proposal has %d keep-alives, want %d", heard, machine.MaxKeepAlives)
	}
}

// TestLargeCommandBatchIsSplitIntoEntriesAndAppliedInOrder checks that commands that do not fit into one entry are proposed as several
// entries, in order.
func TestLargeCommandBatchIsSplitIntoEntriesAndAppliedInOrder(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.electLeader(1)
	var l []*outcome
	for n := range 100 {
		op := &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k", Value: []byte(strings.Repeat("x", n*10))}}}}}
		l = append(l, c.submitOp(1, op))
	}
	payloads, _ := c.cells[1].Propose(0, 1500)
	if len(payloads) < 30 {
		t.Fatalf("100 commands were split into %d entries, want at least 30", len(payloads))
	}
	for _, p := range payloads {
		if len(p) > 1500 {
			t.Fatalf("an entry has %d bytes, want at most 1500", len(p))
		}
	}
	c.commitEntries(payloads...)
	for n, a := range l {
		expectOutcome(t, a, "ok")
		if a.reply.Revision != uint64(n+2) {
			t.Fatalf("request %d was applied at revision %d, want %d", n, a.reply.Revision, n+2)
		}
	}
}

// TestMalformedMessagesAreDropped checks that messages that cannot be decoded are dropped.
func TestMalformedMessagesAreDropped(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	forged := machine.Command{Origin: 9, Request: 1, Op: breakLock(1)}.Append([]byte{messageCommands})
	for _, p := range [][]byte{
		nil, {}, {0}, {9, 9}, {messageCommands, 0, 0}, {messageCommands, 0, 0, 0, 2, 99, 1},
		{messageKeepAlives, 200}, {messageKeepAlives, 2, 1}, {messageRejected, 9, 1}, forged,
	} {
		for _, id := range c.nodeIDs() {
			c.cells[id].Receive(2, p)
		}
	}
	c.runRound(1, 0)
	if len(c.log) != 2 {
		t.Fatalf("after malformed messages the log has %d entries, want only the first entry and the election's", len(c.log))
	}
}
