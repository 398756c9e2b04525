package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/rights"
)

// TestExpiringTokens checks that a cell's status names access tokens that are in use and expire soon, and that a client
// sees only its own tokens.
func TestExpiringTokens(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newAuthHarness(t, rights.On, "client")
		time.Sleep(time.Minute) // the next entry updates the cell's wall time
		for _, who := range []string{"job", "idle"} {
			b.mustApplyOp(&machine.ChangeRights{By: "root", Near: true, Changes: []rights.Change{{Item: &rights.Credential{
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
			t.Errorf("the token of %s expires soon, although it is new", who)
		}
		time.Sleep(3 * time.Hour) // wall time advances, while cluster time stands still
		for who, want := range map[string]int{"root": 1, "job": 1, "me": 0} {
			if name, n := named(who); n != want || (n > 0 && name != "job") {
				t.Errorf("%s is told of %d, the first one of %q, want %d", who, n, name, want)
			}
		}
		_ = b.Do(func() {
			if f := b.server.service.Stats(); f.Expiring != 1 || time.Until(time.UnixMilli(f.Expires)) > time.Hour {
				t.Errorf("%d expire soon, the first one in %v", f.Expiring, time.Until(time.UnixMilli(f.Expires)))
			}
		})
	})
}
