package machine

import (
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
)

// appendCounters encodes the counters of a transaction's puts. For each put with a counter it writes the number of preceding
// puts without a counter, the counter's key, and whether the put is numbered.
func appendCounters(b []byte, t *store.Txn) []byte {
	skipped := uint64(0)
	eachOp(t, func(op *store.Op) {
		switch p := op.Put; {
		case p == nil:
		case p.Counter == "":
			skipped++
		default:
			b = record.AppendBool(record.AppendString(record.AppendUint(b, skipped), p.Counter), p.Numbered)
			skipped = 0
		}
	})
	return b
}

// readCounters decodes the output of appendCounters into the puts of t.
func readCounters(r *record.Reader, t *store.Txn) {
	var puts []*store.PutOp
	eachOp(t, func(op *store.Op) {
		if op.Put != nil {
			puts = append(puts, op.Put)
		}
	})
	for first := true; first || (r.Len() > 0 && r.Err() == nil); first = false {
		skipped, counter, numbered := r.Uint(), r.String(), r.Bool()
		if skipped >= uint64(len(puts)) || counter == "" {
			r.Fail("a counter without a put, or without a name")
			return
		}
		puts[skipped].Counter, puts[skipped].Numbered = counter, numbered
		puts = puts[skipped+1:]
	}
}
