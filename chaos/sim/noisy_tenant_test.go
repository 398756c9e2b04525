package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

func TestNodeIsNotChargedForDeletingKeysWhileItOnlyCountsThem(t *testing.T) {
	const keys = 30
	w := newQuiet(t, 1)
	w.until(t, "a leader", time.Minute, func() bool { return w.currentLeader() != nil })
	n, puts, isStored := w.currentLeader(), &machine.Txn{}, false
	for i := range keys {
		puts.Txn.Success = append(puts.Txn.Success, store.Op{Put: &store.PutOp{Key: fmt.Sprint("careless/", i), Value: fmt.Append(nil, i)}})
	}
	tenant := &noisyTenant{w: w}
	tenant.inNextTurn(n, func() {
		n.cell.Submit(n.clock.localTime(w.now), puts, func(p machine.Reply, err error) { isStored = err == nil && p.Code == machine.OK })
	})
	w.until(t, "the keys", time.Minute, func() bool { return isStored })

	op := &machine.Txn{}
	op.Txn.Success = []store.Op{{Delete: &store.DeleteOp{Key: "careless/", End: "careless0"}}}
	n.work = 0
	reading := n.cell.Machine().ReadTxn(op)
	tenant.readInSteps(n, op, reading, func(*store.TxnReading) {})
	if predicted := reading.ApplyWork(); predicted < keys {
		t.Fatalf("the predicted cost of the delete is %d, want at least %d", predicted, keys)
	}
	if limit := tenantStep * recordTakes; n.work <= 0 || n.work > limit {
		t.Errorf("counting %d keys took %v, want more than 0 and at most the %v of one step", keys, n.work, limit)
	}
}
