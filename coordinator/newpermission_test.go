package coordinator

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// laggingNode is a node that lacks the newest access control changes until the node asks the leader.
type laggingNode struct {
	*cellHarness
	missing []rbac.Change
	asked   int
}

func (n *laggingNode) ReadIndex(done func(error)) error {
	n.asked++
	if changes := n.missing; changes != nil {
		n.missing = nil
		_ = n.Do(func() {
			m := n.server.cell.Machine()
			n.server.cell.SubmitCommand(n.server.loop.Now(), machine.Command{AuthRevision: m.PermissionTable().AuthRevision(),
				Op: &machine.ChangeRights{By: "root", Changes: changes}}, func(p machine.Reply, err error) {
				if err != nil || p.Code != machine.OK {
					n.tb.Errorf("the access control change got code %d (%s) and the error %v, want OK", p.Code, p.Message, err)
				}
			})
			n.server.cell.Flush()
		})
	}
	return n.cellHarness.ReadIndex(done)
}

// TestLaggingNodeAppliesNewPermissionsInsteadOfDenying checks that a node that has not applied a new permission yet catches up
// before it rejects a request.
func TestLaggingNodeAppliesNewPermissionsInsteadOfDenying(t *testing.T) {
	grant := func(role string) []rbac.Change { return []rbac.Change{{Item: &rbac.Grant{To: "me", Role: role}}} }
	status := &api.Request{Id: 9, Op: &api.Request_Status{Status: &api.StatusRequest{}}}
	for _, x := range []struct {
		what    string
		missing []rbac.Change
		ask     func(mine, foreign uint64) *api.Request
	}{
		{"a grant", grant("reader"), func(uint64, uint64) *api.Request { return status }},
		{"a grant for a command", grant("client"), func(mine, _ uint64) *api.Request { return acquireOf(mine, 1, "x") }},
		{"a grant for the sessions of others", grant("operator"), func(_, foreign uint64) *api.Request {
			return &api.Request{Id: 9, Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: foreign}}}
		}},
		{"access control is disabled", []rbac.Change{{Item: &rbac.Settings{Mode: rbac.Off}}}, func(uint64, uint64) *api.Request {
			return status
		}},
	} {
		t.Run(x.what, func(t *testing.T) {
			b := newAuthHarness(t, rbac.On, "")
			mine, foreign, st := b.openSession("me"), b.openSession("other"), b.loginAs("me")
			b.server.loop.Group = &laggingNode{cellHarness: b, missing: x.missing}
			if r := b.sendRequest(st, x.ask(mine, foreign)); r.GetResult() == nil {
				t.Errorf("the request on the lagging node got %v, want a result", r)
			}
			if n := len(b.server.auth.Denials().Report().GetRefusals()); n != 0 {
				t.Errorf("the lagging node counts %d denied requests, want 0", n)
			}
			b.stopAndCheck(st)
		})
	}
	t.Run("a credential", func(t *testing.T) {
		b := newAuthHarness(t, rbac.On, "client")
		b.changeAsAdmin(rbac.Change{Item: &rbac.Identity{Name: "me", Blocked: true}})
		b.server.loop.Group = &laggingNode{cellHarness: b, missing: []rbac.Change{{Item: &rbac.Identity{Name: "me"}}}}
		b.stopAndCheck(b.loginAs("me"))
	})
	t.Run("dry-run mode", func(t *testing.T) {
		b := newAuthHarness(t, rbac.Trial, "")
		st := b.loginAs("me")
		b.server.loop.Group = &laggingNode{cellHarness: b, missing: grant("reader")}
		b.sendRequest(st, status)
		if n := len(b.server.auth.Denials().Report().GetRefusals()); n != 0 {
			t.Errorf("in dry-run mode, the lagging node counts %d denied requests, want 0", n)
		}
		b.stopAndCheck(st)
	})
}
