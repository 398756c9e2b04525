package machine

import (
	"testing"

	"github.com/conch-lock/conch/rights"
)

// TestIssuerChangeDowngradesToFeatureLevel3UnlessItAllowsLogin checks that issuers are identified only by their URLs below feature
// level 4, and that their encoding at those levels is unchanged.
func TestIssuerChangeDowngradesToFeatureLevel3UnlessItAllowsLogin(t *testing.T) {
	change := func(apart, login bool) *ChangeRights {
		return &ChangeRights{
			Changes: []rights.Change{{Item: &rights.Issuer{Name: "k8s", URL: "https://x", Audience: "conch", Apart: apart, Login: login}}},
		}
	}
	op := change(true, false)
	if got := MinLevel(op); got != 4 {
		t.Errorf("MinLevel of a change that sets Issuer.Apart = %d, want 4", got)
	}
	if !DowngradeToLevel(op, 3) {
		t.Error("DowngradeToLevel(3) of a change that sets Issuer.Apart = false, want true")
	}
	if got := MinLevel(op); got != 3 {
		t.Errorf("MinLevel after the downgrade = %d, want 3", got)
	}
	if got, want := (Command{Op: op}).Append(nil), (Command{Op: change(false, false)}).Append(nil); string(got) != string(want) {
		t.Errorf("the downgraded command is encoded as %x, want %x", got, want)
	}
	if DowngradeToLevel(change(true, true), 3) {
		t.Error("DowngradeToLevel(3) of a change that sets Issuer.Login = true, want false")
	}
}
