package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestHolderLosesLockOnReconnectingToRecreatedCluster deletes all data while a holder is briefly disconnected. The node bootstraps a new
// cluster at the same address, and reissues the holder's session ID and token, because its counters do not start from the clock.
// When the holder reconnects, it must stop before another client acquires the lock, and must not affect the new owner of its
// session ID.
func TestHolderLosesLockOnReconnectingToRecreatedCluster(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	ports, err := cluster.FreePorts(1)
	must(t, err)
	endpoints := []string{fmt.Sprint("127.0.0.1:", ports[0])}
	bootstrap := func() *inproc.Node {
		configs := inproc.Configs(t, 1)
		configs[0].ListenClient = endpoints[0]
		return inproc.Cluster(t, configs)[0]
	}
	node := bootstrap()
	var away atomic.Bool
	holder, err := sdk.Dial(timeoutContext(t, 10*time.Second), sdk.Config{
		Endpoints: endpoints, DialTimeout: testenv.Timeout, SilenceTimeout: testenv.Timeout,
		Dial: func(ctx context.Context, endpoint string) (net.Conn, error) {
			if away.Load() {
				return nil, errors.New("the holder is disconnected")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", endpoint)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close()
	open := func(client *sdk.Client) *sdk.Session {
		t.Helper()
		s, err := client.NewSession(timeoutContext(t, 10*time.Second), sdk.WithTTL(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	old := open(holder)
	held, err := old.Lock(timeoutContext(t, 10*time.Second), "job")
	if err != nil {
		t.Fatal(err)
	}

	put := func(client *sdk.Client) {
		t.Helper()
		cluster.MustPut(t, client, "key", nil)
	}
	put(holder)
	inPlace, watched := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		for _, err := range holder.Watch(t.Context(), sdk.One("key"), sdk.FromRevision(2), sdk.WithProgress()) {
			if err != nil {
				watched <- err
				return
			}
			select {
			case inPlace <- struct{}{}:
			default:
			}
		}
	}()
	mustReceive(t, "the watch to start", inPlace)

	// 1. The cluster is recreated, and reaches the same revision as the old cluster.
	away.Store(true)
	must(t, node.Close())
	bootstrap()
	others, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: endpoints, DialTimeout: testenv.Timeout, SilenceTimeout: testenv.Timeout})
	must(t, err)
	defer others.Close()
	for range 10 {
		put(others)
	}
	owner := open(others)
	if owner.ID() != old.ID() {
		t.Fatalf("the new cluster's first session has the ID %v, want the old session's ID %v for this test", owner.ID(), old.ID())
	}
	kept, err := owner.Lock(timeoutContext(t, 10*time.Second), "other")
	if err != nil {
		t.Fatal(err)
	}

	// 2. The holder reconnects and stops, long before its next keep-alive is due.
	if err := held.Err(); err != nil {
		t.Fatalf("the holder lost its lock with %v before it reconnected, want the lock held until then", err)
	}
	away.Store(false)
	mustReceive(t, "the holder to lose its lock", held.Done())
	if err := held.Err(); !errors.Is(err, sdk.ErrSessionNotFound) {
		t.Errorf("the lock ended with %v, want ErrSessionNotFound", err)
	}

	if err := mustReceive(t, "the watch to end", watched); !errors.Is(err, sdk.ErrCellReplaced) {
		t.Errorf("the watch ended with %v, want ErrCellReplaced", err)
	}

	// 3. A third session acquires the lock. The new owner of the session ID still holds its own lock.
	if _, err := open(others).TryLock(timeoutContext(t, 10*time.Second), "job"); err != nil {
		t.Errorf("TryLock of the old holder's lock in the new cluster = %v, want no error", err)
	}
	if err := kept.Unlock(timeoutContext(t, 10*time.Second)); err != nil || owner.Err() != nil {
		t.Errorf("in the new session with the reused ID, Unlock returned %v and Session.Err returned %v, want nil for both",
			err, owner.Err())
	}
}
