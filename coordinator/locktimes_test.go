package coordinator

import (
	"io"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testnet"
)

// TestLockWaitAndHoldTimesAreCountedOncePerCluster checks that only one of three nodes records lock times in its metrics.
func TestLockWaitAndHoldTimesAreCountedOncePerCluster(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		s, err := dialSDK(t, []string{c.addressOf(0)}).NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		l, err := s.Lock(t.Context(), "batch/import")
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		counted := 0
		for i, node := range c.nodes {
			// A follower may respond to the client before the leader has applied the release.
			eventually(t, node.Name()+" to apply the release", func() bool { return node.CheckReady(t.Context()) == nil })
			r, err := testnet.HTTPClient(t).Get("http://" + c.addressOf(i) + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(r.Body)
			r.Body.Close()
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"conch_lock_wait_seconds", "conch_lock_hold_seconds"} {
				if strings.Contains(string(text), name+`_count{prefix="batch/"} 1`) {
					counted++
				}
			}
		}
		if counted != 2 {
			t.Errorf("across the three nodes, %d histograms count the lock, want 2: one of the wait time and one of the hold time", counted)
		}
	})
}
