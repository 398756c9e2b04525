package coordinator

import (
	"crypto/ed25519"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// newIssuer creates an issuer named ci. sign signs a token with the claims of a CI job, and trust is the change that
// trusts the issuer.
func newIssuer(t *testing.T) (sign func(subject string, lasts time.Duration, issued any) string, trust rbac.Change) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public, KeyID: "k"}}})
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: jose.JSONWebKey{Key: private, KeyID: "k"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	sign = func(subject string, lasts time.Duration, issued any) string {
		t.Helper()
		claims := map[string]any{"iss": "https://issuer.example", "aud": "conch", "sub": subject, "exp": time.Now().Add(lasts).Unix()}
		if issued != nil {
			claims["iat"] = issued
		}
		payload, err := json.Marshal(claims)
		if err != nil {
			t.Fatal(err)
		}
		signed, err := signer.Sign(payload)
		if err != nil {
			t.Fatal(err)
		}
		text, err := signed.CompactSerialize()
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	return sign, rbac.Change{
		Item: &rbac.Issuer{Name: "ci", URL: "https://issuer.example", Audience: "conch", Claim: "sub", Keys: string(keys)},
	}
}

// presentCredential opens a stream that presents a credential.
func (b *cellHarness) presentCredential(credential string) (*stream, *api.Response) {
	b.tb.Helper()
	st := b.newStream()
	return st, b.sendRequest(st, &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{Credential: credential}}})
}

// TestStreamAcceptsRenewedJWTAndClosesWhenIssuerIsRemoved checks that a stream with a JWT from a trusted issuer continues with a
// newer token of the same identity, and is closed when the issuer is no longer trusted.
func TestStreamAcceptsRenewedJWTAndClosesWhenIssuerIsRemoved(t *testing.T) {
	sign, issuer := newIssuer(t)
	token := func(subject string, lasts time.Duration) string { return sign(subject, lasts, nil) }
	b := newAuthHarness(t, rbac.On, "client")
	b.mustApplyOp(&machine.ChangeRights{By: "root", Changes: []rbac.Change{issuer, {Item: &rbac.Grant{To: "ci/", Role: "client"}}}})
	if _, r := b.presentCredential(token("job", -2*time.Minute)); r.GetError().GetCode() != api.Code_UNAUTHENTICATED ||
		!strings.Contains(r.GetError().GetMessage(), "this node's clock") {
		t.Errorf("a hello with an expired token got %v, want UNAUTHENTICATED that mentions the node's clock", r)
	}
	st, r := b.presentCredential(token("job", time.Minute))
	if ms := r.GetHello().GetCredentialExpiresInMs(); ms < 50_000 || ms > 60_000 {
		t.Fatalf("a hello with a token for one minute got %v, want an expiry in 50 to 60 s", r)
	}
	id := uint64(1)
	ask := func(op *api.Request) *api.Response {
		t.Helper()
		id++
		op.Id = id
		return b.sendRequest(st, op)
	}
	show := func(credential string) *api.Response {
		t.Helper()
		return ask(&api.Request{Op: &api.Request_Authenticate{Authenticate: &api.AuthenticateRequest{Credential: credential}}})
	}
	if r := show(token("other", time.Hour)); r.GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("Authenticate with a token of another identity got %v, want PERMISSION_DENIED", r)
	}
	if r := show(token("job", -time.Hour)); r.GetError().GetCode() != api.Code_UNAUTHENTICATED {
		t.Errorf("Authenticate with an expired token got %v, want UNAUTHENTICATED", r)
	}
	if r := show(token("job", time.Hour)); r.GetAuthenticate().GetExpiresInMs() < 3_000_000 {
		t.Errorf("Authenticate with a token for one hour got %v, want an expiry in at least 3000 s", r)
	}
	who := ask(&api.Request{Op: &api.Request_WhoAmI{WhoAmI: &api.WhoAmIRequest{}}}).GetWhoAmI()
	if who.GetIdentity() != "ci/job" || who.GetExpiresInMs() < 3_000_000 {
		t.Errorf("WhoAmI got %v, want ci/job with an expiry in at least 3000 s", who)
	}
	issuer.Remove = true
	b.mustApplyOp(&machine.ChangeRights{By: "root", Changes: []rbac.Change{issuer}})
	if _, ended := st.out.Take(nil); ended.GetCode() != api.Code_UNAUTHENTICATED {
		_, ended = st.out.Take(nil)
		if ended.GetCode() != api.Code_UNAUTHENTICATED {
			t.Errorf("after its issuer was removed, the stream has the end reason %v, want UNAUTHENTICATED", ended)
		}
	}
}

