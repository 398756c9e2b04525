package issuers

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// mockIssuer is an issuer on a loopback address.
type mockIssuer struct {
	t        *testing.T
	server   *httptest.Server
	key      jose.JSONWebKey
	requests int
	down     bool
	hang     chan struct{} // if set, responses wait until it is closed
}

func newMockIssuer(t *testing.T) *mockIssuer {
	m := &mockIssuer{t: t}
	m.rotate("first")
	m.server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.hang != nil {
			<-m.hang
		}
		m.requests++
		switch {
		case m.down:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/.well-known/openid-configuration":
			_ = json.NewEncoder(w).Encode(map[string]string{"issuer": m.server.URL, "jwks_uri": m.server.URL + "/keys"})
		default:
			_, _ = w.Write([]byte(m.keys()))
		}
	}))
	t.Cleanup(m.server.Close)
	return m
}

func (m *mockIssuer) rotate(id string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		m.t.Fatal(err)
	}
	m.key = jose.JSONWebKey{Key: key, KeyID: id}
}

func (m *mockIssuer) keys() string {
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{m.key.Public()}})
	if err != nil {
		m.t.Fatal(err)
	}
	return string(text)
}

// recordWithoutKeys returns the issuer's configuration without keys, so that the verifier must fetch them.
func (m *mockIssuer) recordWithoutKeys() *rbac.Issuer {
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: m.server.Certificate().Raw})
	return &rbac.Issuer{Name: "k8s", URL: m.server.URL, Audience: "conch", CACerts: string(cert)}
}

// claims returns the claims of a service account token with the given changes. A nil value deletes a claim.
func (m *mockIssuer) claims(change map[string]any) map[string]any {
	c := map[string]any{
		"iss": m.server.URL,
		"aud": "conch",
		"sub": "system:serviceaccount:team-a:cron",
		"exp": time.Now().Add(time.Hour).Unix(),
	}
	for k, v := range change {
		c[k] = v
		if v == nil {
			delete(c, k)
		}
	}
	return c
}

func (m *mockIssuer) sign(alg jose.SignatureAlgorithm, key any, claims map[string]any) string {
	m.t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: key}, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		m.t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		m.t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		m.t.Fatal(err)
	}
	return text
}

func (m *mockIssuer) token(change map[string]any) string {
	m.t.Helper()
	return m.sign(jose.ES256, m.key, m.claims(change))
}

