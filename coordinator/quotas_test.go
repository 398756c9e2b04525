package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/bubble"
)

// setQuota sets a quota.
func (b *cellHarness) setQuota(of string, limits rbac.Amounts) {
	b.tb.Helper()
	b.mustApplyOp(&machine.ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{{Item: &rbac.Quota{Of: of, Limits: limits}}}})
}

// inVirtualTime runs a test that uses a harness in virtual time. The store's goroutine ends a second after the harness.
func inVirtualTime(t *testing.T, f func(t *testing.T)) {
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(2 * time.Second) })
		f(t)
	})
}

// meteredRequest returns a request that counts against the quota.
func meteredRequest(id uint64) *api.Request {
	return &api.Request{Id: id, Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}}
}

// TestRateLimitRejectsRequestsBeforeEventLoopAndSparesOtherTenants checks that a tenant that exceeds its rate limit is rejected before its
// requests reach the event loop. Another tenant's requests take as many turns as they would without that load, and requests that
// release resources bypass the limit.
func TestRateLimitRejectsRequestsBeforeEventLoopAndSparesOtherTenants(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newAuthHarness(t, rbac.On, "client")
		b.setQuota("me", rbac.Amounts{rbac.RequestRate: 10})
		greedy, calm := b.loginAs("me"), b.loginAs("other")
		session := b.openSession("me")
		turnsOf := func(st *stream, q *api.Request) (int, *api.Response) {
			before := b.turns
			r := b.sendRequest(st, q)
			return b.turns - before, r
		}
		alone, r := turnsOf(calm, meteredRequest(2))
		if r.GetError().GetCode() == api.Code_OVERLOADED {
			t.Fatalf("the tenant without a quota got %v, want no rejection for overload", r)
		}
		served := 0
		for i := range uint64(1000) {
			switch turns, r := turnsOf(greedy, meteredRequest(10+i)); {
			case r.GetError().GetCode() != api.Code_OVERLOADED:
				served++
			case turns != 0:
				t.Fatalf("a rate-limited request took %d event loop iterations, want 0", turns)
			case !r.GetError().GetDefinite() || r.GetError().GetRetryAfterMs() < apierror.RetryOverload:
				t.Fatalf("a rate-limited request got %v, want a definite rejection with a retry delay of at least %d ms",
					r, apierror.RetryOverload)
			}
			if i%100 == 0 {
				if turns, r := turnsOf(calm, meteredRequest(10+i)); turns != alone || r.GetError().GetCode() == api.Code_OVERLOADED {
					t.Fatalf("the other tenant's request took %d event loop iterations and got %v, want %d iterations and no OVERLOADED",
						turns, r, alone)
				}
			}
		}
		if served != 10 {
			t.Errorf("%d requests were served at once with a limit of 10 a second, want 10", served)
		}
		for i, q := range []*api.Request{
			{Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: session, Sequence: 1, Name: "x", Token: 1}}},
			{Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{Session: session, Sequence: 2, ClaimSequence: 1}}},
			{Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte("k")}}}}}}},
			{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: session}}},
		} {
			q.Id = uint64(5000 + i)
			if r := b.sendRequest(greedy, q); r.GetError().GetCode() == api.Code_OVERLOADED {
				t.Errorf("the releasing request {%v} got %v, want it to bypass the rate limit", q, r)
			}
		}
		// An administrator can change a quota that is used up.
		admin := b.loginAs("root")
		b.setQuota("root", rbac.Amounts{rbac.RequestRate: 1})
		for i := range uint64(5) {
			if r := b.sendRequest(admin, &api.Request{Id: 5100 + i, Op: &api.Request_ChangeRights{ChangeRights: &api.ChangeRightsRequest{
				Changes: []*api.RightsChange{
					{
						Item: &api.RightsItem{
							Item: &api.RightsItem_Quota{Quota: &api.RightsQuota{Identity: "x", Limits: &api.RightsAmounts{Locks: i + 1}}},
						},
					},
				},
			}}}); r.GetError() != nil {
				t.Errorf("a quota change by an administrator whose rate is used up got %v, want no error", r)
			}
		}
		time.Sleep(500 * time.Millisecond)
		served = 0
		for i := range uint64(20) {
			if b.sendRequest(greedy, meteredRequest(6000+i)).GetError().GetCode() != api.Code_OVERLOADED {
				served++
			}
		}
		if served != 5 {
			t.Errorf("%d requests were served after half a second with a limit of 10 a second, want 5", served)
		}
		b.stopAndCheck(greedy, calm, admin)
	})
}

