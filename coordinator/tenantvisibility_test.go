package coordinator

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/webui"
	"github.com/conch-lock/conch/sessions"
)

// TestTenantStatusShowsOnlyOwnResources checks that an identity that is restricted to a path can see the cell's health and settings, its
// own resources and the quotas that apply to it, but nothing about other tenants. A client without a credential is
// rejected.
func TestTenantStatusShowsOnlyOwnResources(t *testing.T) {
	b := newTenantHarness(t)
	for _, of := range []string{"tenant/", "tenant/a", "tenant/b", "other/"} {
		b.setQuota(of, rbac.Amounts{rbac.OpenSessions: 5})
	}
	for i, owner := range []string{"tenant/a", "tenant/b", "tenant/b"} {
		b.mustApplyOp(&machine.OpenSession{Nonce: sessions.Nonce{byte(i + 1)}, TTL: 60_000, Opener: owner})
	}
	me, stranger, root := b.loginAs("tenant/a"), b.loginAs(""), b.loginAs("root")
	status := func(st *stream, id uint64) *api.Response {
		return b.sendRequest(st, &api.Request{Id: id, Op: &api.Request_Status{Status: &api.StatusRequest{}}})
	}
	s := status(me, 2).GetStatus()
	if !s.GetOwn() || s.GetSessions() != 1 {
		t.Errorf("the tenant's status has own = %v and %d sessions, want true and 1", s.GetOwn(), s.GetSessions())
	}
	if s.GetCell() == "" {
		t.Errorf("the tenant's status is {%v}, want the cell's name", s)
	}
	if s.GetStateBytes() != 0 {
		t.Errorf("the tenant's status reveals the state's size of %d bytes, want 0", s.GetStateBytes())
	}
	if s.GetQuotaBytes() == 0 || s.GetHistoryRevisions() == 0 {
		t.Errorf("the tenant's status is {%v}, want the cell's quota and history settings", s)
	}
	for _, n := range s.GetNodes() {
		if n.GetName() == "" || n.GetEndpoint()+n.GetPeer()+n.GetVersion()+n.GetId() != "" {
			t.Errorf("the tenant's status has the node {%v}, want a name but no addresses, version or ID", n)
		}
	}
	full := status(root, 2).GetStatus()
	if full.GetOwn() || full.GetSessions() != 3 {
		t.Errorf("the administrator's status has own = %v and %d sessions, want false and 3", full.GetOwn(), full.GetSessions())
	}
	if full.GetStateBytes() == 0 {
		t.Errorf("the administrator's status is {%v}, want the state's size", full)
	}
	if e := status(stranger, 2).GetError(); e.GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("a status request without a credential got %v, want PERMISSION_DENIED", e)
	}
	var quotas []string
	r := b.sendRequest(me, &api.Request{
		Id: 3,
		Op: &api.Request_ListRights{ListRights: &api.ListRightsRequest{Items: api.RightsItems_RIGHTS_QUOTAS}},
	})
	for _, x := range r.GetListRights().GetItems() {
		quotas = append(quotas, x.GetQuota().GetIdentity())
	}
	if !slices.Equal(quotas, []string{"tenant/", "tenant/a"}) {
		t.Errorf("the tenant's list of quotas is %q with the error %v, want tenant/ and tenant/a", quotas, r.GetError())
	}
	b.stopAndCheck(me, stranger, root)
}

// TestStatusWarnsOnlyTheIdentityThatUsedUpPerIdentityQuota checks that the status warns an identity that has nearly exhausted the
// per-identity quota, and nobody else.
func TestStatusWarnsOnlyTheIdentityThatUsedUpPerIdentityQuota(t *testing.T) {
	b := newTenantHarness(t)
	each := &rbac.Quota{Of: "tenant/", Each: rbac.Amounts{rbac.OpenSessions: 1}}
	b.mustApplyOp(&machine.ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{{Item: each}}})
	b.mustApplyOp(&machine.OpenSession{Nonce: sessions.Nonce{1}, TTL: 60_000, Opener: "tenant/a"})
	var streams []*stream
	for who, want := range map[string]string{"tenant/a": "tenant/a 1 of 1", "tenant/b": "", "root": ""} {
		st, got := b.loginAs(who), ""
		for _, q := range b.sendRequest(st, &api.Request{Id: 2, Op: &api.Request_Status{Status: &api.StatusRequest{}}}).
			GetStatus().GetQuotas() {
			got += fmt.Sprintf("%s %d of %d", q.GetIdentity(), q.GetUsed().GetSessions(), q.GetLimits().GetSessions())
		}
		if got != want {
			t.Errorf("the status for %s warns about the quotas %q, want %q", who, got, want)
		}
		streams = append(streams, st)
	}
	b.stopAndCheck(streams...)
}

// TestWebUIShowsOnlyPermittedResources checks that the web UI shows a tenant what its permissions cover, shows a reader everything except
// sessions, and shows other users nothing.
func TestWebUIShowsOnlyPermittedResources(t *testing.T) {
	b := newTenantHarness(t)
	b.changeAsAdmin(append(withIdentity("ann", ""), rbac.Change{Item: &rbac.Grant{To: "ann", Role: "reader"}})...)
	for i, owner := range []string{"tenant/a", "tenant/b"} {
		b.mustApplyOp(&machine.OpenSession{Nonce: sessions.Nonce{byte(i + 1)}, TTL: 60_000, Opener: owner})
	}
	g := b.server
	var streams []*stream
	for _, x := range []struct {
		who             string
		part            bool
		locks, sessions string
		sees            map[string]bool
	}{
		{"tenant/a", true, "a/x", "1", map[string]bool{"overview": true, "sessions": true, "cluster": true}},
		{"ann", false, "", "", map[string]bool{"overview": true, "sessions": false}},
		{"", true, "", "", map[string]bool{"overview": false, "locks": false}},
	} {
		st := b.loginAs(x.who)
		streams = append(streams, st)
		r := httptest.NewRequest(http.MethodPost, "/page/stream", nil)
		r = r.WithContext(context.WithValue(r.Context(), callerKey{}, Caller{parsed: st.caller()}))
		for view, want := range x.sees {
			if e := g.authorizeView(r, view); (e == nil) != want {
				t.Errorf("authorizeView for %q and the view %s returned the error %v, want %s",
					x.who, view, e, map[bool]string{true: "no error", false: "a denial"}[want])
			}
		}
		part := g.visiblePart(st.caller())
		if (part != nil) != x.part {
			t.Fatalf("visiblePart for %q = %+v, want %s",
				x.who, part, map[bool]string{true: "a restriction", false: "nil (no restriction)"}[x.part])
		}
		for _, name := range []string{"a/x", "b/x", "a"} {
			if part != nil && part.Locks.Has(name) != (name == x.locks) {
				t.Errorf("in the web UI of the identity %q, the lock %s has visible = %t, want %t",
					x.who, name, name != x.locks, name == x.locks)
			}
		}
		for id := range sessions.ID(3) {
			if part != nil && part.Sessions.Has(webui.SessionName(id+1)) != (fmt.Sprint(id+1) == x.sessions) {
				t.Errorf("in the web UI of the identity %q, session %d has visible = %t, want %t",
					x.who, id+1, fmt.Sprint(id+1) != x.sessions, fmt.Sprint(id+1) == x.sessions)
			}
		}
	}
	b.stopAndCheck(streams...)
}