func TestVerifyAcceptsOnlyJWTsWithValidClaimsAndSignature(t *testing.T) {
	m := newMockIssuer(t)
	v := New(func(_ string, err error) { t.Errorf("the verifier reported the failure %v, want none", err) })
	given := &rbac.Issuer{Name: "k8s", URL: m.server.URL, Audience: "conch", Keys: m.keys()}
	byClaim, byEmail := *given, *given
	byClaim.Claim, byEmail.Claim = "sub", "email"
	at := func(d time.Duration) int64 { return time.Now().Add(d).Unix() }
	for _, x := range []struct {
		what   string
		issuer *rbac.Issuer
		change map[string]any
		want   string // the identity, or a part of the error
	}{
		{"a service account", given, nil, "k8s/team-a/cron"},
		{"several audiences", given, map[string]any{"aud": []string{"x", "conch"}}, "k8s/team-a/cron"},
		{"a subject", &byClaim, map[string]any{"sub": "repo:a/b"}, "k8s/repo:a/b"},
		{"a clock that differs a little", given, map[string]any{
			"exp": at(-30 * time.Second), "nbf": at(30 * time.Second),
		}, "k8s/team-a/cron"},
		{"another kind of subject", given, map[string]any{"sub": "repo:a/b"}, "--claim sub"},
		{"no subject", &byClaim, map[string]any{"sub": nil}, "is missing or not a string"},
		{"expired", given, map[string]any{"exp": at(-2 * time.Minute)}, "expired at"},
		{"not yet valid", given, map[string]any{"nbf": at(2 * time.Minute)}, "correct the clocks"},
		{"valid much later", given, map[string]any{"nbf": at(time.Hour)}, "correct the clocks"},
		{"without an end", given, map[string]any{"exp": nil}, "never expires"},
		{"another audience", given, map[string]any{"aud": "x"}, "audience"},
		{"another issuer", given, map[string]any{"iss": "https://other.example"}, "not trusted"},
		{"a name that cannot be used", &byClaim, map[string]any{"sub": "a\nb"}, "invalid identity"},
		{"an address that is verified", &byEmail, map[string]any{"email": "a@x.example", "email_verified": true}, "k8s/a@x.example"},
		{"verified, as text", &byEmail, map[string]any{"email": "a@x.example", "email_verified": "true"}, "k8s/a@x.example"},
		{"no email_verified claim", &byEmail, map[string]any{"email": "a@x.example"}, "k8s/a@x.example"},
		{"an unverified address", &byEmail, map[string]any{"email": "a@x.example", "email_verified": false}, "is not verified"},
		{"unverified, as text", &byEmail, map[string]any{"email": "a@x.example", "email_verified": "false"}, "is not verified"},
		{"unverified, but not the identity", &byClaim, map[string]any{"sub": "a", "email_verified": false}, "k8s/a"},
		{"too long", given, map[string]any{"x": strings.Repeat("x", MaxSize)}, "16 KiB"},
	} {
		token, err := v.Verify(t.Context(), []*rbac.Issuer{x.issuer}, m.token(x.change))
		if got := identityOrError(token, err); !strings.Contains(got, x.want) {
			t.Errorf("case %q: Verify returned the identity or error %q, want it to contain %q", x.what, got, x.want)
		}
	}
	trusted := []*rbac.Issuer{given}
	good := m.token(nil)
	old := m.key
	m.rotate("first") // a different key with the same key ID
	for what, forged := range map[string]string{
		"another key":   m.token(map[string]any{"aud": "x"}), // the error must not mention the audience
		"a symmetric":   m.sign(jose.HS256, []byte(strings.Repeat("k", 32)), m.claims(nil)),
		"cut off":       good[:len(good)-4],
		"no signature":  good[:strings.LastIndex(good, ".")+1],
		"another claim": strings.Replace(good, ".", ".e30", 1),
	} {
		if token, err := v.Verify(t.Context(), trusted, forged); err == nil || strings.Contains(err.Error(), "audience") {
			t.Errorf("forged token (%s): Verify gave %q, want an error that does not mention the audience",
				what, identityOrError(token, err))
		}
	}
	m.key = old
	token, err := v.Verify(t.Context(), trusted, good)
	if err != nil {
		t.Fatal(err)
	}
	if err := token.CheckStillValid(trusted); err != nil {
		t.Fatalf("CheckStillValid with the token's issuer = %v, want no error", err)
	}
	for _, others := range [][]*rbac.Issuer{{&byClaim}, nil} {
		if err := token.CheckStillValid(others); !strings.Contains(fmt.Sprint(err), "issuer is not trusted") {
			t.Errorf("CheckStillValid with %d other issuers = %v, want an error with \"issuer is not trusted\"", len(others), err)
		}
	}
	if _, err := v.Verify(t.Context(), nil, good); !strings.Contains(fmt.Sprint(err), "issuer is not trusted") {
		t.Errorf("Verify of an already verified token without its issuer = %v, want \"issuer is not trusted\"", err)
	}
}

