package coordinator

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// callUnary makes a unary call, and returns the response and the number of event loop turns that the call took.
func callUnary[R any](b *cellHarness, q any) (R, int) {
	b.tb.Helper()
	turns := b.turns
	r, e := b.server.serveUnary(b.tb.Context(), Caller{}, q)
	if e != nil {
		b.tb.Fatalf("%T failed: %v", q, e)
	}
	return r.(R), b.turns - turns
}

// TestLargeResponsesAreBuiltInShortEventLoopIterations checks that a response that covers many records is built in many short turns of the
// event loop, and that one page takes a single turn.
func TestLargeResponsesAreBuiltInShortEventLoopIterations(t *testing.T) {
	tier.Require(t, tier.CI, "it creates 40,000 keys and 76,800 locks")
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
		t.Errorf("a count-only Range counted %d keys in %d event loop iterations, want %d keys and at least %d iterations",
			r.GetCount(), turns, keys, keys/service.MaxVisited)
	}
	one := all()
	one.Limit, one.NoCount = 100, true
	page, turns := callUnary[*api.RangeResponse](b, one)
	if len(page.GetKvs()) != 100 || !page.GetMore() {
		t.Errorf("a page has %d keys and more = %v, want 100 and true", len(page.GetKvs()), page.GetMore())
	}
	if page.GetCount() != 0 {
		t.Errorf("a page with NoCount has the count %d, want 0", page.GetCount())
	}
	if turns > 2 {
		t.Errorf("a page of keys took %d event loop iterations, want at most 2", turns)
	}
	r, turns := callUnary[*api.RangeResponse](b, all())
	if len(r.GetKvs()) != keys || r.GetMore() {
		t.Errorf("the whole range has %d keys and more = %v, want %d and false", len(r.GetKvs()), r.GetMore(), keys)
	}
	if least := r.SizeVT() / service.MaxEncoded; turns < least {
		t.Errorf("the whole range took %d event loop iterations, want at least %d", turns, least)
	}

	listed, after := 0, uint64(0)
	for more := true; more; {
		r, turns := callUnary[*api.ListSessionsResponse](b, &api.ListSessionsRequest{After: after})
		for _, s := range r.GetSessions() {
			if s.GetLockCount() != held {
				t.Fatalf("session %d has %d locks, want %d", s.GetId(), s.GetLockCount(), held)
			}
			if len(s.GetLocks()) != service.MaxShown {
				t.Fatalf("session %d shows %d locks, want %d", s.GetId(), len(s.GetLocks()), service.MaxShown)
			}
			if want := fmt.Sprintf("lock/%03d/00000", listed); s.GetLocks()[0] != want {
				t.Fatalf("the first lock of session %d is %q, want %q", s.GetId(), s.GetLocks()[0], want)
			}
			listed, after = listed+1, s.GetId()
		}
		more = r.GetMore()
		if turns < len(r.GetSessions())*service.MaxShown/service.MaxVisited {
			t.Errorf("listing %d sessions with %d locks each took %d event loop iterations, want at least %d",
				len(r.GetSessions()), held, turns, len(r.GetSessions())*service.MaxShown/service.MaxVisited)
		}
	}
	if listed != sessions {
		t.Errorf("%d sessions are listed, want %d", listed, sessions)
	}
	lockPage, turns := callUnary[*api.ListLocksResponse](b, &api.ListLocksRequest{})
	if n := len(lockPage.GetLocks()); n != service.DefaultPage || !lockPage.GetMore() {
		t.Errorf("the default page has %d locks and more = %v, want %d and true", n, lockPage.GetMore(), service.DefaultPage)
	}
	if turns > 2 {
		t.Errorf("the default page of locks took %d event loop iterations, want at most 2", turns)
	}
	if r, turns := callUnary[*api.ListLocksResponse](
		b, &api.ListLocksRequest{Limit: service.MaxPage},
	); len(r.GetLocks()) != service.MaxPage || turns < r.SizeVT()/service.MaxEncoded {
		t.Errorf("the largest page has %d locks and took %d event loop iterations, want %d locks and at least %d iterations",
			len(r.GetLocks()), turns, service.MaxPage, r.SizeVT()/service.MaxEncoded)
	}
	b.stopAndCheck()
}

// TestListLocksPagesReturnEachHeldLockOnceInOrder lists more locks than fit into one page or one step, with the leftover records of
// released locks in between.
func TestListLocksPagesReturnEachHeldLockOnceInOrder(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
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
				t.Fatalf("the release of lock %d failed: %v", i, e)
			}
		}
		seen, after := 0, ""
		for {
			r := a.mustCall(&api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{
				Prefix: "l", After: after, Limit: 7,
			}}}).GetListLocks()
			for _, x := range r.GetLocks() {
				if x.GetName() <= after || len(x.GetHolders()) != 1 {
					t.Fatalf("the lock {%v} is listed after %q, want ascending names and one holder", x, after)
				}
				after = x.GetName()
				seen++
			}
			if !r.GetMore() {
				break
			}
		}
		if seen != n-n/3 {
			t.Errorf("%d locks are listed, want %d", seen, n-n/3)
		}
		one := a.mustCall(&api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{Prefix: "l001"}}}).GetListLocks()
		if len(one.GetLocks()) != 1 || one.GetMore() {
			t.Errorf("ListLocks with the prefix l001 got %v, want one lock and no further page", one)
		}
		info := a.mustCall(&api.Request{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: session}}}).
			GetShowSession().GetSession()
		if int(info.GetLockCount()) != n-n/3 {
			t.Errorf("the session has %d locks, want %d", info.GetLockCount(), n-n/3)
		}
		if info.GetTtlMs() != 60_000 {
			t.Errorf("the session has a TTL of %d ms, want 60000", info.GetTtlMs())
		}
		if info.GetLabels()["who"] != "test" {
			t.Errorf("the session has the labels %v, want who=test", info.GetLabels())
		}
	})
}
