package access

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/rights"
)

// TestNumberedPut: it needs every key that it may get, and it writes and shows its counter.
func TestNumberedPut(t *testing.T) {
	n := Of(&machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "q", Counter: "n", Numbered: true}}}}})
	want := []rights.Need{
		{Kind: rights.Keys, Verb: rights.Write, Names: rights.OfKeys("q0", "q:")},
		{Kind: rights.Keys, Verb: rights.Write, Names: rights.Exactly("n")}, Look(store.Keys, "n", ""),
	}
	if !slices.Equal(n.Rights, want) {
		t.Errorf("it needs %v, want %v", n.Rights, want)
	}
}