// TestIssuersWithSameURLAreDistinguishedByKeyAndAudience checks that the signing key selects the issuer, even if key IDs are equal or
// another issuer is unreachable.
func TestIssuersWithSameURLAreDistinguishedByKeyAndAudience(t *testing.T) {
	east, west, away := newMockIssuer(t), newMockIssuer(t), newMockIssuer(t)
	away.down = true
	elsewhere := away.recordWithoutKeys()
	elsewhere.URL, elsewhere.KeysURL = "https://kubernetes.example", away.server.URL+"/keys"
	east.server.URL, west.server.URL = elsewhere.URL, elsewhere.URL
	of := func(name, audience string, m *mockIssuer) *rbac.Issuer {
		return &rbac.Issuer{Name: name, URL: elsewhere.URL, Audience: audience, Keys: m.keys()}
	}
	trusted := []*rbac.Issuer{elsewhere, of("east", "conch", east), of("west", "conch", west), of("people", "app", west)}
	v := New(func(string, error) {})
	for want, token := range map[string]string{
		"east/team-a/cron":   east.token(nil),
		"west/team-a/cron":   west.token(nil),
		"people/team-a/cron": west.token(map[string]any{"aud": "app"}),
		"audience":           west.token(map[string]any{"aud": "x"}),
	} {
		if got := identityOrError(v.Verify(t.Context(), trusted, token)); !strings.Contains(got, want) {
			t.Errorf("with several issuers at one URL, Verify returned the identity or error %q, want it to contain %q", got, want)
		}
	}
	if away.requests != 0 {
		t.Errorf("the unreachable issuer got %d requests, want 0, because other issuers have the key", away.requests)
	}
	trusted = append(trusted, of("again", "conch", east))
	got := identityOrError(v.Verify(t.Context(), trusted, east.token(map[string]any{"jti": 2})))
	if !strings.Contains(got, `two issuers, "east" and "again"`) {
		t.Errorf("Verify of a token that fits two issuers gave %q, want an error that names east and again", got)
	}
}

func identityOrError(token *Token, err error) string {
	if err != nil {
		return err.Error()
	}
	return token.Identity
}

// TestSigningKeysAreFetchedOnDemandAndRefetchesAreRateLimited checks that keys are fetched on demand, and that unknown key IDs cause few
// fetches.
func TestSigningKeysAreFetchedOnDemandAndRefetchesAreRateLimited(t *testing.T) {
	m := newMockIssuer(t)
	failures := 0
	v := New(func(string, error) { failures++ })
	trusted := []*rbac.Issuer{m.recordWithoutKeys()}
	verify := func(want string) {
		t.Helper()
		got := identityOrError(v.Verify(context.Background(), trusted, m.token(map[string]any{"jti": m.requests})))
		if !strings.Contains(got, want) {
			t.Errorf("Verify returned the identity or error %q, want it to contain %q", got, want)
		}
	}
	verify("k8s/team-a/cron")
	verify("k8s/team-a/cron")
	if m.requests != 2 {
		t.Errorf("the issuer got %d requests, want 2: one for the discovery document and one for the keys", m.requests)
	}
	m.rotate("second")
	verify("signature")
	if m.requests != 2 {
		t.Errorf("the issuer has got %d requests after an unknown key within the refetch interval, want still 2", m.requests)
	}
	set := v.keySetsForURL(trusted, m.server.URL)[0]
	set.ageBy(minRefetchInterval)
	verify("k8s/team-a/cron")

	m.down = true
	set.ageBy(refreshInterval)
	verify("k8s/team-a/cron") // verified with the old keys
	if fetched := set.refreshIfDue(true); fetched != nil {
		<-fetched
	}
	m.rotate("third")
	verify("failed to fetch the issuer's signing keys")
	if failures != 1 {
		t.Errorf("the verifier reported %d fetch failures, want 1", failures)
	}
}

// TestHangingKeyRefreshDoesNotBlockVerifyWithCachedKeys checks that a hanging issuer does not delay a token that matches the
// cached keys.
func TestHangingKeyRefreshDoesNotBlockVerifyWithCachedKeys(t *testing.T) {
	m := newMockIssuer(t)
	v, trusted := New(func(string, error) {}), []*rbac.Issuer{m.recordWithoutKeys()}
	if _, err := v.Verify(t.Context(), trusted, m.token(nil)); err != nil {
		t.Fatal(err)
	}
	m.hang = make(chan struct{})
	set := v.keySetsForURL(trusted, m.server.URL)[0]
	set.ageBy(refreshInterval)
	for i := range 2 {
		if _, err := v.Verify(t.Context(), trusted, m.token(map[string]any{"jti": i})); err != nil {
			t.Error(err)
		}
	}
	fetched := set.refreshIfDue(true)
	close(m.hang)
	if fetched == nil {
		t.Fatal("no key fetch is in progress after Verify with outdated keys, want one running in the background")
	}
	<-fetched
}

