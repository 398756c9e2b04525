// Package issuers verifies JWTs from external issuers, such as Kubernetes service account tokens, and implements the OIDC
// requests for single sign-on.
//
// A cell stores the list of issuers that it trusts. An issuer's public keys are either stored with the issuer or fetched from
// it. Fetched keys are refreshed every ten minutes while they are in use, and at most every 30 seconds when a token has an
// unknown key ID. If the issuer is unreachable, the old keys stay in use. A [KeyStore] keeps them across restarts.
package issuers

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/issuerprobe"
)

const (
	// MaxSize is the maximum size of a token in bytes.
	MaxSize = 16 << 10
	// Leeway is the allowed clock skew between the node and the issuer.
	Leeway = time.Minute

	// A verified token is cached for cacheTTL. The cache holds at most maxCachedTokens.
	cacheTTL        = 5 * time.Minute
	maxCachedTokens = 4096
)

// algorithms lists the accepted signature algorithms, which are all asymmetric.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// Token is a verified JWT.
type Token struct {
	Identity string
	Issued   time.Time // the iat claim; zero if the token has none
	Expires  time.Time
	Issuer   *rbac.Issuer // the issuer's configuration when the token was verified

	issuerClockSkew *atomic.Int64 // points to the issuer's keySet.maxClockSkewNanos; nil means no skew
	verifiedAt      time.Time
}

// CheckStillValid returns an error if the token has expired, or if its issuer has been removed from trusted or changed since the token was
// verified.
func (t *Token) CheckStillValid(trusted []*rbac.Issuer) error {
	if now := time.Now(); now.After(t.Expires.Add(Leeway)) {
		return expiredError(t.Expires, now)
	}
	for _, i := range trusted {
		if *i == *t.Issuer {
			return nil
		}
	}
	return errUntrusted
}

// Revoked returns an error if the token was issued before the given time, in Unix milliseconds; 0 means that nothing is revoked.
// A token without an issue time counts as revoked, and so does a token issued in the future. If the issuer's tokens have shown
// that its clock is ahead of this node's clock, the issue time is corrected by that skew.
func (t *Token) Revoked(before int64) error {
	issued := t.Issued
	if t.issuerClockSkew != nil {
		issued = issued.Add(-time.Duration(t.issuerClockSkew.Load()))
	}
	switch {
	case before == 0:
		return nil
	case t.Issued.IsZero():
		return errors.New(
			"the token has no iat claim (issue time), which is required because an administrator has revoked tokens by their issue time")
	case t.Issued.Sub(t.verifiedAt) > Leeway:
		return fmt.Errorf(
			"cannot check whether the token was revoked, because its issue time %s is in the future: correct the issuer's clock",
			formatTime(t.Issued))
	case issued.UnixMilli() >= before:
		return nil
	}
	return fmt.Errorf("the token was issued at %s, but tokens issued before %s are revoked: get a new token",
		formatTime(t.Issued), formatTime(time.UnixMilli(before)))
}

// LooksLikeJWT reports whether text looks like a JWT. It does not verify the text.
func LooksLikeJWT(text string) bool {
	return strings.HasPrefix(text, "ey") && strings.Count(text, ".") == 2
}

// Expired reports whether the token has expired. It returns false for a nil token.
func (t *Token) Expired() bool { return t != nil && time.Since(t.Expires) > Leeway }

// Verifier verifies JWTs, and caches verified tokens and the issuers' keys. It is safe for concurrent use.
type Verifier struct {
	onFetchError func(issuer string, err error)
	store        KeyStore                                         // nil if keys are not saved
	sources      map[string]func(context.Context) ([]byte, error) // by issuer URL

	mu      sync.Mutex
	cache   map[[sha256.Size]byte]*Token
	keySets map[rbac.Issuer]*keySet
}

// New returns a Verifier with empty caches. The Verifier calls onFetchError when it cannot fetch an issuer's keys. That error
// may contain details that only operators should see.
func New(onFetchError func(issuer string, err error)) *Verifier {
	return &Verifier{onFetchError: onFetchError, cache: map[[sha256.Size]byte]*Token{}, keySets: map[rbac.Issuer]*keySet{}}
}

var (
	errMalformed = errors.New("malformed token: it must be a JWT of at most 16 KiB, signed with RS256, PS256, ES256, their 384-bit or 512-bit variants, or EdDSA")
	errUntrusted = errors.New("the token's issuer is not trusted: an administrator can add it with conch auth issuer add")
	errSignature = errors.New("the token's signature is invalid")
)

