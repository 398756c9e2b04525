// Package openid provides a fake OpenID Connect provider for tests.
package openid

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"
)

// Provider is an OpenID provider on a loopback address. Every login succeeds as ann@work.example.
type Provider struct {
	*httptest.Server
	ClientID     string // the OAuth client ID of conch
	ClientSecret string // if set, each POST request must have it
	Path         string // the path of the issuer's URL; it must be set before the first request
	key          jose.JSONWebKey

	sync.Mutex                        // guards the following fields
	TokenLifetime    time.Duration    // the lifetime of ID tokens
	Token            http.HandlerFunc // if set, replaces the token endpoint
	Asked            map[string]int   // the number of requests for each grant type
	Refresh, Revoked string           // the valid refresh token, and the last revoked token
	// OfflineAccess makes the provider support the scope offline_access. The provider then issues a refresh token only for
	// a request with that scope and prompt=consent, as OpenID Connect Core requires.
	OfflineAccess bool
	// Before, if set, is called with each request before the provider takes its lock. The function can delay the response.
	Before func(*http.Request)
	// Reused counts the requests with an old refresh token. Each such request revokes the login.
	Reused           int
	consented        bool // the last authorization request asked for offline access
	nonce, challenge string
	redirect         string // the address to which the browser was sent back
}

// New starts a provider, which is closed when the test ends.
func New(t testing.TB) *Provider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p := &Provider{key: jose.JSONWebKey{Key: key, KeyID: "1"}, ClientID: "conch-at-work", Asked: map[string]int{}, TokenLifetime: time.Hour}
	p.Server = httptest.NewTLSServer(p)
	t.Cleanup(p.Close)
	return p
}

// Authorities returns the CA certificates of the server, in PEM format.
func (p *Provider) Authorities() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}))
}

// ServeHTTP implements [http.Handler].
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm() // Once the body is read, the context ends with the connection.
	p.Lock()
	before := p.Before
	p.Unlock()
	if before != nil {
		before(r)
	}
	p.Lock()
	defer p.Unlock()
	scopes := []string{"openid", "email"}
	if p.OfflineAccess {
		scopes = append(scopes, "offline_access")
	}
	answer := func(status int, x any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(x)
	}
	if secret := r.PostFormValue("client_secret"); r.Method == http.MethodPost && secret != p.ClientSecret {
		if secret == "" { // This is Google's response.
			answer(http.StatusBadRequest, map[string]string{"error": "invalid_request", "error_description": "client_secret is missing."})
		} else {
			answer(http.StatusUnauthorized, map[string]string{"error": "invalid_client"})
		}
		return
	}
	switch strings.TrimPrefix(r.URL.Path, strings.TrimSuffix(p.Path, "/")) {
	case "/.well-known/openid-configuration":
		answer(http.StatusOK, map[string]any{
			"issuer": p.URL + p.Path, "jwks_uri": p.URL + "/keys", "authorization_endpoint": p.URL + "/authorize",
			"token_endpoint":                p.URL + "/token",
			"device_authorization_endpoint": p.URL + "/device", "revocation_endpoint": p.URL + "/revoke",
			"scopes_supported": scopes, "id_token_signing_alg_values_supported": []string{"ES256"},
		})
	case "/keys":
		answer(http.StatusOK, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.key.Public()}})
	case "/authorize": // The user has just logged in.
		q := r.URL.Query()
		if q.Get("client_id") != p.ClientID || q.Get("code_challenge_method") != "S256" || q.Get("scope") != strings.Join(scopes, " ") {
			http.Error(w, "wrong request: "+r.URL.RawQuery, http.StatusBadRequest)
			return
		}
		p.nonce, p.challenge, p.redirect = q.Get("nonce"), q.Get("code_challenge"), q.Get("redirect_uri")
		p.consented = q.Get("prompt") == "consent"
		http.Redirect(w, r, p.redirect+"?"+url.Values{"code": {"the-code"}, "state": {q.Get("state")}}.Encode(), http.StatusFound)
	case "/device":
		if r.FormValue("code_challenge_method") != "S256" { // Keycloak requires the same of a client with PKCE.
			answer(http.StatusBadRequest, map[string]string{"error": "invalid_request"})
			return
		}
		p.challenge, p.consented = r.FormValue("code_challenge"), r.FormValue("prompt") == "consent"
		answer(http.StatusOK, map[string]any{
			"device_code":      "d",
			"user_code":        "ABCD-EFGH",
			"verification_uri": p.URL + "/type",
			"expires_in":       60,
			"interval":         1,
		})
	case "/revoke":
		p.Revoked = r.FormValue("token")
	case "/token":
		kind := r.FormValue("grant_type")
		if p.Token != nil {
			p.Token(w, r)
			return
		}
		p.Asked[kind]++
		ok, problem := false, "invalid_grant"
		verified := oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) == p.challenge
		switch kind {
		case "authorization_code":
			ok = r.FormValue("code") == "the-code" && verified && r.FormValue("redirect_uri") == p.redirect
		case "refresh_token":
			ok = r.FormValue("refresh_token") == p.Refresh
			if !ok {
				p.Reused++
				p.Refresh = rand.Text()
			}
		default:
			if verified && r.FormValue("device_code") == "d" {
				ok, problem = p.Asked[kind] > 1, "authorization_pending" // The user enters the code after the first poll.
			}
		}
		if !ok {
			answer(http.StatusBadRequest, map[string]string{"error": problem})
			return
		}
		p.Refresh = rand.Text()
		if p.OfflineAccess && !p.consented && kind != "refresh_token" {
			p.Refresh = ""
		}
		answer(http.StatusOK, map[string]any{
			"access_token":  "x",
			"token_type":    "Bearer",
			"id_token":      p.idToken(),
			"refresh_token": p.Refresh,
			"expires_in":    3600,
		})
	default:
		http.NotFound(w, r)
	}
}

func (p *Provider) idToken() string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.key}, nil)
	if err != nil {
		panic(err)
	}
	now := time.Now()
	payload, _ := json.Marshal(map[string]any{
		"iss": p.URL + p.Path, "aud": p.ClientID, "sub": "4711", "email": "ann@work.example", "email_verified": true, "nonce": p.nonce,
		"oid": "0815", "iat": now.Unix(), "exp": now.Add(p.TokenLifetime).Unix(), "jti": rand.Text(),
	})
	signed, err := signer.Sign(payload)
	if err != nil {
		panic(err)
	}
	text, _ := signed.CompactSerialize()
	return text
}

// Count returns the number of requests for a grant type.
func (p *Provider) Count(grant string) int {
	p.Lock()
	defer p.Unlock()
	return p.Asked[grant]
}