// TestPrefetchedKeysVerifyTokensWhileProviderIsDown checks that a node accepts its first token of a single sign-on provider
// while the provider is down, and that a prefetch does not hold back the fetch for an unknown key.
func TestPrefetchedKeysVerifyTokensWhileProviderIsDown(t *testing.T) {
	m := newMockIssuer(t)
	v, trusted := New(func(string, error) {}), []*rbac.Issuer{m.recordWithoutKeys()}
	v.Prefetch(t.Context(), trusted)
	if m.requests != 0 {
		t.Errorf("Prefetch made %d requests to an issuer without single sign-on, want 0", m.requests)
	}
	trusted[0].Login = true
	v.Prefetch(t.Context(), trusted)
	v.Prefetch(t.Context(), trusted)
	m.down = true
	if _, err := v.Verify(t.Context(), trusted, m.token(nil)); err != nil || m.requests != 2 {
		t.Errorf("the provider got %d requests, and Verify during its outage returned the error %v, want 2 requests and no error",
			m.requests, err)
	}
	m.down = false
	m.rotate("second")
	if _, err := v.Verify(t.Context(), trusted, m.token(nil)); err != nil {
		t.Error(err)
	}
}

// TestRevocationAppliesWhenIssuerClockIsAhead checks that a token issued before a revocation is rejected even if the issuer's
// clock is ahead.
func TestRevocationAppliesWhenIssuerClockIsAhead(t *testing.T) {
	m := newMockIssuer(t)
	trusted := []*rbac.Issuer{{Name: "ci", URL: m.server.URL, Audience: "conch", Keys: m.keys()}}
	v := New(func(string, error) {})
	at := func(ahead time.Duration) *Token {
		t.Helper()
		now := time.Now()
		token, err := v.Verify(t.Context(), trusted,
			m.token(map[string]any{"iat": now.Add(ahead).Unix(), "exp": now.Add(time.Hour).Unix()}))
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	soon := time.Now().Add(2 * time.Second).UnixMilli() // iat has whole seconds
	if old := at(-time.Minute); old.Revoked(soon) == nil || old.Revoked(old.Issued.UnixMilli()) != nil {
		t.Errorf("Revoked returned the error %v for a revocation after the token's issue time and the error %v for one at that time, "+
			"want an error for the first and none for the second", old.Revoked(soon), old.Revoked(old.Issued.UnixMilli()))
	}
	slightly, far := at(30*time.Second), at(10*time.Minute)
	for name, token := range map[string]*Token{"30 s": slightly, "10 min": far} {
		if token.Revoked(soon) == nil {
			t.Errorf("with the issuer's clock %s ahead, Revoked = nil for a later revocation, want an error", name)
		}
		if token.Revoked(0) != nil {
			t.Errorf("with the issuer's clock %s ahead and no revocation, Revoked returned the error %v, want none", name, token.Revoked(0))
		}
	}
}

// ageBy moves the time of the last fetch into the past.
func (k *keySet) ageBy(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastFetchAt = k.lastFetchAt.Add(-d)
}

func TestRejectionNamesRotationOfPinnedKeys(t *testing.T) {
	m := newMockIssuer(t)
	pinned := m.recordWithoutKeys()
	pinned.Keys = m.keys()
	v := New(func(string, error) {})
	for _, want := range []string{"k8s/team-a/cron", "may have rotated its keys"} {
		if got := identityOrError(v.Verify(t.Context(), []*rbac.Issuer{pinned}, m.token(nil))); !strings.Contains(got, want) {
			t.Errorf("Verify returned the identity or error %q, want it to contain %q", got, want)
		}
		m.rotate("second")
	}
}
