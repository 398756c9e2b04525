package coordinator

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
)

// callUnary makes a unary call, and returns the response and the number of event loop turns that the call took.
func callUnary[R any](b *cellHarness, q any) (R, int) {
	b.tb.Helper()
	turns := b.turns
	r, e := b.server.serveUnary(b.tb.Context(), Caller{}, q)
	if e != nil {
		b.tb.Fatalf("%T: %v", q, e)
	}
	return r.(R), b.turns - turns
}

// TestLongAnswers checks that a response that covers many records is built in many short turns of the event loop, and that
// one page takes a single turn.
func TestLongAnswers(t *testing.T) {
	const (
		keys     = 40_000
		sessions = 60
		held     = 1280 // locks per session
	)
	b := newHarnessWithConfig(t, 1<<30, Config{timeSlice: time.Nanosecond}) // each step takes a separate turn
	for i := 0; i < keys; i += 100 {
		txn := &api.TxnRequest{}
		for j := range 100 {
			txn.Success = append(txn.Success, &api.Op{
				Op: &api.Op_Put{Put: &api.PutOp{Key: fmt.Appendf(nil, "key/%06d", i+j), Value: []byte("value")}},
			})
		}
		callUnary[*api.TxnResponse](b, txn)
	}
	for i := range sessions {
		s, _ := callUnary[*api.OpenSessionResponse](b, &api.OpenSessionRequest{
			Nonce: binary.BigEndian.AppendUint64(make([]byte, 8, 16), uint64(i+1)), TtlMs: 3_600_000,
		})
		for j := 0; j < held; j += 64 {
			q := &api.AcquireRequest{Session: s.GetSession(), Sequence: uint64(j + 1)}
			for k := range 64 {
				q.Items = append(q.Items, &api.ClaimItem{Name: fmt.Sprintf("lock/%03d/%05d", i, j+k)})
			}
			callUnary[*api.AcquireResponse](b, q)
		}
	}

	all := func() *api.RangeRequest { return &api.RangeRequest{Key: []byte("key/"), RangeEnd: []byte("key0")} }
	count := all()
	count.CountOnly = true
	if r, turns := callUnary[*api.RangeResponse](b, count); r.GetCount() != keys || turns < keys/service.MaxVisited {
		t.Errorf("%d keys are counted in %d turns", r.GetCount(), turns)
	}
	one := all()
	one.Limit, one.NoCount = 100, true
	if r, turns := callUnary[*api.RangeResponse](b, one); len(r.GetKvs()) != 100 || !r.GetMore() || r.GetCount() != 0 || turns > 2 {
		t.Errorf("a page has %d keys, more %v, count %d, in %d turns", len(r.GetKvs()), r.GetMore(), r.GetCount(), turns)
	}
	r, turns := callUnary[*api.RangeResponse](b, all())
	if len(r.GetKvs()) != keys || r.GetMore() || turns < r.SizeVT()/service.MaxEncoded {
		t.Errorf("%d keys are read in %d turns, more %v", len(r.GetKvs()), turns, r.GetMore())
	}

	listed, after := 0, uint64(0)
	for more := true; more; {
		r, turns := callUnary[*api.ListSessionsResponse](b, &api.ListSessionsRequest{After: after})
		for _, s := range r.GetSessions() {
			if s.GetLockCount() != held || len(s.GetLocks()) != service.MaxShown ||
				s.GetLocks()[0] != fmt.Sprintf("lock/%03d/00000", listed) {
				t.Fatalf("session %d: %d locks, of which %d are shown", s.GetId(), s.GetLockCount(), len(s.GetLocks()))
			}
			listed, after = listed+1, s.GetId()
		}
		more = r.GetMore()
		if turns < len(r.GetSessions())*service.MaxShown/service.MaxVisited {
			t.Errorf("%d sessions with %d locks each are listed in %d turns", len(r.GetSessions()), held, turns)
		}
	}
	if listed != sessions {
		t.Errorf("%d sessions are listed, want %d", listed, sessions)
	}
	if r, turns := callUnary[*api.ListLocksResponse](b, &api.ListLocksRequest{}); len(r.GetLocks()) != service.DefaultPage ||
		!r.GetMore() || turns > 2 {
		t.Errorf("a page has %d locks in %d turns", len(r.GetLocks()), turns)
	}
	if r, turns := callUnary[*api.ListLocksResponse](
		b, &api.ListLocksRequest{Limit: service.MaxPage},
	); len(r.GetLocks()) != service.MaxPage || turns < r.SizeVT()/service.MaxEncoded {
		t.Errorf("a page has %d locks in %d turns", len(r.GetLocks()), turns)
	}
	b.stopAndCheck()
}

// TestPages lists more locks than fit into one page or one step, with the leftover records of released locks in between.
func TestPages(t *testing.T) {
	node := newMemNode(t, nil)
	a := node.connectClient()
	session := a.openSession(time.Minute)
	const n = 300
	var ids []uint64
	for i := range n {
		ids = append(ids, a.sendRequest(&api.Request{
			Op: &api.Request_Acquire{Acquire: acquireRequest(session, uint64(i+1), fmt.Sprintf("l%03d", i))},
		}))
	}
	tokens := make([]uint64, n)
	for i, id := range ids {
		tokens[i] = a.awaitResponse(id).GetAcquire().GetToken()
	}
	for i := 0; i < n; i += 3 {
		if e := a.callRelease(session, uint64(n+i+1), fmt.Sprintf("l%03d", i), tokens[i]).GetError(); e != nil {
			t.Fatal(e)
		}
	}
	seen, after := 0, ""
	for {
		r := a.mustCall(&api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{Prefix: "l", After: after, Limit: 7}}}).
			GetListLocks()
		for _, x := range r.GetLocks() {
			if x.GetName() <= after || len(x.GetHolders()) != 1 {
				t.Fatalf("lock %v after %q", x, after)
			}
			after = x.GetName()
			seen++
		}
		if !r.GetMore() {
			break
		}
	}
	if seen != n-n/3 {
		t.Errorf("%d locks listed, %d are held", seen, n-n/3)
	}
	one := a.mustCall(&api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{Prefix: "l001"}}}).GetListLocks()
	if len(one.GetLocks()) != 1 || one.GetMore() {
		t.Errorf("one lock: %v", one)
	}
	info := a.mustCall(&api.Request{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: session}}}).
		GetShowSession().GetSession()
	if int(info.GetLockCount()) != n-n/3 || info.GetTtlMs() != 60_000 || info.GetLabels()["who"] != "test" {
		t.Errorf("session: %d locks, %v", info.GetLockCount(), info)
	}
}
