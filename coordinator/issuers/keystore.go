package issuers

import (
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// savedKeysLifetime is how long after their fetch the keys from a KeyStore are accepted.
const savedKeysLifetime = 24 * time.Hour

// KeyStore keeps the keys that were last fetched from each issuer across restarts. It must be safe for concurrent use.
type KeyStore interface {
	// Save stores a JSON Web Key Set that has just been fetched.
	Save(issuer *rbac.Issuer, keySet []byte)
	// Load returns the stored key set and when it was saved, or nil.
	Load(issuer *rbac.Issuer) (keySet []byte, fetched time.Time)
}

// UseKeyStore makes the Verifier save the keys that it fetches. Until the Verifier has fetched an issuer's keys itself, it accepts the
// saved keys for 24 hours after their fetch. UseKeyStore must be called before any other method.
func (v *Verifier) UseKeyStore(store KeyStore) { v.store = store }

// savedKeys are an issuer's keys from a KeyStore.
type savedKeys struct {
	keys    []jose.JSONWebKey
	fetched time.Time
}

func loadSavedKeys(store KeyStore, issuer *rbac.Issuer) savedKeys {
	if store == nil || issuer.Keys != "" {
		return savedKeys{}
	}
	text, fetched := store.Load(issuer)
	keys, _ := parseKeySet(text) // without usable keys, tokens wait for a fetch
	return savedKeys{keys: keys, fetched: fetched}
}

// unexpired returns the keys, or nil if they have expired. A fetch time in the future came from a wrong clock, and must not extend the
// lifetime.
func (s savedKeys) unexpired() []jose.JSONWebKey {
	if age := time.Since(s.fetched); age < -Leeway || age > savedKeysLifetime {
		return nil
	}
	return s.keys
}
