package issuers

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/coordinator/rbac"
)

const (
	refreshInterval    = 10 * time.Minute // how often keys are fetched while they are in use
	minRefetchInterval = 30 * time.Second // the minimum time between fetches caused by unknown key IDs
	fetchTimeout       = 5 * time.Second
	// staleKeysWait is how long a token waits for new keys if it matches keys that have not been refreshed for a long time.
	staleKeysWait = 500 * time.Millisecond
)

// keySet caches the public keys of one issuer.
type keySet struct {
	issuer            *rbac.Issuer
	onFetchError      func(issuer string, err error)
	source            func(context.Context) ([]byte, error) // if not nil, replaces OIDC discovery
	store             KeyStore                              // nil if keys are not saved
	saved             func() savedKeys                      // reads the store once
	keys              atomic.Pointer[[]jose.JSONWebKey]     // nil until keys have been loaded
	maxClockSkewNanos atomic.Int64                          // the most by which the issuer's clock has been seen ahead of this node's clock

	mu          sync.Mutex
	fetching    chan struct{} // closed when the running fetch ends; nil while no fetch is running
	lastErr     error         // the error of the last attempt to load keys
	lastFetchAt time.Time     // when the last fetch ended
	prefetched  bool          // no token asked for the last fetch, so it does not count against minRefetchInterval
}

func newKeySet(issuer *rbac.Issuer, onFetchError func(issuer string, err error), store KeyStore) *keySet {
	k := &keySet{issuer: issuer, onFetchError: onFetchError, store: store}
	k.saved = sync.OnceValue(func() savedKeys { return loadSavedKeys(store, issuer) })
	if issuer.Keys != "" {
		var keys []jose.JSONWebKey
		keys, k.lastErr = parseKeySet([]byte(issuer.Keys))
		if k.lastErr == nil {
			k.keys.Store(&keys)
		}
	}
	return k
}

// verifySignature returns the token's payload if one of the issuer's keys signed the token. It waits for a fetch only if the
// cached keys lack the token's key ID. Otherwise old keys are refreshed in the background, so that an unreachable issuer does not
// delay clients.
func (k *keySet) verifySignature(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	k.mu.Lock()
	age, reachable := time.Since(k.lastFetchAt), k.lastErr == nil
	k.mu.Unlock()
	payload, known := k.verifyWithCachedKeys(signed)
	switch fetched := k.refreshIfDue(known); {
	case payload != nil && (fetched == nil || !reachable || age < 2*refreshInterval):
		return payload, nil
	case fetched == nil:
	case payload != nil: // the keys were unused for a long time, and the issuer may have withdrawn this key meanwhile
		select {
		case <-fetched:
		case <-time.After(staleKeysWait):
		}
	default:
		select {
		case <-fetched:
		case <-ctx.Done():
			return nil, fmt.Errorf("still fetching the issuer's signing keys: %w", context.Cause(ctx))
		}
	}
	payload, known = k.verifyWithCachedKeys(signed)
	if payload != nil {
		return payload, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !known && k.lastErr != nil {
		return nil, fetchFailure(k.lastFetchAt, k.lastErr)
	}
	if !known && k.issuer.Keys != "" {
		return nil, fmt.Errorf("%w: none of the pinned keys matches, so the issuer may have rotated its keys: "+
			"an administrator must add the issuer again, with its new keys or without --keys", errSignature)
	}
	return nil, errSignature
}

// verifyWithCachedKeys verifies the signature without fetching keys. The payload is nil if verification fails, and known is
// false if no cached key has the token's key ID.
func (k *keySet) verifyWithCachedKeys(signed *jose.JSONWebSignature) (payload []byte, known bool) {
	keys := k.keys.Load()
	if keys == nil {
		keys = new(k.saved().unexpired())
	}
	id := signed.Signatures[0].Header.KeyID
	for _, key := range *keys {
		if id != "" && key.KeyID != "" && key.KeyID != id {
			continue
		}
		known = true
		if payload, err := signed.Verify(&key); err == nil {
			return payload, true
		}
	}
	return nil, known && id != ""
}

// refreshIfDue starts a fetch if the keys are old, or lack a token's key ID. It returns a channel that is closed when the running
// fetch ends, or nil if no fetch is running.
func (k *keySet) refreshIfDue(keyIsKnown bool) <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	age := time.Since(k.lastFetchAt)
	if k.fetching == nil && k.issuer.Keys == "" &&
		(age >= refreshInterval || (!keyIsKnown && (age >= minRefetchInterval || k.prefetched))) {
		k.fetching, k.prefetched = make(chan struct{}), false
		go k.refresh(context.Background()) // ends within fetchTimeout
	}
	return k.fetching
}

// prefetch fetches the keys if they are old or missing, and no fetch is running.
func (k *keySet) prefetch(ctx context.Context) {
	k.mu.Lock()
	age := time.Since(k.lastFetchAt)
	due := k.fetching == nil && k.issuer.Keys == "" && (age >= refreshInterval || (k.keys.Load() == nil && age >= minRefetchInterval))
	if due {
		k.fetching, k.prefetched = make(chan struct{}), true
	}
	k.mu.Unlock()
	if due {
		k.refresh(ctx)
	}
}

// refresh fetches the issuer's keys. If the fetch fails, the old keys stay in use.
func (k *keySet) refresh(ctx context.Context) {
	fetchCtx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	var keys []jose.JSONWebKey
	text, err := k.fetch(fetchCtx)
	if err == nil {
		keys, err = parseKeySet(text)
	}
	switch {
	case err == nil:
		k.keys.Store(&keys)
		if k.store != nil {
			k.store.Save(k.issuer, text)
		}
	case ctx.Err() == nil:
		k.onFetchError(k.issuer.Name, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastFetchAt, k.lastErr = time.Now(), err
	close(k.fetching)
	k.fetching = nil
}
