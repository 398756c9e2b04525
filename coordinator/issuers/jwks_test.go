package issuers

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// TestUnusableKeysInKeySetAreSkipped checks that keys which cannot verify a token are skipped, and that a set without a usable
// key is rejected with the reason.
func TestUnusableKeysInKeySetAreSkipped(t *testing.T) {
	m := newMockIssuer(t)
	public, private := asJSON(t, m.key.Public()), asJSON(t, m.key)
	with := func(key, fields string) string { return strings.Replace(key, "{", "{"+fields+",", 1) }
	const x25519 = `{"kty":"OKP","crv":"X25519","kid":"b","x":"7Jk5x0mYFHZXl9PoKRmBgvNw1lBY8SAzp0uRAqOTgHM"}`
	for _, x := range []struct{ what, key, reason string }{
		{"a curve that is not known", x25519, `unsupported key type "OKP"`},
		{"another curve", `{"kty":"EC","crv":"secp256k1","x":"AA","y":"AA"}`, "unsupported"},
		{"a kind of the future", `{"kty":"XYZ","alg":"XYZ-1","k":5}`, `unsupported algorithm "XYZ-1"`},
		{"for encryption", with(public, `"use":"enc"`), "an encryption key"},
		{"for encryption, by its operations", with(public, `"key_ops":["wrapKey"]`), "an encryption key"},
		{"for encryption, by its algorithm", with(public, `"alg":"ECDH-ES"`), "ECDH-ES"},
		{"without its members", `{"kty":"RSA"}`, "malformed"},
		{"no object", `5`, "is not a valid key"},
		{"a private one", private, "use the public key"},
		{"a shared one", `{"kty":"oct","k":"c2VjcmV0"}`, "use the public key"},
	} {
		keys, err := parseKeySet([]byte("\ufeff" + `{"keys":[` + x.key + "," + public + "," + x.key + "," + public + "]}\r\n"))
		if err != nil || len(keys) != 2 {
			t.Errorf("parseKeySet of 2 usable keys and unusable keys (case %q) returned %d keys and the error %v, want 2 and no error",
				x.what, len(keys), err)
		}
		err = CheckKeys([]byte(`{"keys":[` + x.key + "]}"))
		if want := "none of the 1 keys can verify a token: key 1 "; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("CheckKeys of one unusable key (case %q) returned the error %v, want an error with %q", x.what, err, want)
		} else if !strings.Contains(err.Error(), x.reason) {
			t.Errorf("CheckKeys of one unusable key (case %q) returned the error %v, want the reason %q", x.what, err, x.reason)
		}
	}
	for text, want := range map[string]string{
		"":                             "JSON Web Key Set",
		"<html>":                       "JSON Web Key Set",
		"[]":                           "JSON Web Key Set",
		`{"keys":[]}`:                  "has no keys",
		public:                         "a single key",
		"-----BEGIN PUBLIC KEY-----\n": "PEM",
	} {
		if err := CheckKeys([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("CheckKeys(%q) = %v, want an error with %q", text, err, want)
		}
	}
}

func asJSON(t *testing.T, key jose.JSONWebKey) string {
	t.Helper()
	text, err := json.Marshal(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestVerifyAcceptsJWTsOfEverySupportedSignatureAlgorithm(t *testing.T) {
	m := newMockIssuer(t)
	of := map[string]any{}
	for name, curve := range map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()} {
		key, err := ecdsa.GenerateKey(curve, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		of[name] = key
	}
	shared, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"} {
		of[name] = shared
	}
	_, of["EdDSA"], err = ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	v := New(func(_ string, err error) { t.Errorf("the verifier reported the failure %v, want none", err) })
	for name, key := range of {
		m.key = jose.JSONWebKey{Key: key, KeyID: name, Algorithm: name}
		trusted := []*rbac.Issuer{{Name: "k8s", URL: m.server.URL, Audience: "conch", Keys: m.keys()}}
		got := identityOrError(v.Verify(t.Context(), trusted, m.sign(jose.SignatureAlgorithm(name), m.key, m.claims(nil))))
		if got != "k8s/team-a/cron" {
			t.Errorf("Verify of a token signed with %s gave %q, want the identity k8s/team-a/cron", name, got)
		}
	}
	if len(of) != len(algorithms) {
		t.Errorf("the test covers %d signature algorithms, want all %d that are supported", len(of), len(algorithms))
	}
}
