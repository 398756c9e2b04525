package authn

import (
	"context"
	"errors"
	"math"
	"net"
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/internal/issuerprobe"
)

// Caller is the sender of the requests on a stream or of a unary call, with the credentials that it has presented. Its identity
// and permissions depend on the cell's permission table: see [Caller.Authenticate]. It implements [service.Caller].
type Caller struct {
	credential    atomic.Pointer[credential] // a stream can replace its credential; see ReplaceCredential
	conn          *Conn                      // nil if the caller has no connection
	local         *localAdminCheck           // nil for an internal caller
	authenticator *Authenticator             // the authenticator that parsed the credential; nil if the caller is valid in all cells

	cached atomic.Pointer[resolvedIdentity] // the last result of Authenticate
}

// credential is a parsed, immutable credential. It takes precedence over a client certificate.
type credential struct {
	tokenID             string            // ID of the access token; empty for other credentials
	hash                [32]byte          // hash of the access token's secret
	isProbe             bool              // see package issuerprobe
	jwt                 *issuers.Token    // verified JWT of a trusted issuer; nil for other credentials
	parseErr            error             // why the credential is malformed or could not be verified
	internalIdentity    string            // identity of the node's own work; empty for a client
	internalPermissions *rbac.Permissions // all permissions of internalIdentity
}

// noCredential is the credential of clients that have presented none.
var noCredential = &credential{}

// resolvedIdentity is an immutable result of [Caller.Authenticate], with the inputs on which the result depends.
type resolvedIdentity struct {
	service.AuthInfo
	table      *rbac.Table
	credential *credential
	validUntil int64 // cluster time at which the access token expires
}

// NewCaller returns the caller for a client with this credential text, which may be empty. It may block to fetch the signing
// keys of an issuer. conn may be nil. headers returns the headers of the client's request, and may be nil.
func (a *Authenticator) NewCaller(ctx context.Context, text string, conn *Conn, headers func() map[string][]string) *Caller {
	c := &Caller{conn: conn, local: &localAdminCheck{headers: headers, socketOnly: a.adminBySocket}, authenticator: a}
	if conn != nil && conn.port != nil {
		c.local.conn = conn.port
	}
	c.credential.Store(a.parse(ctx, text))
	return c
}

// ArrivedOn tells a new caller without a connection where its request came from, and returns the caller.
func (c *Caller) ArrivedOn(conn net.Conn) *Caller {
	c.local.conn = conn
	return c
}

// parse parses an access token, or verifies a JWT. The result records a failure in parseErr.
func (a *Authenticator) parse(ctx context.Context, text string) *credential {
	if text == "" {
		return noCredential
	}
	cred := &credential{isProbe: issuerprobe.Is(text)}
	if issuers.LooksLikeJWT(text) {
		t := a.table.Load()
		cred.jwt, cred.parseErr = a.verifier.Verify(ctx, t.Issuers(), text)
		// The issuer may have been added just now.
		if cred.parseErr != nil && (t.Mode().Enforced() || cred.isProbe) && a.loop.CatchUp(ctx) == nil && a.table.Load() != t {
			cred.jwt, cred.parseErr = a.verifier.Verify(ctx, a.table.Load().Issuers(), text)
		}
		return cred
	}
	token, err := accesstoken.Parse(text)
	cred.parseErr = err
	if err == nil {
		cred.tokenID, cred.hash = token.ID(), token.Hash()
	}
	return cred
}

// current returns the credential that the caller has presented last.
func (c *Caller) current() *credential {
	if cred := c.credential.Load(); cred != nil {
		return cred
	}
	return noCredential
}

// anonymous stands in for a nil caller.
var anonymous = &Caller{}

// ReplaceCredential implements [service.Caller].
func (c *Caller) ReplaceCredential(next service.Caller) { c.credential.Store(next.(*Caller).current()) }