// TestRateLimitExemptsOneSessionOrTokenCheckPerSessionAndPeriod checks that a tenant gets one free probe per open session and
// period, and no other free read.
func TestRateLimitExemptsOneSessionOrTokenCheckPerSessionAndPeriod(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newAuthHarness(t, rbac.On, "client")
		b.setQuota("me", rbac.Amounts{rbac.RequestRate: 1})
		b.openSession("other")
		var mine []uint64
		for i := range byte(3) {
			mine = append(mine,
				uint64(b.mustApplyOp(&machine.OpenSession{Nonce: sessions.Nonce{i + 1}, TTL: 60_000, Opener: "me"}).Session))
		}
		show := func(session uint64) *api.Request {
			return &api.Request{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: session}}}
		}
		compare := func(target api.Compare_Target, ops ...*api.Op) *api.Request {
			return &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{
				Compares: []*api.Compare{{Target: target, Key: []byte("x"), Number: 1}}, Success: ops,
			}}}
		}
		st, id := b.loginAs("me"), uint64(1)
		for range 2 {
			b.server.tick()
			for _, step := range []struct {
				what   string
				q      *api.Request
				served bool
			}{
				{"a session check", show(mine[0]), true},
				{"the one request of the quota", meteredRequest(0), true},
				{"a second check of the same session", show(mine[0]), false},
				{"a comparison of a key", compare(api.Compare_VERSION), false},
				{"a token check with an operation", compare(api.Compare_HELD_LOCK, &api.Op{
					Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("k")}},
				}), false},
				{"a token check", compare(api.Compare_HELD_LOCK), true},
				{"a session check while the quota is used up", show(mine[1]), true},
				{"a fourth check for three sessions", show(mine[2]), false},
			} {
				id++
				step.q.Id = id
				if r := b.sendRequest(st, step.q); (r.GetError().GetCode() != api.Code_OVERLOADED) != step.served {
					t.Errorf("with a rate limit of 1 request a second, %s got {%v}, want %s",
						step.what, r, map[bool]string{true: "no OVERLOADED", false: "OVERLOADED"}[step.served])
				}
			}
			time.Sleep(admission.ProbePeriod)
		}
		b.stopAndCheck(st)
	})
}

// TestLowestOfSeveralRateLimitsApplies checks that a request must fit into every quota that applies, and that a request which one quota
// rejects is not charged to the other quotas.
func TestLowestOfSeveralRateLimitsApplies(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newAuthHarness(t, rbac.Off, "client") // all clients are anonymous
		b.setQuota(rbac.Everybody, rbac.Amounts{rbac.RequestRate: 15})
		b.setQuota(rbac.Anonymous, rbac.Amounts{rbac.RequestRate: 10})
		count := func(st *stream, n int) (served int) {
			for i := range n {
				if b.sendRequest(st, meteredRequest(uint64(10+i))).GetError().GetCode() != api.Code_OVERLOADED {
					served++
				}
			}
			return served
		}
		st := b.loginAs("")
		if n := count(st, 100); n != 10 {
			t.Errorf("%d of 100 requests were served, want 10, the rate limit of the identity", n)
		}
		b.setQuota(rbac.Anonymous, rbac.Amounts{rbac.RequestRate: 100})
		time.Sleep(time.Second)
		other := b.loginAs("")
		if n := count(other, 100); n != 15 {
			t.Errorf("%d of 100 requests were served, want 15, the rate limit that all identities share", n)
		}
		b.stopAndCheck(st, other)
	})
}

