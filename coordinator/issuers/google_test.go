package issuers

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// The keys are pinned, so the verifier contacts no issuer.
func TestGoogleLoginMustComeFromConchsOwnClient(t *testing.T) {
	const google, client = "https://accounts.google.com", "1234-conch.apps.googleusercontent.com"
	const accepted, rejected = "people/1001", "azp claim"
	m := newMockIssuer(t)
	for _, x := range []struct {
		what, url, iss string
		login          bool
		azp            any
		want           string // the identity, or a part of the error
	}{
		{"a user", google, google, true, client, accepted},
		{"a service account", google, google, true, "1001", rejected},
		{"another client of the project", google, google, true, "1234-other.apps.googleusercontent.com", rejected},
		{"no azp", google, google, true, nil, rejected},
		{"a list in azp", google, google, true, []string{client}, rejected},
		{"a user, without the scheme", googleIssuer, googleIssuer, true, client, accepted},
		{"a service account, without the scheme", googleIssuer, googleIssuer, true, "1001", rejected},
		{"a service account with the other spelling", google, googleIssuer, true, "1001", "not trusted"},
		{"an issuer without a client ID", google, google, false, "1001", accepted},
		{"another provider's service", m.server.URL, m.server.URL, true, "billing", accepted},
		{"another provider without azp", m.server.URL, m.server.URL, true, nil, accepted},
	} {
		issuer := &rbac.Issuer{Name: "people", URL: x.url, Audience: client, Claim: "sub", Keys: m.keys(), Login: x.login}
		v := New(func(_ string, err error) { t.Errorf("the verifier reported the failure %v, want none", err) })
		text := m.token(map[string]any{"iss": x.iss, "aud": client, "sub": "1001", "azp": x.azp})
		if got := identityOrError(v.Verify(t.Context(), []*rbac.Issuer{issuer}, text)); !strings.Contains(got, x.want) {
			t.Errorf("case %q: Verify returned the identity or error %q, want it to contain %q", x.what, got, x.want)
		}
	}
}
