package issuers

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/issuerprobe"
)

func TestKeySourceReplacesOnlyDiscoveryOfItsIssuer(t *testing.T) {
	own, other := newMockIssuer(t), newMockIssuer(t)
	own.down = true
	calls := 0
	v := New(func(string, error) {})
	v.UseKeySources(map[string]func(context.Context) ([]byte, error){own.server.URL: func(context.Context) ([]byte, error) {
		calls++
		return []byte(own.keys()), nil
	}})
	sameURL := own.recordWithoutKeys()
	sameURL.KeysURL = other.server.URL + "/keys"
	signers := map[*rbac.Issuer]*mockIssuer{own.recordWithoutKeys(): own, other.recordWithoutKeys(): other, sameURL: other}
	for issuer, signer := range signers {
		if _, err := v.Verify(t.Context(), []*rbac.Issuer{issuer}, signer.token(map[string]any{"iss": issuer.URL})); err != nil {
			t.Errorf("Verify for the issuer %s with the keys at %q failed: %v", issuer.URL, issuer.KeysURL, err)
		}
	}
	if calls != 1 {
		t.Errorf("the key source was called %d times, want once", calls)
	}
}

func TestProbeReportsOnlyItsIssuerAndIsRateLimited(t *testing.T) {
	m := newMockIssuer(t)
	working, withoutCA := m.recordWithoutKeys(), &rbac.Issuer{Name: "other", URL: m.server.URL}
	v, trusted := New(func(string, error) {}), []*rbac.Issuer{working, withoutCA}
	passed := issuerprobe.ErrNotCredential.Error()
	for range 3 {
		for name, want := range map[string]string{"k8s": passed, "other": "--keys-cacert", "unknown": passed} {
			got := identityOrError(v.Verify(t.Context(), trusted, issuerprobe.New(name, m.server.URL)))
			if !strings.Contains(got, want) || strings.Contains(got, "127.0.0.1") {
				t.Errorf("the probe for the issuer %s gave %q, want an error with %q and without an address", name, got, want)
			}
		}
	}
	if m.requests != 2 {
		t.Errorf("the issuer got %d requests, want the 2 requests of one fetch", m.requests)
	}
	m.rotate("second")
	if _, err := v.Verify(t.Context(), trusted, m.token(nil)); err != nil {
		t.Errorf("Verify with a new key right after a probe failed: %v", err)
	}
}

func TestTokenOfWithdrawnKeyIsRejectedAfterIssuerIsAddedAgain(t *testing.T) {
	m := newMockIssuer(t)
	v := New(func(string, error) {})
	trusted, token := []*rbac.Issuer{m.recordWithoutKeys()}, m.token(nil)
	if _, err := v.Verify(t.Context(), trusted, token); err != nil {
		t.Fatal(err)
	}
	v.ForgetUntrusted(nil)
	m.rotate("replacement")
	if _, err := v.Verify(t.Context(), trusted, token); !errors.Is(err, errSignature) {
		t.Errorf("Verify returned the error %v, want %v", err, errSignature)
	}
}
