package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// TestStatusNamesExpiringAccessTokens checks that a cell's status names access tokens that are in use and expire soon, and that a client
// sees only its own tokens.
func TestStatusNamesExpiringAccessTokens(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newAuthHarness(t, rbac.On, "client")
		time.Sleep(time.Minute) // the next entry updates the cell's wall time
		for _, who := range []string{"job", "idle"} {
			b.mustApplyOp(&machine.ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{{Item: &rbac.Credential{
				ID: tokenOf(who).ID(), Identity: who, Hash: tokenOf(who).Hash(), Expires: time.Hour.Microseconds(),
			}}}})
		}
		id := uint64(1)
		named := func(who string) (first string, n int) {
			id++
			list := b.sendRequest(b.loginAs(who), &api.Request{Id: id, Op: &api.Request_Status{Status: &api.StatusRequest{}}}).
				GetStatus().GetExpiring()
			if len(list) > 0 {
				first = list[0].GetIdentity()
			}
			return first, len(list)
		}
		use := func(who string) {
			b.loginAs(who)
			b.advanceClock(authn.UsageFlushInterval)
			_ = b.Do(func() {
				b.server.auth.RecordTokenUse()
				b.server.cell.Flush()
			})
		}
		use("job")
		if who, n := named("root"); n != 0 {
			t.Errorf("the status lists the new token of %s as expiring soon, want no token", who)
		}
		time.Sleep(3 * time.Hour) // wall time advances, while cluster time stands still
		for who, want := range map[string]int{"root": 1, "job": 1, "me": 0} {
			name, n := named(who)
			if n != want {
				t.Errorf("the status for %s lists %d expiring tokens, want %d", who, n, want)
			}
			if n > 0 && name != "job" {
				t.Errorf("the status for %s lists the token of %q as expiring, want that of job", who, name)
			}
		}
		_ = b.Do(func() {
			if f := b.server.service.Stats(); f.Expiring != 1 || time.Until(time.UnixMilli(f.Expires)) > time.Hour {
				t.Errorf("the statistics count %d expiring tokens, the first in %v, want 1 within an hour",
					f.Expiring, time.Until(time.UnixMilli(f.Expires)))
			}
		})
	})
}
