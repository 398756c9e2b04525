package peers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// limitedProcess has a limit of 100 MiB, and needs the size of its state plus otherMiB.
type limitedProcess struct {
	process
	n        *node
	otherMiB uint64
}

func (p *limitedProcess) Memory() (needed, unread, limit uint64) {
	return p.otherMiB<<20 + uint64(p.n.machine().Store().Bytes()), 0, 100 << 20
}

func (b background) Collect(then func()) { b.n.of.todo = append(b.n.of.todo, then) }

func txnOf(ops ...store.Op) *machine.Txn { return &machine.Txn{Txn: store.Txn{Success: ops}} }

func putOf(key string, bytes int) *machine.Txn {
	return txnOf(store.Op{Put: &store.PutOp{Key: key, Value: make([]byte, bytes)}})
}

// submitAndSettle applies a command, and gives the nodes time to react.
func (c *trio) submitAndSettle(op machine.Op) (code machine.Code) {
	c.nodes[0].cell.Submit(c.now, op, func(p machine.Reply, _ error) { code = p.Code })
	for range 40 {
		c.pass(reportInterval)
	}
	return code
}

func (c *trio) compactAll() {
	c.submitAndSettle(&machine.Compact{Revision: c.nodes[0].machine().Store().Revision()})
}

// newLimitedTrio returns nodes with 15 MiB of keys, of which a follower has a memory limit.
func newLimitedTrio(t *testing.T) (*trio, *limitedProcess) {
	c := newTrio(t)
	follower := &limitedProcess{n: c.nodes[1]}
	c.nodes[1].memory.cfg.Node = follower
	for i := range 30 {
		c.submitAndSettle(putOf(fmt.Sprint("k", i), 512<<10))
	}
	c.compactAll()
	return c, follower
}

func TestDeletingAndCompactingEndsMemoryShortage(t *testing.T) {
	c, follower := newLimitedTrio(t)
	follower.otherMiB = 72
	c.submitAndSettle(txnOf(store.Op{Delete: &store.DeleteOp{Key: "k", End: store.Everything}}))
	if code := c.submitAndSettle(putOf("a", 1)); code != machine.NoSpace {
		t.Fatalf("a put before the compaction got %v, want NoSpace", code)
	}
	c.compactAll()
	for i := range 2 {
		if code := c.submitAndSettle(putOf("a", 1)); code != machine.OK {
			t.Fatalf("put %d after the compaction got %v, want OK", i, code)
		}
	}
	if size := follower.n.machine().Store().Bytes(); size > 1<<20 {
		t.Errorf("the state has %d bytes, want the deleted values freed", size)
	}
}

func TestTransactionThatDoesNotFitIntoFollowerIsNotProposed(t *testing.T) {
	c, follower := newLimitedTrio(t)
	rewrite, inSession := txnOf(), putOf("a", largePutBytes)
	inSession.Session = 1
	for i := range 30 {
		rewrite.Txn.Success = append(rewrite.Txn.Success, store.Op{Put: &store.PutOp{Key: fmt.Sprint("k", i), KeepValue: true}})
	}
	for _, x := range []struct {
		name     string
		otherMiB uint64
		txn      *machine.Txn
		want     api.Code // 0 if accepted
	}{
		{"kept values", 50, rewrite, 0},
		{"kept values", 60, rewrite, api.Code_NO_SPACE},
		{"large put", 60, putOf("a", largePutBytes), 0},
		{"large put", 72, putOf("a", largePutBytes), api.Code_NO_SPACE},
		{"large put of a session", 72, inSession, 0},
		{"large put of a session", 80, inSession, api.Code_OVERLOADED},
		{"delete", 90, txnOf(store.Op{Delete: &store.DeleteOp{Key: "k", End: store.Everything}}), 0},
	} {
		follower.otherMiB = x.otherMiB
		for range 3 {
			c.pass(memoryCheckInterval)
		}
		if e := c.nodes[0].Rejects(x.txn); e.GetCode() != x.want {
			t.Errorf("%s beside %d MiB: got %v, want %v", x.name, x.otherMiB, e, x.want)
		}
	}
}

func TestEveryNodeNamesWhatTakesMemoryOfFollower(t *testing.T) {
	c, follower := newLimitedTrio(t)
	follower.n.cfg.Connections = func() int { return 1024 }
	follower.n.cfg.CellSizes = func() map[string]uint64 { return map[string]uint64{"": 15 << 20, "billing": 5 << 20} }
	follower.otherMiB = 72
	if code := c.submitAndSettle(putOf("a", 1)); code != machine.OK {
		t.Fatalf("a put before the shortage got %v, want OK", code)
	}
	const want = "1024 client connections (about 48.0 MiB), keys (15.0 MiB of data), other cells (5.0 MiB of data)"
	for _, n := range c.nodes {
		if got := n.ExplainShortage(n.machine().LowMemoryNode()); !strings.Contains(got, want) {
			t.Errorf("the message of %s is %q, want it to contain %q", n.cfg.Self.Name, got, want)
		}
	}
}
