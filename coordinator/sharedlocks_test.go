package coordinator

import (
	"bytes"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestWatchesReadsAndHistoryListAllHoldersOfSharedLock checks that reading a lock, live or from the history, returns all its holders,
// although each holder is stored in a separate record.
func TestWatchesReadsAndHistoryListAllHoldersOfSharedLock(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		whole := func(from uint64, prev bool) *api.WatchRequest {
			return &api.WatchRequest{Space: api.Space_LOCKS, Key: []byte("a"), RangeEnd: []byte("z"), FromRevision: from, Prev: prev}
		}
		live := a.startWatch(whole(0, true))
		session := a.openSession(time.Minute)
		first := a.mustPut("before", "")
		var tokens []uint64
		const holders = 20
		lock := func(sequence uint64) {
			t.Helper()
			q := acquireRequest(session, sequence, "index")
			q.Items[0].Mode = api.Mode_SHARED
			r := a.callAcquire(q).GetAcquire()
			if r.GetState() != api.ClaimState_CLAIM_GRANTED {
				t.Fatalf("the shared acquire got %v, want CLAIM_GRANTED", r)
			}
			tokens = append(tokens, r.GetToken())
		}
		sequence := uint64(0)
		for range holders {
			sequence++
			lock(sequence)
		}
		for i := range holders / 2 {
			sequence++
			a.callRelease(session, sequence, "index", tokens[2*i])
		}
		const changes = holders + holders/2
		told := a.collectEvents(live, changes)
		read := a.collectEvents(a.startWatch(whole(first+1, true)), changes)
		var before []byte
		for i, e := range told {
			if got := read[i].String(); got != e.String() {
				t.Fatalf("watch event %d is {%v} when it is replayed from the history, want the live event {%v}", i, got, e)
			}
			if !bytes.Equal(e.GetPrev().GetValue(), before) {
				t.Fatalf("event %d has the previous value %q, want the value of the event before, %q", i, e.GetPrev().GetValue(), before)
			}
			before = e.GetKv().GetValue()
			var info api.LockInfo
			if err := info.UnmarshalVT(before); err != nil {
				t.Fatal(err)
			}
			want := i + 1
			if i >= holders {
				want = 2*holders - 1 - i
			}
			if len(info.GetHolders()) != want {
				t.Fatalf("watch event %d lists %d holders of the shared lock, want %d", i, len(info.GetHolders()), want)
			}
			// A range read and a transaction return the same holders at the event's revision.
			q := &api.RangeRequest{Space: api.Space_LOCKS, Key: []byte("index"), Revision: e.GetKv().GetModRevision()}
			at := a.mustCall(&api.Request{Op: &api.Request_Range{Range: q}}).GetRange()
			txn := a.mustCall(&api.Request{
				Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Range{Range: q}}}}},
			}).GetTxn()
			for _, kvs := range [][]*api.KeyValue{at.GetKvs(), txn.GetResults()[0].GetRange().GetKvs()} {
				if len(kvs) != 1 || !bytes.Equal(kvs[0].GetValue(), before) {
					t.Fatalf("a read at the revision of event %d got %v, want %v", i, kvs, e.GetKv())
				}
			}
		}
		// The lock's history includes every tenure, even a tenure that began before the retained history.
		a.mustCall(&api.Request{Op: &api.Request_Compact{Compact: &api.CompactRequest{Revision: told[holders].GetKv().GetModRevision()}}})
		r := a.mustCall(&api.Request{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "index"}}}).GetLockHistory()
		if len(r.GetTenures()) != holders {
			t.Fatalf("the lock's history has %d entries, want %d", len(r.GetTenures()), holders)
		}
		for i, x := range r.GetTenures() {
			if x.GetToken() != tokens[i] {
				t.Errorf("history entry %d has token %d, want %d", i, x.GetToken(), tokens[i])
			}
			if x.GetFromRevision() == 0 || x.GetFromUnixMs() == 0 {
				t.Errorf("history entry %d is {%v}, want a start revision and a start time", i, x)
			}
			if released := i%2 == 0; (x.GetToRevision() != 0) != released {
				t.Errorf("history entry %d has the end revision %d, want 0 for odd entries (held) and more for even entries (released)",
					i, x.GetToRevision())
			}
		}
	})
}
