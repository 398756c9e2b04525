// Package cachedlock gives the tests of frontends a lock that a Go client caches.
package cachedlock

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// Hold connects a client to a node, and returns a lock that the client caches. After Unlock, the client keeps the idle
// lock for a minute.
func Hold(t testing.TB, address, name string) *sdk.Lock {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	client, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: []string{address}, Dial: testnet.Dialer(t)})
	must(err)
	t.Cleanup(func() { _ = client.Close() })
	session, err := client.NewSession(t.Context(), sdk.WithTTL(time.Hour))
	must(err)
	first, err := session.Lock(t.Context(), name) // Only the session that last released a lock may cache the lock.
	must(err)
	must(first.Unlock(t.Context()))
	lock, err := session.Lock(t.Context(), name, sdk.KeepFor(time.Minute))
	must(err)
	info, err := client.ShowLock(t.Context(), name)
	must(err)
	if !info.Holders[0].Kept {
		t.Fatalf("lock %q is not cached", name)
	}
	return lock
}
