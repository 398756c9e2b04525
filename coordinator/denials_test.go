package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/testnet"
)

// submitRights changes access control without a socket, and so also in virtual time.
func submitRights(t *testing.T, s *Server, by string, changes ...rbac.Change) {
	t.Helper()
	cell, replies := s.defaultCell, make(chan machine.Reply, 1)
	cell.loop.Post(func() {
		op := &machine.ChangeRights{By: by, IsLocal: true, Changes: changes}
		command := machine.Command{AuthRevision: cell.cell.Machine().PermissionTable().AuthRevision(), Op: op}
		cell.cell.SubmitCommand(cell.loop.Now(), command, func(p machine.Reply, err error) {
			if err != nil {
				t.Errorf("changing the rights failed: %v", err)
			}
			replies <- p
		})
	})
	if p := <-replies; p.Code != machine.OK {
		t.Fatalf("changing the rights failed with code %d (%s), want OK", p.Code, p.Message)
	}
}

func TestWarningAboutDeniedIdentityReachesItsTeamAndEndsWithItsCause(t *testing.T) {
	testnet.RunVirtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader := c.nodes[c.waitForLeader()]
		atNewestLevel(t, leader)
		changes := withIdentity("root", "admin")
		for _, identity := range []string{"a/app", "a/notify", "b/notify"} {
			changes = append(changes, withIdentity(identity, "")...)
			changes = append(changes, rbac.Change{Item: &rbac.Grant{To: identity, Role: "client", Within: rbac.Under(identity[:1])}})
		}
		submitRights(t, leader, rbac.Anonymous, append(changes, rbac.Change{Item: &rbac.Settings{Mode: rbac.On}})...)
		time.Sleep(time.Second) // The followers end their streams when they apply the change.
		connect := func(node int, identity string) *testClient {
			return sendHelloWith(t, dialDRPC(t, c.addressOf(node)), &api.Hello{Credential: tokenOf(identity).Reveal()})
		}
		checkWarnings := func(when string, node int, viewer string, want int) {
			t.Helper()
			status := connect(node, viewer).mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{Look: true}}})
			got := status.GetStatus().GetJobWarnings()
			if len(got) != want {
				t.Fatalf("%s, %s gets the warnings %v from node %d, want %d", when, viewer, got, node, want)
			}
			for _, w := range got {
				const start, end = "the identity a/app keeps being denied the election shop/primary", "2 minutes after the last denial"
				if !strings.HasPrefix(w.GetText(), start) || !strings.HasSuffix(w.GetText(), end) {
					t.Errorf("%s, the warning is %q, want %q at its start and %q at its end", when, w.GetText(), start, end)
				}
			}
		}
		attempt := func(times int) {
			for range times { // A restart loop: each attempt has a connection of its own.
				app := connect(0, "a/app")
				campaign := &api.CampaignRequest{Session: 1, Sequence: 1, Name: "shop/primary"}
				e := app.callAndWait(&api.Request{Op: &api.Request_Campaign{Campaign: campaign}}).GetError()
				checkRejection(t, "the campaign", e, api.Code_PERMISSION_DENIED, "a/app may not")
				_ = app.conn.Close()
				time.Sleep(25 * time.Second)
			}
		}
		change := func(x rbac.Change) {
			submitRights(t, leader, "root", x)
			time.Sleep(10 * time.Second)
		}

		attempt(3)
		checkWarnings("in the first minute", 1, "root", 0)
		attempt(1)
		for node := range c.nodes {
			checkWarnings("after a minute", node, "root", 1)
		}
		checkWarnings("after a minute", 1, "a/notify", 1)
		checkWarnings("after a minute", 1, "b/notify", 0)
		grant := &rbac.Grant{To: "a/app", Role: "client", Within: rbac.Under("shop")}
		change(rbac.Change{Item: grant})
		checkWarnings("after the grant", 1, "root", 0)

		change(rbac.Change{Item: grant, Remove: true})
		attempt(4)
		checkWarnings("without the grant", 1, "root", 1)
		change(rbac.Change{Item: &rbac.Identity{Name: "a/app"}, Remove: true})
		checkWarnings("after the identity's removal", 1, "root", 0)
	})
}
