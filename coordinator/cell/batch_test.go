package cell

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

func TestLargeDeletesThatAreAppliedTogetherAreOutputSeparately(t *testing.T) {
	largest := 0
	c := newCluster(t, 1, func(cfg *Config) {
		cfg.Output = func(out machine.Output) { largest = max(largest, len(out.Changes)) }
	})
	c.electLeader(1)
	propose := func(ops ...store.Op) [][]byte {
		c.cells[1].Submit(c.now, &machine.Txn{Txn: store.Txn{Success: ops}}, func(machine.Reply, error) {})
		entries, _ := c.cells[1].Propose(c.now, 1<<20)
		return entries
	}
	for i := range 2 * maxDeletesPerBatch {
		c.commitEntries(propose(store.Op{Put: &store.PutOp{Key: fmt.Sprint(i%2, i)}})...)
	}
	first := propose(store.Op{Delete: &store.DeleteOp{Key: "0", End: "1"}})
	second := propose(store.Op{Delete: &store.DeleteOp{Key: "1", End: "2"}})
	c.commitEntries(append(first, second...)...)
	if left := c.cells[1].Machine().Store().Len(store.Keys); left != 0 || largest != maxDeletesPerBatch {
		t.Errorf("%d keys are left, and the largest output has %d changes, want 0 and %d", left, largest, maxDeletesPerBatch)
	}
}
