package coordinator

import (
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// namesOf lists the subjects of access control records, with the roles of grants.
func namesOf(list []*api.RightsItem) (names []string) {
	for _, x := range list {
		switch i := x.GetItem().(type) {
		case *api.RightsItem_Role:
			names = append(names, i.Role.GetName())
		case *api.RightsItem_Grant:
			names = append(names, i.Grant.GetIdentity()+":"+i.Grant.GetRole())
		case *api.RightsItem_Identity:
			names = append(names, i.Identity.GetName())
		case *api.RightsItem_Credential:
			names = append(names, i.Credential.GetIdentity())
		case *api.RightsItem_Quota:
			names = append(names, i.Quota.GetIdentity())
		case *api.RightsItem_Revocation:
			names = append(names, i.Revocation.GetIdentity())
		}
	}
	return names
}

// TestAdministratorOfPathListsOnlyPermissionsUnderThatPath checks that the administrator of a path can list the items under that
// path, and sees no trace of other items.
func TestAdministratorOfPathListsOnlyPermissionsUnderThatPath(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "")
	set := func(items ...rbac.Item) {
		t.Helper()
		for _, x := range items {
			b.changeAsAdmin(rbac.Change{Item: x})
		}
	}
	everywhere := rbac.Range{}
	set(&rbac.Role{
		Name:  "deploys",
		Rules: []rbac.Rule{{Kind: rbac.Locks, Verbs: rbac.Acquire, Names: rbac.Under("jobs/deploy")}},
	},
		&rbac.Role{Name: "pays", Rules: []rbac.Rule{{Kind: rbac.Locks, Verbs: rbac.Acquire, Names: rbac.Under("pay")}}},
		&rbac.Role{Name: "runs", Rules: []rbac.Rule{{Kind: rbac.Locks, Verbs: rbac.Acquire, Names: everywhere}}},
		&rbac.Grant{To: "me", Role: "admin", Within: rbac.Under("jobs")})
	for _, who := range []string{"jobs", "jobs/a", "jobs/", "jobs2/a", "pay/a"} {
		set(&rbac.Grant{To: who, Role: "reader"}, &rbac.Quota{Of: who, Limits: rbac.Amounts{rbac.OpenSessions: 5}},
			&rbac.Revocation{Of: who})
		if !strings.HasSuffix(who, "/") {
			token := tokenOf(who)
			set(&rbac.Identity{Name: who, Blocked: true}, &rbac.Credential{ID: token.ID(), Identity: who, Hash: token.Hash()})
		}
	}
	st, stranger := b.loginAs("me"), b.loginAs("other")
	list := func(st *stream, items api.RightsItems, name string, limit uint32) (names []string, refused api.Code) {
		t.Helper()
		for after := []byte(nil); ; {
			r := b.sendRequest(st, &api.Request{
				Id: b.index + 100,
				Op: &api.Request_ListRights{ListRights: &api.ListRightsRequest{Items: items, Name: name, After: after, Limit: limit}},
			})
			b.applyEntry(nil) // gives the next request a different ID
			if r.GetError() != nil {
				return nil, r.GetError().GetCode()
			}
			names = append(names, namesOf(r.GetListRights().GetItems())...)
			after = r.GetListRights().GetNext()
			if len(after) == 0 {
				return names, 0
			}
			if text := string(after); strings.Contains(text, "pay") || strings.Contains(text, "jobs2") {
				t.Errorf("the page cursor is %q, want it to reveal neither pay nor jobs2, which are outside the administrator's path", text)
			}
		}
	}
	builtIn := []string{"admin", "client", "monitor", "on-call", "operator", "reader"}
	for items, want := range map[api.RightsItems][]string{
		api.RightsItems_RIGHTS_ROLES:       append(builtIn, "deploys", "runs"),
		api.RightsItems_RIGHTS_GRANTS:      {"jobs/:reader", "jobs/a:reader"},
		api.RightsItems_RIGHTS_IDENTITIES:  {"jobs/a"},
		api.RightsItems_RIGHTS_CREDENTIALS: {"jobs/a"},
		api.RightsItems_RIGHTS_QUOTAS:      {"jobs/", "jobs/a"},
		api.RightsItems_RIGHTS_REVOCATIONS: {"jobs/", "jobs/a"},
	} {
		for _, limit := range []uint32{0, 1} {
			if got, refused := list(st, items, "", limit); !slices.Equal(got, want) {
				t.Errorf("listing %v with the limit %d got %v and the code %v, want %v", items, limit, got, refused, want)
			}
		}
		got, refused := list(stranger, items, "", 0)
		if items == api.RightsItems_RIGHTS_QUOTAS { // a client may list the quotas that apply to it, and here none applies
			if len(got) != 0 || refused != 0 {
				t.Errorf("listing the quotas of a client without any got %v and the code %v, want none and OK", got, refused)
			}
		} else if refused != api.Code_PERMISSION_DENIED {
			t.Errorf("listing %v without the permission got %v and the code %v, want PERMISSION_DENIED", items, got, refused)
		}
	}
	for name, want := range map[string]string{"jobs/a": "jobs/a:reader", "me": "me:admin", "pay/a": "", "nothing": ""} {
		if got, refused := list(st, api.RightsItems_RIGHTS_GRANTS, name, 0); strings.Join(got, " ") != want || refused != 0 {
			t.Errorf("listing the grants of %s got %v and the code %v, want %q and OK", name, got, refused, want)
		}
	}
	for _, who := range []string{"jobs/a", "pay/a", service.Others} {
		b.server.auth.Denials().Note(false, who, "", "", "no")
	}
	report := b.sendRequest(st, &api.Request{Id: 5, Op: &api.Request_ReportRefusals{ReportRefusals: &api.ReportRefusalsRequest{}}}).
		GetReportRefusals()
	if list := report.GetRefusals(); len(list) != 1 || list[0].GetIdentity() != "jobs/a" {
		t.Errorf("the denial report is %v, want only the entry of jobs/a", list)
	}
	b.stopAndCheck(st, stranger)
}
