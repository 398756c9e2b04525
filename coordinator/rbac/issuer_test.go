package rbac

import (
	"fmt"
	"testing"
)

// TestJWTIssuersMayShareURLIfAudienceOrKeysDiffer checks that issuers can share a URL if their audiences or keys differ and the command
// sets Apart, which is new in feature level 4.
func TestJWTIssuersMayShareURLIfAudienceOrKeysDiffer(t *testing.T) {
	issuer := func(name, audience, keys string, apart bool) *Issuer {
		return &Issuer{Name: name, URL: "https://kubernetes.default.svc", Audience: audience, Keys: keys, Apart: apart}
	}
	table := (*Table)(nil)
	for _, x := range []struct {
		issuer *Issuer
		want   string
	}{
		{issuer("east", "conch", "a", false), ""},
		{issuer("west", "conch", "b", false), `"east" has this URL already`},
		{issuer("west", "conch", "b", true), ""},
		{issuer("west", "conch", "b", true), ""}, // Repeating the change succeeds.
		{issuer("people", "app", "a", true), ""},
		{issuer("north", "conch", "a", true), `"east" has this URL, audience and keys already`},
	} {
		next, _, err := table.Change("", Moment{}, []Change{{Item: x.issuer}})
		if err == nil {
			table = next
		}
		wantError(t, fmt.Sprintf("adding the issuer %+v", *x.issuer), err, x.want)
	}
	if n := len(table.Issuers()); n != 3 {
		t.Errorf("the table has %d issuers, want 3", n)
	}
}