func expiredError(at, now time.Time) error {
	return fmt.Errorf("the token expired at %s (this node's clock: %s): get a new token, or correct the clocks",
		formatTime(at), formatTime(now))
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Verify checks a JWT's signature and claims against the trusted issuers. Errors reveal nothing about an issuer's settings
// unless the signature is valid, and never quote the raw token.
func (v *Verifier) Verify(ctx context.Context, trusted []*rbac.Issuer, text string) (*Token, error) {
	hash := sha256.Sum256([]byte(text))
	v.mu.Lock()
	t := v.cache[hash]
	v.mu.Unlock()
	if t != nil && time.Since(t.verifiedAt) < cacheTTL && t.CheckStillValid(trusted) == nil {
		return t, nil
	}
	t, err := v.verify(ctx, trusted, text)
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.cache, hash)
	if err != nil {
		return nil, err
	}
	for old := range v.cache {
		if len(v.cache) < maxCachedTokens {
			break
		}
		delete(v.cache, old) // evict an arbitrary entry
	}
	v.cache[hash] = t
	return t, nil
}

// Prefetch fetches the missing or old keys of the trusted issuers that are used for single sign-on. A node that calls it regularly
// can take over the clients of a failed node while the issuer is unreachable.
func (v *Verifier) Prefetch(ctx context.Context, trusted []*rbac.Issuer) {
	var wg sync.WaitGroup
	for _, issuer := range trusted {
		if !issuer.Login {
			continue
		}
		for _, k := range v.keySetsForURL(trusted, issuer.URL) {
			wg.Go(func() { k.prefetch(ctx) })
		}
	}
	wg.Wait()
}

func (v *Verifier) verify(ctx context.Context, trusted []*rbac.Issuer, text string) (*Token, error) {
	if len(text) > MaxSize {
		return nil, errMalformed
	}
	if issuerprobe.Is(text) {
		return nil, v.rejectProbe(ctx, trusted, text)
	}
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil {
		return nil, errMalformed
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	if err := json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claims); err != nil {
		return nil, errMalformed
	}
	sets := v.keySetsForURL(trusted, claims.Issuer)
	if len(sets) == 0 {
		return nil, errUntrusted
	}
	return verifyWithKeySets(ctx, sets, signed, text)
}

// verifyWithKeySets verifies a token against the key sets of all issuers that share its issuer URL. Several issuers can share a
// URL, because Kubernetes clusters with the same setup all use the same URL.
func verifyWithKeySets(ctx context.Context, sets []*keySet, signed *jose.JSONWebSignature, text string) (*Token, error) {
	if len(sets) > 1 { // prefer issuers whose cached keys match, because the other issuers may be unreachable
		lacksKey := func(k *keySet) bool {
			payload, _ := k.verifyWithCachedKeys(signed)
			return payload == nil
		}
		if matching := slices.DeleteFunc(slices.Clone(sets), lacksKey); len(matching) > 0 {
			sets = matching
		}
	}
	results := make([]verifyResult, len(sets))
	var wg sync.WaitGroup
	for i, k := range sets {
		wg.Go(func() { results[i] = k.verifyToken(ctx, signed, text) }) // may have to fetch the issuer's keys
	}
	wg.Wait()
	best := results[0]
	for _, x := range results[1:] {
		if x.token != nil && best.token != nil {
			return nil, fmt.Errorf("the token matches two issuers, %q and %q: an administrator must remove one, or change its audience",
				best.token.Issuer.Name, x.token.Issuer.Name)
		}
		if x.token != nil || (best.token == nil && x.signatureValid && !best.signatureValid) {
			best = x
		}
	}
	return best.token, best.err
}

// verifyResult is the result of verifying a token with one issuer's keys.
type verifyResult struct {
	signatureValid bool // whether this issuer signed the token
	token          *Token
	err            error
}

func (k *keySet) verifyToken(ctx context.Context, signed *jose.JSONWebSignature, text string) verifyResult {
	payload, err := k.verifySignature(ctx, signed)
	if err != nil {
		return verifyResult{err: err}
	}
	token, err := validateClaims(ctx, k.issuer, text, payload)
	if err == nil {
		token.issuerClockSkew = &k.maxClockSkewNanos
		for ahead := int64(token.Issued.Sub(token.verifiedAt)); ; {
			if was := k.maxClockSkewNanos.Load(); ahead <= was || k.maxClockSkewNanos.CompareAndSwap(was, ahead) {
				break
			}
		}
	}
	return verifyResult{signatureValid: true, token: token, err: err}
}

