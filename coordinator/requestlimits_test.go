package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestRequestValidationNamesFieldAndLimit checks that request validation rejects invalid input with a message that names the
// field, the value and the allowed values.
func TestRequestValidationNamesFieldAndLimit(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		s := a.openSession(time.Minute)
		many := map[string]string{}
		for i := range 17 {
			many[fmt.Sprint(i)] = ""
		}
		claim := func(change func(*api.AcquireRequest)) *api.Request {
			q := acquireRequest(s, 1, "x")
			change(q)
			return &api.Request{Op: &api.Request_Acquire{Acquire: q}}
		}
		open := func(change func(*api.OpenSessionRequest)) *api.Request {
			q := &api.OpenSessionRequest{Nonce: newNonce(), TtlMs: 10_000}
			change(q)
			return &api.Request{Op: &api.Request_OpenSession{OpenSession: q}}
		}
		for _, x := range []struct {
			name string
			req  *api.Request
			want string
		}{
			{"empty name", claim(func(q *api.AcquireRequest) { q.Items[0].Name = "" }), "items[0]: the name is empty: 1 to 512"},
			{"long name", claim(func(q *api.AcquireRequest) { q.Items[0].Name = strings.Repeat("n", 513) }), "has 513 bytes: 1 to 512"},
			{"control character", claim(func(q *api.AcquireRequest) { q.Items[0].Name = "a\nb" }), "control character U+000A"},
			{"unknown mode", claim(func(q *api.AcquireRequest) { q.Items[0].Mode = 7 }), "items[0].mode: got 7: must be"},
			{"no items", claim(func(q *api.AcquireRequest) { q.Items = nil }), "items: got 0 locks: must be between 1 and 64"},
			{
				"many items", claim(func(q *api.AcquireRequest) { q.Items = make([]*api.ClaimItem, 65) }),
				"items: got 65 locks: must be between 1 and 64",
			},
			{"one twice", claim(func(q *api.AcquireRequest) { q.Items = append(q.Items, q.Items[0]) }), `lock "x" is listed twice`},
			{
				"permits without a capacity",
				claim(func(q *api.AcquireRequest) { q.Items[0].Mode, q.Items[0].Permits = api.Mode_PERMITS, 2 }),
				"2 permits of a capacity of 0",
			},
			{
				"shared with a minimum hold time",
				claim(func(q *api.AcquireRequest) { q.Items[0].Mode, q.AtLeastMs = api.Mode_SHARED, 1000 }),
				`at_least_ms: requires an exclusive lock, but "x" is shared`,
			},
			{
				"permits with a minimum hold time", claim(func(q *api.AcquireRequest) {
					q.Items[0] = &api.ClaimItem{Name: "x", Mode: api.Mode_PERMITS, Permits: 1, Capacity: 2}
					q.AtLeastMs = 1000
				}),
				`at_least_ms: requires an exclusive lock, but "x" is a semaphore`,
			},
			{
				"long wait", claim(func(q *api.AcquireRequest) { q.WaitMs = 1 << 40 }),
				"a wait of 1099511627776 ms: at most 31536000000 are allowed",
			},
			{
				"long delay", claim(func(q *api.AcquireRequest) { q.LockDelayMs = 3_600_001 }),
				"a lock delay of 3600001 ms: at most 3600000 are allowed",
			},
			{"no session", claim(func(q *api.AcquireRequest) { q.Session = 0 }), "the session is missing: 0 is no session"},
			{
				"no sequence", claim(func(q *api.AcquireRequest) { q.Sequence = 0 }),
				"the sequence is missing: sequences of a session count from 1",
			},
			{"many labels", claim(func(q *api.AcquireRequest) { q.Labels = many }), "labels: got 17: must be at most 16"},
			{"short TTL", open(func(q *api.OpenSessionRequest) { q.TtlMs = 499 }), "TTL 499 ms: 500 to 86400000 ms are allowed"},
			{"long TTL", open(func(q *api.OpenSessionRequest) { q.TtlMs = 86_400_001 }), "TTL 86400001 ms: 500 to 86400000 ms are allowed"},
			{"short nonce", open(func(q *api.OpenSessionRequest) { q.Nonce = q.Nonce[:15] }), "nonce: got 15 bytes: must be 16"},
			{
				"empty nonce", open(func(q *api.OpenSessionRequest) { q.Nonce = make([]byte, 16) }),
				"the nonce is empty: 16 random bytes are wanted",
			},
			{
				"long label", open(func(q *api.OpenSessionRequest) { q.Labels = map[string]string{"k": strings.Repeat("v", 257)} }),
				"its value has 257 bytes",
			},
			{"no token", &api.Request{
				Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: s, Sequence: 1, Name: "x"}},
			}, "the token is missing: 0 is no token"},
			{"cancel itself", &api.Request{
				Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{Session: s, Sequence: 3, ClaimSequence: 3}},
			}, "sequence 3 cannot cancel the claim 3"},
			{"long reason", &api.Request{
				Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{Session: s, Reason: strings.Repeat("r", 257)}},
			}, "the reason has 257 bytes: at most 256 bytes of UTF-8 are allowed"},
			{"unknown space", &api.Request{
				Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k"), Space: 3}},
			}, "space: got 3: must be"},
			{"unknown order", &api.Request{
				Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k"), Order: 5}},
			}, "order: got 5: must be"},
			{"no key", &api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{}}}, "key: got 0 bytes: must be between 1 and 4096"},
			{"long page", &api.Request{
				Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{Limit: 10_001}},
			}, "limit: got 10001: must be at most 10000"},
			{"half a sequence", &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Session: s}}}, "a transaction has both or none"},
			{"empty operation", &api.Request{
				Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{}}}},
			}, "must be range, put, delete or txn"},
			{"unknown compare", &api.Request{
				Op: &api.Request_Txn{Txn: &api.TxnRequest{Compares: []*api.Compare{{Target: 6, Key: []byte("k")}}}},
			}, "compares[0]: got target 6"},
			{"nothing", &api.Request{}, "is empty or of an unknown kind"},
			{"bad node", &api.Request{
				Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: "a b"}},
			}, `node: invalid name "a b"`},
		} {
			checkRejection(t, x.name, a.callAndWait(x.req).GetError(), api.Code_INVALID_ARGUMENT, x.want)
		}
		r := a.callAndWait(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Cell: "other", Name: "x"}}})
		if r.GetError().GetCode() != api.Code_CELL_NOT_FOUND {
			t.Errorf("ShowLock in an unknown cell got %v, want CELL_NOT_FOUND", r)
		}
		// The server sorts the items, so the order of the locks in a claim does not matter.
		if got := a.mustAcquire(s, 1, "c", "a", "b").GetNames(); strings.Join(got, "") != "abc" {
			t.Errorf("the grant for c, a and b has the names %v, want them sorted", got)
		}
	})
}

// TestOversizedRangeIsTruncatedAndOversizedTxnResponseIsRejected checks that an oversized range response is truncated, and that an
// oversized transaction response is rejected.
func TestOversizedRangeIsTruncatedAndOversizedTxnResponseIsRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		for i := range 5 {
			a.mustPut(fmt.Sprint("k", i), strings.Repeat("v", 900<<10))
		}
		q := &api.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
		r := a.mustCall(&api.Request{Op: &api.Request_Range{Range: q}}).GetRange()
		if len(r.GetKvs()) != 2 || !r.GetMore() {
			t.Errorf("the oversized range has %d records and more = %v, want 2 and true", len(r.GetKvs()), r.GetMore())
		}
		if r.GetCount() != 5 {
			t.Errorf("the oversized range has the count %d, want 5", r.GetCount())
		}
		e := a.callAndWait(&api.Request{
			Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Range{Range: q}}}}},
		}).GetError()
		if e.GetCode() != api.Code_LIMIT_REACHED || !e.GetDefinite() {
			t.Errorf("a transaction with an oversized response got %v, want a definite LIMIT_REACHED", e)
		}
		a.mustPut("k", "v")
	})
}