// TestRevocationByIssueTimeRejectsOnlyOlderJWTs checks that revoking the older tokens of an identity or of a whole issuer closes their
// streams. Newer tokens are accepted, and the tokens of other identities are not affected.
func TestRevocationByIssueTimeRejectsOnlyOlderJWTs(t *testing.T) {
	sign, issuer := newIssuer(t)
	b := newAuthHarness(t, rbac.On, "client")
	b.changeAsAdmin(issuer, rbac.Change{Item: &rbac.Grant{To: "ci/", Role: "client"}})
	now := time.Now().Unix()
	accepted := func(credential string) (*stream, bool) {
		t.Helper()
		st, r := b.presentCredential(credential)
		if e := r.GetError(); e != nil && e.GetCode() != api.Code_UNAUTHENTICATED {
			t.Fatalf("the hello got %v, want no error or UNAUTHENTICATED", e)
		}
		return st, r.GetError() == nil
	}
	job, _ := accepted(sign("job", time.Hour, now-100))
	other, _ := accepted(sign("other", time.Hour, now-100))
	newer, _ := accepted(sign("job", time.Hour, now-10))
	ended := func() (list []bool) {
		for _, st := range []*stream{job, other, newer} {
			_, e := responsesForID(st, 0)
			list = append(list, e.GetCode() == api.Code_UNAUTHENTICATED)
		}
		return list
	}
	b.changeAsAdmin(rbac.Change{Item: &rbac.Revocation{Of: "ci/job", Before: (now - 50) * 1000}})
	if got := ended(); !slices.Equal(got, []bool{true, false, false}) {
		t.Errorf("after revoking the old tokens of ci/job, ended = %v for the streams [job other newer], want [true false false]", got)
	}
	if _, ok := accepted(sign("job", time.Hour, nil)); ok {
		t.Error("after the revocation, a JWT without an issue time is accepted, want it rejected")
	}
	b.changeAsAdmin(rbac.Change{Item: &rbac.Revocation{Of: "ci/", Before: now * 1000}})
	if got := ended(); !slices.Equal(got, []bool{true, true, true}) {
		t.Errorf("after revoking the issuer's old tokens, ended = %v for the streams [job other newer], want [true true true]", got)
	}
	_, r := b.presentCredential(sign("job", time.Hour, now-10))
	if !strings.Contains(r.GetError().GetMessage(), "revoked: get a new token") {
		t.Errorf("a hello with a revoked token got %v, want the advice to get a new token", r)
	}
	if _, ok := accepted(sign("job", time.Hour, now)); !ok {
		t.Error("a JWT that was issued after the revocation is rejected, want it accepted")
	}
	if _, ok := accepted(tokenOf("me").Reveal()); !ok {
		t.Error("the access token of an unrelated identity is rejected after the revocation, want it accepted")
	}
	b.changeAsAdmin(rbac.Change{Item: &rbac.Revocation{Of: "ci/"}, Remove: true}, rbac.Change{
		Item: &rbac.Revocation{Of: "ci/job"}, Remove: true,
	})
	if _, ok := accepted(sign("job", time.Hour, now-100)); !ok {
		t.Error("a JWT is rejected after its revocation was removed, want it accepted")
	}
}
