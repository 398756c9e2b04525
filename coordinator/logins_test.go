package coordinator

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/password"
	"github.com/conch-lock/conch/sessions"
)

func passwordChange(identity, text string) *api.RightsChange {
	return &api.RightsChange{Item: &api.RightsItem{Item: &api.RightsItem_Password{Password: password.New(identity, text)}}}
}

// TestLoginWorksAcrossNodesAndRevealsNoSecretsOrUserNames checks that a login on one node is valid on the other nodes, and that a failed
// login does not reveal what was wrong.
func TestLoginWorksAcrossNodesAndRevealsNoSecretsOrUserNames(t *testing.T) {
	log := &syncBuffer{}
	c := newTestCluster(t, 3, func(cfg *Config) { cfg.Log = log })
	atNewestLevel(t, c.nodes[0])
	changePermissions(t, c.nodes[0], passwordChange("admin", "right horse"),
		grantChange("admin", "admin"), modeChange(api.RightsMode_RIGHTS_ON))
	for _, s := range c.nodes {
		eventually(t, "access control to be enabled", func() bool { return s.defaultCell.auth.Table().Mode() == rbac.On })
	}
	login := func(node int, identity, text string) (*api.LoginResponse, *api.Error) {
		answer, e := c.nodes[node].defaultCell.serveUnary(t.Context(), Caller{}, &api.LoginRequest{Identity: identity, Password: text})
		r, _ := answer.(*api.LoginResponse)
		return r, e
	}
	r, e := login(1, "admin", "right horse")
	if e != nil {
		t.Fatalf("the login with the right password failed: %v", e)
	}
	if again, e := login(1, "admin", "right horse"); e != nil || again.GetToken() != r.GetToken() {
		t.Errorf("a second login got the access token %q and the error %v, want the first login's token %q and no error",
			again.GetToken(), e, r.GetToken())
	}
	who, e := c.nodes[2].defaultCell.serveUnary(t.Context(), Caller{Credential: r.GetToken()}, &api.WhoAmIRequest{})
	if e != nil {
		t.Errorf("WhoAmI with the login's token on another node failed: %v", e)
	} else if me := who.(*api.WhoAmIResponse); me.GetIdentity() != "admin" || me.GetExpiresInMs() == 0 {
		t.Errorf("WhoAmI on another node got %v, want admin with an expiry", me)
	}
	_, wrong := login(0, "admin", "wrong horse")
	_, unknown := login(0, "nobody", "right horse")
	if wrong.GetCode() != api.Code_UNAUTHENTICATED || wrong.String() != unknown.String() {
		t.Errorf("a wrong password got {%v} and an unknown name {%v}, want the same UNAUTHENTICATED error", wrong, unknown)
	}
	if _, e := login(0, "admin", strings.Repeat("x", 1025)); e.GetCode() != api.Code_INVALID_ARGUMENT {
		t.Errorf("a login with a password of 1025 bytes got %v, want INVALID_ARGUMENT", e)
	}
	if strings.Contains(log.String(), "horse") {
		t.Error("the node's log contains a login password, want it never to be logged")
	}
	if strings.Contains(log.String(), strings.Split(r.GetToken(), "_")[2]) {
		t.Error("the node's log contains the secret of an access token, want it never to be logged")
	}
}

// TestUsingLoginTokenExtendsItsExpiryOnlyPeriodically checks that using a login extends its expiry, but not on every single use.
func TestUsingLoginTokenExtendsItsExpiryOnlyPeriodically(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	b.mustApplyOp(&machine.ChangeRights{
		By:      "root",
		Changes: []rbac.Change{{Item: &rbac.Password{Identity: "me", KiB: 1024, Passes: 1, Threads: 1, Salt: [16]byte{1}}}},
	})
	token := tokenOf("login of me")
	b.mustApplyOp(&machine.Login{ID: token.ID(), Identity: "me", Hash: token.Hash(), Salt: [16]byte{1}})
	use := func() int64 {
		t.Helper()
		st := b.newStream()
		r := b.sendRequest(st, &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{Credential: token.Reveal()}}})
		if r.GetError() != nil {
			t.Fatalf("the hello with the login's token got %v, want no error", r)
		}
		if r := b.sendRequest(
			st, &api.Request{Id: 2, Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{}}},
		); r.GetError() != nil {
			t.Fatalf("ListLocks with the login's token got %v, want no error", r)
		}
		return b.server.cell.Machine().PermissionTable().Credential(token.ID()).Expires
	}
	first := use()
	for _, x := range []struct {
		wait    sessions.Duration
		renewed bool
	}{{600 * sessions.Second, false}, {600 * sessions.Second, true}, {sessions.Second, false}, {3000 * sessions.Second, true}} {
		b.applyEntry((&machine.Header{Level: machine.Newest, Elapsed: x.wait}).Append(nil))
		if now := use(); (now > first) != x.renewed {
			t.Errorf("after another %d s, using the login moved its expiry from %d to %d, want %s", x.wait/sessions.Second, first, now,
				map[bool]string{true: "a later expiry", false: "no later expiry"}[x.renewed])
		} else {
			first = now
		}
	}
}

// TestLoginIsRejectedWhenPasswordHashQueueIsFull checks that a node rejects logins when too many distinct logins are waiting for their
// password to be hashed.
func TestLoginIsRejectedWhenPasswordHashQueueIsFull(t *testing.T) {
	b := newCellHarness(t)
	waiting := 0
	b.server.passwords.Go = func(func(context.Context)) { waiting++ }
	for i := range authn.MaxConcurrentHashes + authn.MaxQueuedHashes + 1 {
		r := b.sendRequest(b.loginAs(""), &api.Request{
			Id: 2, Op: &api.Request_Login{Login: &api.LoginRequest{Identity: "x", Password: strconv.Itoa(i)}},
		})
		if refused := r.GetError().GetCode() == api.Code_OVERLOADED; refused != (i == authn.MaxConcurrentHashes+authn.MaxQueuedHashes) {
			t.Fatalf("login %d got %v, want OVERLOADED for login %d and for no other",
				i+1, r, authn.MaxConcurrentHashes+authn.MaxQueuedHashes+1)
		}
	}
	if waiting != authn.MaxConcurrentHashes+authn.MaxQueuedHashes {
		t.Errorf("%d password hashes were started, want %d", waiting, authn.MaxConcurrentHashes+authn.MaxQueuedHashes)
	}
}
