package machine

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
)

// TestTxnAboveOriginalSizeLimitsNeedsFeatureLevel3 checks that larger transactions are allowed from feature level 3 on. Below that
// level, every node treats them as malformed, as the first release does.
func TestTxnAboveOriginalSizeLimitsNeedsFeatureLevel3(t *testing.T) {
	get := store.Op{Range: &store.Query{Key: "k"}}
	deep := store.Txn{Success: []store.Op{get}}
	for range store.FirstReleaseLimits().Depth {
		within := deep
		deep = store.Txn{Success: []store.Op{{Txn: &within}}}
	}
	var many []store.Op
	for range store.FirstReleaseLimits().Ops + 1 {
		many = append(many, get)
	}
	for name, txn := range map[string]store.Txn{
		"deep":  deep,
		"many":  {Success: many},
		"large": {Success: []store.Op{{Put: &store.PutOp{Key: "k", Value: make([]byte, store.FirstReleaseLimits().Value+1)}}}},
	} {
		t.Run(name, func(t *testing.T) {
			op := &Txn{Txn: txn}
			m := New(Limits{})
			defer m.Close()
			for i, level := range []Level{Oldest, Newest} {
				m.Begin()
				err := m.Apply(uint64(i+1), 1, Command{Origin: 1, Request: 1, Op: op}.Append((&Header{Level: level}).Append(nil)))
				if err != nil {
					t.Fatal(err)
				}
				p := m.Commit().Results[0].Reply
				if (p.Code == OK) != (level == Newest) {
					t.Errorf("level %d: the transaction returned code %v (%q), want OK at level %d and a rejection below it",
						level, p.Code, p.Message, Newest)
				}
				namesLimit := strings.Contains(p.Message, "4") || strings.Contains(p.Message, "128")
				if level == Oldest && !namesLimit {
					t.Errorf("at level %d the rejection is %q, want it to name the limit, 4 or 128", level, p.Message)
				}
			}
			if m.malformedCount != 1 {
				t.Errorf("%d commands are counted as malformed, want 1, the transaction below level 3", m.malformedCount)
			}
		})
	}
}
