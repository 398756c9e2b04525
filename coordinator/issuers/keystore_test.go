package issuers

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// memoryStore is a KeyStore for one issuer.
type memoryStore struct {
	mu      sync.Mutex
	keySet  []byte
	fetched time.Time
}

func (s *memoryStore) Save(_ *rbac.Issuer, keySet []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keySet, s.fetched = keySet, time.Now()
}

func (s *memoryStore) Load(*rbac.Issuer) ([]byte, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keySet, s.fetched
}

func TestSavedKeysVerifyTokensForOneDayWhileIssuerIsDown(t *testing.T) {
	m, store := newMockIssuer(t), &memoryStore{}
	trusted, token := []*rbac.Issuer{m.recordWithoutKeys()}, m.token(nil)
	trusted[0].Login = true
	restartAndVerify := func() error {
		v := New(func(string, error) {})
		v.UseKeyStore(store)
		v.Prefetch(t.Context(), trusted)
		_, err := v.Verify(t.Context(), trusted, token)
		return err
	}
	if err := restartAndVerify(); err != nil {
		t.Fatal(err)
	}

	m.down = true
	for age, accepted := range map[time.Duration]bool{0: true, 23 * time.Hour: true, 25 * time.Hour: false, -time.Hour: false} {
		store.fetched = time.Now().Add(-age)
		err := restartAndVerify()
		if (err == nil) != accepted {
			t.Errorf("Verify with keys that were fetched %v ago returned the error %v, want %s",
				age, err, map[bool]string{true: "no error", false: "an error"}[accepted])
		}
		if !accepted && !strings.Contains(fmt.Sprint(err), "failed to fetch") {
			t.Errorf("Verify with keys that were fetched %v ago = %v, want an error with \"failed to fetch\"", age, err)
		}
	}

	m.down, store.fetched = false, time.Now()
	m.rotate("second")
	if err := restartAndVerify(); !errors.Is(err, errSignature) {
		t.Errorf("Verify with a key that the issuer has withdrawn = %v, want errSignature", err)
	}
}
