package machine

import (
	"testing"

	"github.com/conch-lock/conch/rights"
)

// TestIssuersBelowLevel4 checks that issuers are identified only by their URLs below feature level 4, and that their
// encoding at those levels is unchanged.
func TestIssuersBelowLevel4(t *testing.T) {
	change := func(apart, login bool) *ChangeRights {
		return &ChangeRights{
			Changes: []rights.Change{{Item: &rights.Issuer{Name: "k8s", URL: "https://x", Audience: "conch", Apart: apart, Login: login}}},
		}
	}
	op := change(true, false)
	if MinLevel(op) != 4 || !DowngradeToLevel(op, 3) || MinLevel(op) != 3 {
		t.Errorf("level %d is needed", MinLevel(op))
	}
	if got, want := (Command{Op: op}).Append(nil), (Command{Op: change(false, false)}).Append(nil); string(got) != string(want) {
		t.Errorf("%x, want %x", got, want)
	}
	if DowngradeToLevel(change(true, true), 3) {
		t.Error("people can log in by an issuer at level 3")
	}
}
