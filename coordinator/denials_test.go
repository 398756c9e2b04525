package coordinator

import (
	"slices"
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
		op := &machine.ChangeRights{By: by, Near: true, Changes: changes}
		command := machine.Command{AuthRevision: cell.cell.Machine().Rights().AuthRevision(), Op: op}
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

func TestEveryNodeWarnsAboutIdentityThatKeepsBeingDenied(t *testing.T) {
	testnet.RunVirtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader := c.nodes[c.waitForLeader()]
		atNewestLevel(t, leader)
		identities := slices.Concat(withIdentity("root", "admin"), withIdentity("app", ""), withIdentity("team", ""))
		submitRights(t, leader, rbac.Anonymous, append(identities, rbac.Change{Item: &rbac.Settings{Mode: rbac.On}})...)
		time.Sleep(time.Second) // The followers end their streams when they apply the change.
		connect := func(node int, identity string) *testClient {
			return sendHelloWith(t, dialDRPC(t, c.addressOf(node)), &api.Hello{Credential: tokenOf(identity).Reveal()})
		}
		warningsAt := func(node int, identity string) (texts []string) {
			status := connect(node, identity).mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{Look: true}}})
			for _, w := range status.GetStatus().GetJobWarnings() {
				texts = append(texts, w.GetText())
			}
			return texts
		}
		for range 4 { // A restart loop: each attempt has a connection of its own.
			if got := warningsAt(1, "root"); len(got) > 0 {
				t.Fatalf("the warnings are %q in the first minute, want none", got)
			}
			app := connect(0, "app")
			campaign := &api.CampaignRequest{Session: 1, Sequence: 1, Name: "shop/primary"}
			e := app.callAndWait(&api.Request{Op: &api.Request_Campaign{Campaign: campaign}}).GetError()
			checkRejection(t, "the campaign", e, api.Code_PERMISSION_DENIED, "app may not")
			_ = app.conn.Close()
			time.Sleep(25 * time.Second)
		}
		const want = "the identity app keeps being denied the election shop/primary"
		for node := range c.nodes {
			if got := warningsAt(node, "root"); len(got) != 1 || !strings.HasPrefix(got[0], want) {
				t.Errorf("the warnings of node %d are %q, want only %q", node, got, want)
			}
		}
		if got := warningsAt(1, "team"); len(got) > 0 {
			t.Errorf("an identity that may not see the election gets the warnings %q, want none", got)
		}
		submitRights(t, leader, "root", rbac.Change{Item: &rbac.Grant{To: "app", Role: "client"}})
		time.Sleep(10 * time.Second)
		if got := warningsAt(1, "root"); len(got) > 0 {
			t.Errorf("the warnings are %q after the grant, want none", got)
		}
	})
}