// ForgetUntrusted drops the cached keys and tokens of all issuers except the trusted ones. If such an issuer is added again, its tokens
// are verified with newly fetched keys.
func (v *Verifier) ForgetUntrusted(trusted []*rbac.Issuer) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for old := range v.keySets {
		if !slices.ContainsFunc(trusted, func(i *rbac.Issuer) bool { return *i == old }) {
			delete(v.keySets, old)
			maps.DeleteFunc(v.cache, func(_ [sha256.Size]byte, t *Token) bool { return *t.Issuer == old })
		}
	}
}

// keySetsForURL returns the key sets of the trusted issuers with the given URL. It also drops the key sets of issuers that are
// no longer trusted.
func (v *Verifier) keySetsForURL(trusted []*rbac.Issuer, url string) (sets []*keySet) {
	v.ForgetUntrusted(trusted)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, issuer := range trusted {
		if issuer.URL != url {
			continue
		}
		if v.keySets[*issuer] == nil {
			v.keySets[*issuer] = newKeySet(issuer, v.onFetchError, v.store)
			v.keySets[*issuer].source = v.sources[url]
		}
		sets = append(sets, v.keySets[*issuer])
	}
	return sets
}

// verifiedPayload is the payload of a token whose signature has already been verified.
type verifiedPayload []byte

// VerifySignature implements [oidc.KeySet].
func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

// validateClaims checks the claims of a token whose signature is valid, and derives the identity from them.
func validateClaims(ctx context.Context, issuer *rbac.Issuer, text string, payload []byte) (*Token, error) {
	now := time.Now()
	var claims map[string]any
	if err := json.Unmarshal(payload, &claims); err != nil {
		return nil, errMalformed
	}
	// Check nbf before the oidc package does, because oidc allows five minutes of skew and its error cannot be told apart from
	// others.
	if notBefore, ok := claims["nbf"].(float64); ok && time.Unix(int64(notBefore), 0).After(now.Add(Leeway)) {
		return nil, fmt.Errorf("the token is not valid before %s (this node's clock: %s): correct the clocks",
			formatTime(time.Unix(int64(notBefore), 0)), formatTime(now))
	}
	config := &oidc.Config{ClientID: issuer.Audience, Now: func() time.Time { return now.Add(-Leeway) }}
	for _, a := range algorithms {
		config.SupportedSigningAlgs = append(config.SupportedSigningAlgs, string(a))
	}
	token, err := oidc.NewVerifier(issuer.URL, verifiedPayload(payload), config).Verify(ctx, text)
	var expiredErr *oidc.TokenExpiredError
	switch {
	case errors.As(err, &expiredErr) && expiredErr.Expiry.Unix() <= 0:
		return nil, errors.New("the token never expires: it must have an exp claim")
	case errors.As(err, &expiredErr):
		return nil, expiredError(expiredErr.Expiry, now)
	case err != nil:
		return nil, fmt.Errorf("wrong token audience: it must be %q", issuer.Audience)
	}
	if err := checkAuthorizedParty(issuer, claims); err != nil {
		return nil, err
	}
	name, err := identityFromClaims(claims, issuer.Claim)
	if err != nil {
		return nil, err
	}
	identity := issuer.Name + "/" + name
	if err := rbac.CheckIdentity(identity); err != nil {
		return nil, fmt.Errorf("invalid identity in the token: %w", err)
	}
	return &Token{Identity: identity, Issued: token.IssuedAt, Expires: token.Expiry, Issuer: issuer, verifiedAt: now}, nil
}

// identityFromClaims returns the identity name in the given claim. If claim is empty, it returns "namespace/name" of the
// Kubernetes service account in the subject.
func identityFromClaims(claims map[string]any, claim string) (string, error) {
	if claim != "" {
		name, _ := claims[claim].(string)
		if name == "" {
			return "", fmt.Errorf("the token's identity claim %q is missing or not a string", claim)
		}
		if claim == "email" && !isEmailVerified(claims["email_verified"]) {
			return "", errors.New("the token's email address is not verified (email_verified), so it cannot be used as an identity")
		}
		return name, nil
	}
	subject, _ := claims["sub"].(string)
	namespace, name, ok := strings.Cut(strings.TrimPrefix(subject, "system:serviceaccount:"), ":")
	if !ok || !strings.HasPrefix(subject, "system:serviceaccount:") || namespace == "" || name == "" ||
		strings.ContainsAny(namespace+name, ":/") {
		return "", fmt.Errorf("the token's subject %.100q is not a Kubernetes service account: add its issuer with --claim sub", subject)
	}
	return namespace + "/" + name, nil
}

// isEmailVerified interprets the email_verified claim. Some issuers send the claim as a string. Many issuers never send it, so a
// missing claim counts as verified.
func isEmailVerified(claim any) bool {
	text, _ := claim.(string)
	return claim == nil || claim == true || strings.EqualFold(text, "true")
}