// Authenticate implements [service.Caller].
func (c *Caller) Authenticate(t *rbac.Table, now int64) *service.AuthInfo {
	if c == nil {
		c = anonymous
	}
	cred := c.current()
	if s := c.cached.Load(); s != nil && s.table == t && s.credential == cred && now < s.validUntil &&
		!c.conn.certExpired() && !cred.jwt.Expired() {
		return &s.AuthInfo
	}
	s := &resolvedIdentity{table: t, credential: cred, validUntil: math.MaxInt64}
	s.Identity, s.Credential, s.Rejection = c.identify(cred, t, now)
	s.Permissions = cred.internalPermissions
	if s.Permissions == nil {
		s.Permissions = t.EffectivePermissions(s.Identity)
	}
	s.HasCredential = cred != noCredential
	s.Certified = s.Rejection == nil && !s.HasCredential && s.Identity != rbac.Anonymous && !c.ControlsNode()
	if cred.jwt != nil {
		s.Expires = cred.jwt.Expires.UnixMilli()
	}
	if s.Certified {
		s.Expires, s.Renewal = c.conn.expires.UnixMilli(), c.conn.renewal.UnixMilli()
	}
	if token := t.Credential(s.Credential); token != nil && token.Expires != 0 {
		s.validUntil = token.Expires
		if token.Login {
			s.Login = token
		}
	}
	c.cached.Store(s)
	return &s.AuthInfo
}

// Host implements [service.Caller].
func (c *Caller) Host() string {
	conn := c.Conn()
	if conn == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(conn.RemoteAddr().String())
	if err != nil || len(host) > machine.MaxAddress {
		return ""
	}
	return host
}

// identify returns the identity that a credential proves, or else the identity in the client certificate. A client without a
// credential is the administrator if it uses the Unix socket, or has proved the cluster secret. After an error the identity is anonymous.
func (c *Caller) identify(cred *credential, t *rbac.Table, now int64) (identity, tokenID string, e *api.Error) {
	if cred.internalIdentity != "" {
		return cred.internalIdentity, "", nil
	}
	if cred.parseErr != nil {
		return rbac.Anonymous, "", unverifiedCredentialError(cred.parseErr)
	}
	if cred.tokenID != "" {
		if identity, ok := t.Identify(cred.tokenID, cred.hash, now); ok {
			return identity, cred.tokenID, nil
		}
		return rbac.Anonymous, "",
			apierror.Unauthenticated("access token %s is invalid, expired or revoked: get a new token, or log in again", cred.tokenID)
	}
	if cred == noCredential && c.ViaSocket() && !t.Blocked(rbac.Administrator) {
		return rbac.Administrator, "", nil
	}
	var err error
	switch proof := c.secretProof(); {
	case cred.jwt != nil:
		identity = cred.jwt.Identity
		err = cred.jwt.CheckStillValid(t.Issuers())
		if err == nil {
			err = cred.jwt.Revoked(t.RevokedBefore(identity))
		}
	case proof == clientport.ProofValid:
		identity = rbac.Administrator
	case proof == clientport.ProofInvalid:
		err = errNotCurrentSecret
	default:
		identity, err = c.conn.certIdentity()
		if err == nil {
			identity = t.OfCertificate(identity)
		}
	}
	switch {
	case err != nil:
		return rbac.Anonymous, "", apierror.Unauthenticated("%v", err)
	case identity == "":
		return rbac.Anonymous, "", nil
	case t.Blocked(identity):
		return rbac.Anonymous, "", apierror.Unauthenticated("%s is blocked", identity)
	}
	return identity, "", nil
}

// unverifiedCredentialError returns the rejection of a credential that is malformed or could not be verified.
func unverifiedCredentialError(err error) *api.Error {
	e := apierror.Unauthenticated("%v", err)
	switch {
	case errors.Is(err, issuerprobe.ErrFetchFailed):
		e.Cause = api.Cause_ISSUER_KEYS_UNAVAILABLE
	case errors.Is(err, issuerprobe.ErrNotCredential):
		e.Cause = api.Cause_ISSUER_PROBE
	}
	return e
}

// NewInternalCaller returns a caller for work of the node itself, with a fixed identity and fixed permissions. It is valid in all cells.
func NewInternalCaller(identity string, permissions *rbac.Permissions) *Caller {
	c := &Caller{}
	c.credential.Store(&credential{internalIdentity: identity, internalPermissions: permissions})
	return c
}

// ValidFor reports whether the caller may be used with a. A JWT is verified with the issuers of one cell, so a client's
// credential must be parsed again for each cell.
func (c *Caller) ValidFor(a *Authenticator) bool {
	return c.authenticator == nil || c.authenticator == a
}

// HasCredential reports whether the client has presented a token or a JWT, valid or not.
func (c *Caller) HasCredential() bool { return c.current() != noCredential }

// HasJWT reports whether the client has presented a JWT with a valid signature.
func (c *Caller) HasJWT() bool { return c.current().jwt != nil }

// Conn returns the caller's connection, or nil if the connection is unknown.
func (c *Caller) Conn() *clientport.Conn {
	if c == nil || c.conn == nil {
		return nil
	}
	return c.conn.port
}
