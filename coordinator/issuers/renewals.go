package issuers

import (
	"context"
	"crypto/sha256"
	"maps"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
)

const (
	// renewalReuseWindow is how long the result of a renewal is returned again for the same refresh token.
	renewalReuseWindow = time.Minute
	// maxSharedRenewals limits the number of remembered renewals. Further renewals are not shared.
	maxSharedRenewals = 1024
)

// Renewals lets the requests with the same refresh token share one renewal. An issuer that rotates refresh tokens revokes a login
// when it receives a refresh token twice, and a browser sends one twice after a reload, or from a duplicated tab. The zero value
// is ready for concurrent use.
type Renewals struct {
	mu     sync.Mutex
	recent map[renewalKey]*sharedRenewal
}

type renewalKey struct {
	issuer      string
	refreshHash [sha256.Size]byte
}

// sharedRenewal is a renewal that is running or has just ended.
type sharedRenewal struct {
	done chan struct{}

	// Set under Renewals.mu, before done is closed.
	ended  time.Time
	tokens *Tokens
	err    error
}

// Renew is like [Renew], but shares the result. The request to the issuer ends at ctx's deadline, but is not canceled with ctx,
// because a browser that has disconnected needs the rotated refresh token when it returns.
func (r *Renewals) Renew(ctx context.Context, issuer *rbac.Issuer, refresh string) (*Tokens, error) {
	key := renewalKey{issuer.Name, sha256.Sum256([]byte(refresh))}
	shared, isNew := r.findOrAdd(key)
	if !isNew {
		select {
		case <-shared.done:
			return shared.tokens, shared.err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
		defer cancel()
	}
	tokens, err := Renew(ctx, issuer, refresh)
	r.mu.Lock()
	defer r.mu.Unlock()
	shared.ended, shared.tokens, shared.err = time.Now(), tokens, err
	close(shared.done)
	if (err != nil || tokens.Refresh == refresh) && r.recent[key] == shared { // the same refresh token may be sent again
		delete(r.recent, key)
	}
	return tokens, err
}

// findOrAdd returns the recent renewal with the given key. If isNew is true, the caller must run the renewal.
func (r *Renewals) findOrAdd(key renewalKey) (shared *sharedRenewal, isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.recent, func(_ renewalKey, s *sharedRenewal) bool {
		return !s.ended.IsZero() && time.Since(s.ended) > renewalReuseWindow
	})
	shared = r.recent[key]
	if shared != nil {
		return shared, false
	}
	if r.recent == nil {
		r.recent = map[renewalKey]*sharedRenewal{}
	}
	shared = (&sharedRenewal{done: make(chan struct{})})
	if len(r.recent) < maxSharedRenewals {
		r.recent[key] = shared
	}
	return shared, true
}

// Revoke is like [RevokeRefreshToken], and also stops sharing the renewal that returned the refresh token.
func (r *Renewals) Revoke(ctx context.Context, issuer *rbac.Issuer, refresh string) error {
	r.mu.Lock()
	maps.DeleteFunc(r.recent, func(_ renewalKey, s *sharedRenewal) bool { return s.tokens != nil && s.tokens.Refresh == refresh })
	r.mu.Unlock()
	return RevokeRefreshToken(ctx, issuer, refresh)
}
