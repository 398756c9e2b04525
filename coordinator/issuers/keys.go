package issuers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/rights"
)

const (
	fetchEvery    = 10 * time.Minute // while the keys are used
	fetchUnknown  = 30 * time.Second // for keys that are not known
	fetchPatience = 5 * time.Second
)

// keySet has the public keys of an issuer.
type keySet struct {
	issuer *rights.Issuer
	failed func(issuer string, err error)
	keys   atomic.Pointer[[]jose.JSONWebKey] // nil: there are none yet
	lead   atomic.Int64                      // by how much the issuer's clock was ahead at most, in nanoseconds
	turn   chan struct{}                     // has an element while a goroutine uses the fields below

	err     error     // why there are no newer keys
	fetched time.Time // when that was tried last
}

func newKeySet(issuer *rights.Issuer, failed func(issuer string, err error)) *keySet {
	k := &keySet{issuer: issuer, failed: failed, turn: make(chan struct{}, 1)}
	if issuer.Keys != "" {
		var keys []jose.JSONWebKey
		if keys, k.err = readKeys([]byte(issuer.Keys)); k.err == nil {
			k.keys.Store(&keys)
		}
	}
	return k
}

// verify returns the content of a token if one of the keys has signed it. The keys are fetched when they
// are old, or do not have that of the token.
func (k *keySet) verify(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("still fetching the issuer's signing keys: %w", context.Cause(ctx))
	}
	payload, known := k.try(signed)
	age := time.Since(k.fetched)
	if k.issuer.Keys == "" && (age >= fetchEvery || !known && age >= fetchUnknown) {
		k.fetch(ctx)
		payload, known = k.try(signed)
	}
	switch {
	case payload != nil:
		return payload, nil
	case !known && k.err != nil:
		return nil, fmt.Errorf("this node failed to fetch the issuer's signing keys at %s, and retries after %v: see its log", stamp(k.fetched), fetchUnknown)
	}
	return nil, errSignature
}

// try verifies with the keys that are there; known is false if none has the token's key id.
func (k *keySet) try(signed *jose.JSONWebSignature) (payload []byte, known bool) {
	keys := k.keys.Load()
	if keys == nil {
		return nil, false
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

// fetch asks for new keys. The old ones stay if that fails.
func (k *keySet) fetch(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchPatience) // the next one needs them, too
	defer cancel()
	keys, err := fetchKeys(ctx, k.issuer)
	if k.fetched, k.err = time.Now(), err; err == nil {
		k.keys.Store(&keys)
	} else {
		k.failed(k.issuer.Name, err)
	}
}

func fetchKeys(ctx context.Context, issuer *rights.Issuer) ([]jose.JSONWebKey, error) {
	to, err := clientOf(issuer)
	if err != nil {
		return nil, err
	}
	from := issuer.KeysURL
	if from == "" {
		about, err := to.discover(ctx)
		if err != nil {
			return nil, err
		}
		if from = about.Keys; !strings.HasPrefix(from, "https://") {
			return nil, errors.New("the discovery document has no jwks_uri: set the URL of the keys with --keys")
		}
	}
	text, err := to.get(ctx, from)
	if err != nil {
		return nil, err
	}
	return readKeys(text)
}
