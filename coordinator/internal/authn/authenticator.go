package authn

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/eventloop"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// Authenticator authenticates the clients of one cell. It has a copy of the newest permission table and the cluster time, for the
// goroutines that read requests. Any goroutine may use it, unless a method says otherwise.
type Authenticator struct {
	loop *eventloop.Loop
	// adminBySocket allows only clients of the Unix socket to count as local administrators.
	adminBySocket bool
	gate          Gate

	table atomic.Pointer[rbac.Table]
	now   atomic.Int64 // cluster time, in microseconds

	verifier  *issuers.Verifier
	savedKeys *savedKeys // nil if the issuers' keys are not saved
	denials   *denialCounter
	usage     usageRecorder

	nextPrefetch time.Time // when PrefetchIssuerKeys next checks the keys; only for use on the loop
}

// New returns the authenticator for the cell that runs on loop. If adminBySocket is set, a client can prove that it is a local
// administrator only through the Unix socket in the data directory.
func New(loop *eventloop.Loop, adminBySocket bool) *Authenticator {
	return &Authenticator{
		loop: loop, adminBySocket: adminBySocket,
		denials: newDenialCounter(loop.Log), usage: usageRecorder{loop: loop, pending: map[string]string{}},
		verifier: issuers.New(func(issuer string, err error) {
			loop.Log.Warn().Str("issuer", issuer).Err(err).Msg("failed to fetch the issuer's signing keys")
		}),
	}
}

// UseKeySources sets the node's own sources of signing keys, before the first client connects. See [issuers.Verifier.UseKeySources].
func (a *Authenticator) UseKeySources(sources map[string]func(context.Context) ([]byte, error)) {
	a.verifier.UseKeySources(sources)
}

// SetTable publishes a new permission table. It runs on the loop.
func (a *Authenticator) SetTable(t *rbac.Table) {
	old := a.table.Swap(t)
	a.verifier.ForgetUntrusted(t.Issuers())
	if a.savedKeys != nil {
		a.savedKeys.forgetRemoved(old, t)
	}
	if t.Mode() != old.Mode() {
		a.denials.reset(t.Mode().Enabled())
		a.loop.Log.Info().Stringer("mode", t.Mode()).Msg("authentication mode changed")
	}
}

// Table returns the newest permission table that this node has applied.
func (a *Authenticator) Table() *rbac.Table { return a.table.Load() }

// SetNow publishes the cluster time in microseconds. It runs on the loop.
func (a *Authenticator) SetNow(now int64) { a.now.Store(now) }

// Now returns the cluster time of the last applied entry, in microseconds.
func (a *Authenticator) Now() int64 { return a.now.Load() }

// Denials returns the counter of requests that lacked a permission.
func (a *Authenticator) Denials() service.Denials { return a.denials }

// RecordTokenUse writes the recent uses of access tokens to the replicated state, if that is due. It runs on the loop.
func (a *Authenticator) RecordTokenUse() { a.usage.flush() }

// prefetchCheckInterval is how often a node checks whether the signing keys of an issuer are due to be fetched.
const prefetchCheckInterval = time.Second

// PrefetchIssuerKeys fetches the signing keys of single sign-on providers in the background, if that is due. It runs on the loop.
func (a *Authenticator) PrefetchIssuerKeys() {
	if time.Now().Before(a.nextPrefetch) {
		return
	}
	a.nextPrefetch = time.Now().Add(prefetchCheckInterval)
	if trusted := a.Table().Issuers(); slices.ContainsFunc(trusted, func(i *rbac.Issuer) bool { return i.Login }) {
		a.loop.Go(func(ctx context.Context) { a.verifier.Prefetch(ctx, trusted) })
	}
}

// Principal returns the current principal of a caller.
func (a *Authenticator) Principal(c service.Caller) service.Principal {
	return service.PrincipalOf(c, a.Table(), a.Now())
}

// Resolve returns the identity and the permissions that a caller's credential proves, even while authentication is disabled.
func (a *Authenticator) Resolve(c *Caller) *service.AuthInfo {
	return c.Authenticate(a.Table(), a.Now())
}

// Authenticate checks the credential of a new stream or a unary call. Before it rejects a credential, it waits until this node has
// caught up with the leader. It must not be called from the loop.
func (a *Authenticator) Authenticate(ctx context.Context, c *Caller) *api.Error {
	if c.current().isProbe { // rejected in every mode, so that dry-run mode counts no denial
		return cmp.Or(a.CheckGate(c), a.Resolve(c).Rejection)
	}
	p := a.Principal(c)
	if p.Authorize() == service.Deny || a.CheckGate(c) != nil {
		if e := a.loop.CatchUp(ctx); e != nil {
			return e
		}
		if e := a.CheckGate(c); e != nil {
			return e
		}
		p = a.Principal(c)
	}
	if c.current().tokenID != "" { // also while authentication is disabled, to show which clients are ready for it
		a.usage.recordUse(c, a.Resolve(c))
	}
	if p.Authorize() == service.Deny {
		return p.Rejection
	}
	return nil
}

// Check returns the error for a caller that lacks a permission, and counts the denial. Before it rejects a caller, it tries to
// catch up with the leader. It must not be called from the loop.
func (a *Authenticator) Check(ctx context.Context, c *Caller, needs ...rbac.Need) *api.Error {
	if !a.Allows(c, needs...) {
		_ = a.loop.CatchUp(ctx) // without a leader, the local table decides
	}
	return a.loop.Service.Check(c, a.Table(), a.Now(), needs...)
}

// CheckConfirmed is like Check, but returns a retryable error instead of a denial that no leader has confirmed. The caller's
// credential or grant may be newer than this node's table.
func (a *Authenticator) CheckConfirmed(ctx context.Context, c *Caller, needs ...rbac.Need) *api.Error {
	if !a.Allows(c, needs...) {
		if e := a.loop.CatchUp(ctx); e != nil {
			return e
		}
	}
	return a.loop.Service.Check(c, a.Table(), a.Now(), needs...)
}

// CheckLocal is like Check, but neither waits for the leader nor counts a denial.
func (a *Authenticator) CheckLocal(c *Caller, needs ...rbac.Need) *api.Error {
	return a.loop.Service.Forbids(c, a.Table(), a.Now(), needs...)
}

// Allows reports whether CheckLocal accepts a caller.
func (a *Authenticator) Allows(c *Caller, needs ...rbac.Need) bool {
	return a.CheckLocal(c, needs...) == nil
}

// ProvesPermissions reports whether a caller has a valid credential with the permissions, whether or not the cell enforces them.
func (a *Authenticator) ProvesPermissions(c *Caller, needs []rbac.Need) bool {
	s := a.Resolve(c)
	return s.Rejection == nil && s.Identity != rbac.Anonymous && s.Permissions.Missing(needs) == nil
}