// TestQuotaErrorStatesUsageAndHowToRaiseQuota checks that a quota's limits are shown together with the usage, and that a rejection
// tells the client what to do.
func TestQuotaErrorStatesUsageAndHowToRaiseQuota(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	admin, me := b.loginAs("root"), b.loginAs("me")
	set := &api.RightsQuota{Identity: "me", Limits: &api.RightsAmounts{Sessions: 1, Locks: 5}}
	if r := b.sendRequest(admin, &api.Request{Id: 2, Op: &api.Request_ChangeRights{ChangeRights: &api.ChangeRightsRequest{
		Changes: []*api.RightsChange{{Item: &api.RightsItem{Item: &api.RightsItem_Quota{Quota: set}}}},
	}}}); r.GetError() != nil {
		t.Fatalf("setting the quota got %v, want no error", r)
	}
	openAs := func(id uint64) *api.Response {
		return b.sendRequest(me, &api.Request{Id: id, Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{
			Nonce: fmt.Appendf(nil, "%016d", id), TtlMs: 10_000,
		}}})
	}
	if r := openAs(3); r.GetError() != nil {
		t.Fatalf("opening the first session got %v, want no error", r)
	}
	want := "the quota of me is exhausted: 1 of 1 sessions are in use. Release some, or raise the quota (conch auth quota set)"
	if e := openAs(4).GetError(); e.GetCode() != api.Code_LIMIT_REACHED || e.GetMessage() != want {
		t.Errorf("opening a session above the quota got {%v}, want LIMIT_REACHED with %q", e, want)
	}
	r := b.sendRequest(admin, &api.Request{
		Id: 5,
		Op: &api.Request_ListRights{ListRights: &api.ListRightsRequest{Items: api.RightsItems_RIGHTS_QUOTAS}},
	})
	list := r.GetListRights().GetItems()
	if len(list) != 1 {
		t.Errorf("listing the quotas got %v, want 1 quota", r)
	} else if q := list[0].GetQuota(); q.GetUsed().GetSessions() != 1 || q.GetLimits().GetLocks() != 5 {
		t.Errorf("the listed quota is {%v}, want 1 used session and a limit of 5 locks", q)
	}
	if r := b.sendRequest(me, &api.Request{Id: 6, Op: &api.Request_ChangeRights{ChangeRights: &api.ChangeRightsRequest{
		Changes: []*api.RightsChange{{Remove: true, Item: &api.RightsItem{Item: &api.RightsItem_Quota{Quota: set}}}},
	}}}); r.GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("a client that removes its own quota got %v, want PERMISSION_DENIED", r)
	}
	b.setQuota("k/", rbac.Amounts{rbac.StoredKeys: 1, rbac.KeyBytes: 100})
	put := func(id uint64, key string, size int) *api.Response {
		return b.sendRequest(me, &api.Request{
			Id: id,
			Op: &api.Request_Txn{
				Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(key), Value: make([]byte, size)}}}}},
			},
		})
	}
	for i, x := range []struct {
		key  string
		size int
		want string
	}{
		{"k/1", 200, "the quota of k/ is exhausted: 0 of 100 bytes of keys and values are in use. Release some, or raise the quota (conch auth quota set)"},
		{"k/1", 7, ""},
		{"k/2", 7, "the quota of k/ is exhausted: 1 of 1 keys are in use. Release some, or raise the quota (conch auth quota set)"},
	} {
		if e := put(uint64(10+i), x.key, x.size).GetError(); e.GetMessage() != x.want {
			t.Errorf("a put of %d bytes to %s got the error {%v}, want the message %q (empty for no error)", x.size, x.key, e, x.want)
		}
	}
	b.stopAndCheck(admin, me)
}

// TestStatusNamesNearlyExhaustedQuotas checks that a cell's status names the quotas that are nearly exhausted, and that a tenant
// sees only its own quotas.
func TestStatusNamesNearlyExhaustedQuotas(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	for _, of := range []string{"me", "other", rbac.Everybody} {
		b.setQuota(of, rbac.Amounts{rbac.OpenSessions: 3, rbac.RequestRate: 100_000})
	}
	id := uint64(1)
	named := func(who string) (list []string) {
		id++
		r := b.sendRequest(b.loginAs(who), &api.Request{Id: id, Op: &api.Request_Status{Status: &api.StatusRequest{}}})
		for _, q := range r.GetStatus().GetQuotas() {
			list = append(list, fmt.Sprint(q.GetIdentity(), " ", q.GetUsed().GetSessions()))
		}
		return list
	}
	if list := named("root"); list != nil {
		t.Errorf("while nothing is used, the status names the quotas %v, want none", list)
	}
	open := func(owner string, n byte) {
		b.mustApplyOp(&machine.OpenSession{Nonce: sessions.Nonce{n}, TTL: 60_000, Opener: owner})
	}
	open("other", 1)
	open("other", 2)
	b.setQuota("other", rbac.Amounts{rbac.OpenSessions: 2})
	open("me", 3)
	for who, want := range map[string][]string{"root": {"/ 3", "other 2"}, "other": {"/ 3", "other 2"}, "me": {"/ 3"}} {
		if list := named(who); !slices.Equal(list, want) {
			t.Errorf("the status for %s lists the quotas %q (identity and used sessions), want %q", who, list, want)
		}
	}
}
