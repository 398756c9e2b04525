package e2e

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestLockOfCutOffHolderNeverPassesOnEarly checks only lower bounds of real time, which a slow machine cannot violate.
func TestLockOfCutOffHolderNeverPassesOnEarly(t *testing.T) {
	tier.Require(t, tier.CI, "waits for sessions to expire")
	t.Parallel()
	const ttl, lockDelay = 2 * time.Second, time.Second
	for name, killsLeader := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, ctx := startThreeNodes(t), timeoutContext(t, testenv.Timeout)
			proxy := faultproxy.To(t, c.Endpoints()...)
			dialProxy := func(ctx context.Context, _ string) (net.Conn, error) { // The client also dials the leader that it discovers.
				return new(net.Dialer).DialContext(ctx, "tcp", proxy.Address())
			}
			holder, err := c.Dial(ctx, sdk.Config{Dial: dialProxy, DialTimeout: testenv.Timeout})
			must(t, err)
			defer holder.Close()
			rival, err := dialCluster(t, c).NewSession(ctx, sdk.WithTTL(10*time.Minute))
			must(t, err)

			var opened time.Time
			var held *sdk.Lock
			waitFor(t, "a session lives long enough to take the lock", func() bool {
				opened = time.Now()
				session, err := holder.NewSession(ctx, sdk.WithTTL(ttl), sdk.WithSessionLockDelay(lockDelay))
				if err == nil {
					held, err = session.Lock(ctx, "job")
				}
				return err == nil
			})
			proxy.SetMode(faultproxy.Drop)
			proxy.CloseConns()
			if killsLeader {
				leader, err := c.Leader(ctx)
				must(t, err)
				must(t, leader.Kill())
			}

			next, err := rival.Lock(ctx, "job")
			must(t, err)
			granted := time.Now()
			if lifetime := granted.Sub(opened); lifetime < ttl+lockDelay {
				t.Errorf("the lock passed on %v after its session was opened, want at least %v", lifetime, ttl+lockDelay)
			}
			if stopTime := granted.Sub(held.Deadline()); stopTime < lockDelay {
				t.Errorf("the lock passed on %v after its holder's deadline, want at least %v", stopTime, lockDelay)
			}
			if next.Token() <= held.Token() {
				t.Errorf("the next holder has the token %d, want more than %d", next.Token(), held.Token())
			}
		})
	}
}
