package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// TestAccessTokenLastUseIsRecordedHourly checks that the list of access tokens shows the hour in which each token was last used,
// even for a token whose stream stays open. Recording the use costs one log command per hour.
func TestAccessTokenLastUseIsRecordedHourly(t *testing.T) {
	for _, mode := range []rbac.Mode{rbac.Off, rbac.Trial, rbac.On} {
		t.Run(mode.String(), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				b := newAuthHarness(t, mode, "client")
				sweep := func() {
					b.advanceClock(authn.UsageFlushInterval)
					_ = b.Do(func() {
						b.server.auth.RecordTokenUse()
						b.server.cell.Flush()
					})
				}
				used := func(identity string) int64 {
					t.Helper()
					r := b.sendRequest(b.loginAs("root"), &api.Request{
						Id: 2,
						Op: &api.Request_ListRights{ListRights: &api.ListRightsRequest{Items: api.RightsItems_RIGHTS_CREDENTIALS}},
					})
					for _, x := range r.GetListRights().GetItems() {
						if x.GetCredential().GetIdentity() == identity {
							return x.GetCredential().GetLastUsedUnixMs()
						}
					}
					t.Fatalf("the list of access tokens is {%v}, want a token of %s in it", r, identity)
					return 0
				}
				b.loginAs("me")
				for range 3 {
					time.Sleep(time.Hour)
					sweep()
					if at, now := used("me"), time.Now().Truncate(time.Hour).UnixMilli(); at != now {
						t.Errorf("the token's last use is listed as %d ms of Unix time, want the start of the current hour, %d", at, now)
					}
					index := b.index
					for range 100 {
						b.loginAs("me")
						time.Sleep(time.Second)
						sweep()
					}
					if b.index > index+1 { // one more entry records the use of root's token
						t.Errorf("recording the uses of one hour took %d log entries, want at most 1", b.index-index)
					}
				}
				if at := used("other"); at != 0 {
					t.Errorf("a token that was never used has the last use %d, want 0", at)
				}
				b.mustApplyOp(&machine.ChangeRights{
					By:      "root",
					IsLocal: true,
					Changes: []rbac.Change{{Item: &rbac.Credential{ID: tokenOf("me").ID()}, Remove: true}},
				})
				if u := b.server.cell.Machine().LastUse(tokenOf("me").ID()); u != (machine.Use{}) {
					t.Errorf("a removed token has the last use %+v, want none", u)
				}
				if err := b.server.cell.Machine().Check(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
