package issuers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/openid"
)

func TestOIDCScopesAndPromptAreChosenFromDiscoveryDocument(t *testing.T) {
	for document, want := range map[string]string{
		`{}`: "openid email profile;",
		`{"scopes_supported": ["openid", "email"]}`:                                                "openid email;",
		`{"scopes_supported": ["offline_access"]}`:                                                 "openid offline_access;consent",
		`{"scopes_supported": ["offline_access"], "prompt_values_supported": ["none", "consent"]}`: "openid offline_access;consent",
		`{"scopes_supported": ["offline_access"], "prompt_values_supported": ["none", "login"]}`:   "openid offline_access;",
		`{"scopes_supported": ["offline_access"], "cloud_instance_name": "microsoftonline.com"}`:   "openid offline_access;",
	} {
		var doc discoveryDocument
		if err := json.Unmarshal([]byte(document), &doc); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(doc.Scopes(), " ") + ";" + doc.Prompt(); got != want {
			t.Errorf("the discovery document %s gives the scopes and prompt %q, want %q", document, got, want)
		}
	}
}

func newLoginIssuer(t *testing.T) (*openid.Provider, *rbac.Issuer) {
	p := openid.New(t)
	p.Refresh = "first"
	return p, &rbac.Issuer{Name: "work", URL: p.URL, Audience: p.ClientID, CACerts: p.Authorities(), Login: true}
}

// TestReusedRefreshTokenReturnsSameNewTokensUntilLogout checks that a browser that reloads during a renewal gets the rotated refresh
// token, until it logs out.
func TestReusedRefreshTokenReturnsSameNewTokensUntilLogout(t *testing.T) {
	p, issuer := newLoginIssuer(t)
	var renewals Renewals
	disconnected, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p.Before = func(*http.Request) { cancel() }
	first, err := renewals.Renew(disconnected, issuer, "first")
	if err != nil {
		t.Fatal(err)
	}
	second, err := renewals.Renew(t.Context(), issuer, "first")
	if err != nil {
		t.Fatalf("the repeated Renew failed: %v", err)
	}
	if *second != *first {
		t.Fatalf("the repeated Renew returned %+v, want the first result %+v", *second, *first)
	}
	if n := p.Count("refresh_token"); n != 1 {
		t.Fatalf("the provider got %d renewal requests, want 1", n)
	}
	if err := renewals.Revoke(t.Context(), issuer, first.Refresh); err != nil {
		t.Fatal(err)
	}
	if _, err := renewals.Renew(t.Context(), issuer, "first"); !strings.Contains(fmt.Sprint(err), "invalid_grant") {
		t.Errorf("Renew with an old refresh token after the logout = %v, want invalid_grant", err)
	}
}

// TestProviderOutageIsNotTreatedAsRejectedRefreshToken checks that only a definite rejection makes the web UI drop its refresh token.
func TestProviderOutageIsNotTreatedAsRejectedRefreshToken(t *testing.T) {
	p, issuer := newLoginIssuer(t)
	var renewals Renewals
	for _, x := range []struct {
		status   int
		code     string
		rejected bool
	}{
		{500, "unknown_error", false}, {429, "too_many_requests", false}, {400, "temporarily_unavailable", false},
		{400, "invalid_grant", true},
	} {
		p.Lock()
		p.Token = func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(x.status)
			_, _ = io.WriteString(w, `{"error": "`+x.code+`"}`)
		}
		p.Unlock()
		if _, err := renewals.Renew(t.Context(), issuer, "first"); err == nil || errors.As(err, new(*Rejection)) != x.rejected {
			t.Errorf("Renew with the provider's error %s returned the error %v (%[2]T), want %s",
				x.code, err, map[bool]string{true: "a *Refusal", false: "an error other than *Refusal"}[x.rejected])
		}
	}
}
