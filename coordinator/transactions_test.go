package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/testkit/tier"
)

// newHarnessWithKeys returns a harness with n keys k/000000 ..., whose values share a prefix and differ at the end.
func newHarnessWithKeys(t *testing.T, n, size int) *cellHarness {
	b := newHarnessWithConfig(t, 1<<30, Config{timeSlice: time.Nanosecond}) // Each step takes a turn, however fast the machine is.
	b.applyEntry((&machine.Header{Level: machine.Newest}).Append(nil))
	for i := 0; i < n; {
		txn := &api.TxnRequest{}
		for j := 0; i < n && j < min(500, 1<<20/size); i, j = i+1, j+1 {
			txn.Success = append(txn.Success, putOp(fmt.Sprintf("k/%06d", i), strings.Repeat("v", size-6)+fmt.Sprintf("%06d", n-i)))
		}
		callUnary[*api.TxnResponse](b, txn)
	}
	return b
}

func putOp(key, value string) *api.Op {
	return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(key), Value: []byte(value)}}}
}

// smallestValueOp returns an operation that reads the key with the smallest value in a range.
func smallestValueOp() *api.Op {
	return &api.Op{Op: &api.Op_Range{Range: &api.RangeRequest{
		Key: []byte("k/"), RangeEnd: []byte("k0"), Order: api.Order_ORDER_VALUE, Limit: 1, KeysOnly: true,
	}}}
}

func repeatOp(op *api.Op, n int) (ops []*api.Op) {
	for range n {
		ops = append(ops, op)
	}
	return ops
}

// TestLongTransactionSpansManyEventLoopIterationsAndRunsOnce checks that a transaction that reads a lot of data is split into many
// turns of the event loop, sees its own writes, and is not run again by a retry.
func TestLongTransactionSpansManyEventLoopIterationsAndRunsOnce(t *testing.T) {
	tier.Require(t, tier.CI, "its transaction takes a second of CPU time")
	const keys, ranges = 2000, 50
	b := newHarnessWithKeys(t, keys, 2<<10)
	check := func(what string, r *api.TxnResponse, turns int, want ...string) {
		t.Helper()
		for i, x := range r.GetResults() {
			if key := want[min(i/(ranges+1), len(want)-1)]; x.GetRange() != nil && string(x.GetRange().GetKvs()[0].GetKey()) != key {
				t.Fatalf("transaction %s: the range in operation %d returned the key %s, want %s",
					what, i, x.GetRange().GetKvs()[0].GetKey(), key)
			}
		}
		if turns < ranges*keys/service.MaxVisited {
			t.Errorf("transaction %s: %d ranges of %d keys took %d event loop iterations, want at least %d",
				what, ranges, keys, turns, ranges*keys/service.MaxVisited)
		}
	}

	entries := b.index
	r, turns := callUnary[*api.TxnResponse](b, &api.TxnRequest{Success: repeatOp(smallestValueOp(), ranges)})
	check("without writing", r, turns, "k/001999")
	if len(r.GetResults()) != ranges || b.index != entries {
		t.Errorf("the read-only transaction has %d results and added %d log entries, want %d and 0",
			len(r.GetResults()), b.index-entries, ranges)
	}

	// Between the range reads, the transaction writes a key that sorts first from then on.
	ops := append(append(repeatOp(smallestValueOp(), ranges), putOp("k/first", "a")), repeatOp(smallestValueOp(), ranges)...)
	r, turns = callUnary[*api.TxnResponse](b, &api.TxnRequest{Success: ops})
	check("with a write between", r, turns, "k/001999", "k/first")
	if len(r.GetResults()) != 2*ranges+1 {
		t.Errorf("the transaction with a write has %d results, want %d", len(r.GetResults()), 2*ranges+1)
	} else if middle := r.GetResults()[ranges]; middle.GetPut() == nil {
		t.Errorf("result %d of the transaction is {%v}, want the result of the put", ranges, middle)
	}
	if want := b.server.cell.Machine().Store().Revision(); r.GetRevision() != want {
		t.Errorf("the transaction with a write has revision %d, want %d", r.GetRevision(), want)
	}

	// The transaction runs exactly once: a retry gets the original response.
	s, _ := callUnary[*api.OpenSessionResponse](b, &api.OpenSessionRequest{Nonce: newNonce(), TtlMs: 60_000})
	once := &api.TxnRequest{
		Session:  s.GetSession(),
		Sequence: 1,
		Success:  append(repeatOp(smallestValueOp(), ranges), putOp("k/first", "z")),
	}
	r, _ = callUnary[*api.TxnResponse](b, once)
	callUnary[*api.TxnResponse](b, &api.TxnRequest{Success: []*api.Op{putOp("k/other", "0")}})
	again, _ := callUnary[*api.TxnResponse](b, once)
	if !proto.Equal(r, again) || string(r.GetResults()[0].GetRange().GetKvs()[0].GetKey()) != "k/first" {
		t.Errorf("the retried transaction got\n%v\nwant the original response, which must start with k/first:\n%v", again, r)
	}
	b.stopAndCheck()
}

// TestTransactionThatReadsTooMuchDataIsRejected checks that a transaction that would take seconds is rejected with a specific error before
// it has any effect.
func TestTransactionThatReadsTooMuchDataIsRejected(t *testing.T) {
	tier.Require(t, tier.CI, "it reads 60 MB of values many times")
	b := newHarnessWithKeys(t, 2000, 30<<10)
	revision := b.server.cell.Machine().Store().Revision()
	for _, ops := range [][]*api.Op{repeatOp(smallestValueOp(), 500), append(repeatOp(smallestValueOp(), 500), putOp("k/a", "a"))} {
		_, e := b.server.serveUnary(t.Context(), Caller{}, &api.TxnRequest{Success: ops})
		checkRejection(t, fmt.Sprintf("a transaction of %d operations", len(ops)), e, api.Code_LIMIT_REACHED, "read fewer ranges")
	}
	if now := b.server.cell.Machine().Store().Revision(); now != revision {
		t.Errorf("after the rejected transactions, the revision is %d, want the unchanged %d", now, revision)
	}
	b.stopAndCheck()
}
