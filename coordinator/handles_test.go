package coordinator

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// A handle holds a/x and b/x. The identity "me" may acquire only locks under a/, and "other" may acquire all locks.
func TestLockHandleNeedsPermissionOnAllLocksUnlessOwnerReleasesIt(t *testing.T) {
	for name, tt := range map[string]struct {
		mode                 rbac.Mode
		owner, sender, named string
		mayRenew, mayRelease bool
	}{
		"all permissions":             {rbac.On, "root", "other", "a/x", true, true},
		"only the named lock":         {rbac.On, "root", "me", "a/x", false, false},
		"only the other lock":         {rbac.On, "root", "me", "b/x", false, false},
		"owner, only the named lock":  {rbac.On, "me", "me", "a/x", false, true},
		"owner, only the other lock":  {rbac.On, "me", "me", "b/x", false, true},
		"no owner and no credential":  {rbac.On, "", "", "a/x", false, false},
		"dry run, only the named one": {rbac.Trial, "root", "me", "a/x", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newAuthHarness(t, tt.mode, "")
			onlyA := &rbac.Grant{To: "me", Role: "client", Within: rbac.Beginning("a/")}
			b.mustApplyOp(&machine.ChangeRights{By: "root", Changes: []rbac.Change{{Item: onlyA}}})
			nonce := sessions.Nonce{7}
			id := b.mustApplyOp(&machine.OpenSession{Nonce: nonce, TTL: 60_000, Opener: tt.owner}).Session
			token := b.mustApplyOp(&machine.Acquire{
				Session: id, Sequence: 1, Items: []locks.Item{{Name: "a/x"}, {Name: "b/x"}},
			}).Claim.Token
			h, st := &api.LockHandle{Name: tt.named, Token: uint64(token), Session: uint64(id), Nonce: nonce[:]}, b.loginAs(tt.sender)

			renewed := b.sendRequest(st, &api.Request{Id: 2, Op: &api.Request_RenewHandle{RenewHandle: &api.RenewHandleRequest{Handle: h}}})
			outcome := map[bool]string{true: "success", false: "a denial"}
			if (renewed.GetRenewHandle() != nil) != tt.mayRenew || (missingPermission(renewed) == "") != tt.mayRenew {
				t.Errorf("RenewHandle got {%v}, want %s", renewed, outcome[tt.mayRenew])
			}
			released := b.sendRequest(st, &api.Request{
				Id: 3, Op: &api.Request_ReleaseHandle{ReleaseHandle: &api.ReleaseHandleRequest{Handle: h}},
			})
			if released.GetReleaseHandle().GetWasHeld() != tt.mayRelease || (missingPermission(released) == "") != tt.mayRelease {
				t.Errorf("ReleaseHandle got {%v}, want %s with was_held = %t", released, outcome[tt.mayRelease], tt.mayRelease)
			}
			if why := missingPermission(renewed); tt.sender == "me" && !tt.mayRenew && !strings.Contains(why, "b/x") {
				t.Errorf("RenewHandle was denied with the message %q, want it to name the lock b/x", why)
			}
		})
	}
}
