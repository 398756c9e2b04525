package sdk

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestClientStaysOnHealthyHighLatencyFollower checks that a healthy node is not suspected because its reads take two long round trips.
func TestClientStaysOnHealthyHighLatencyFollower(t *testing.T) {
	for _, latency := range []time.Duration{600 * time.Millisecond, 900 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				f.withLock(func() { f.putKeys("value", "key") })
				f.setHook("n1:1", func(r *api.Request) fault {
					if r.GetCancelWatch() != nil { // A node responds to a ping without its leader.
						return fault{}
					}
					return fault{delay: latency}
				})
				for range 10 {
					if _, err := c.Get(t.Context(), "key"); err != nil {
						t.Fatal(err)
					}
				}
				mustLock(t, mustOpenSession(t, c, WithTTL(time.Hour)), "job") // Its holder probes the node.
				time.Sleep(time.Minute)
				f.withLock(func() {
					if got := f.nodes["n2:1"].accepted + f.nodes["n3:1"].accepted; got != 0 {
						t.Errorf("the client opened %d connections to other nodes, want 0 because its slow node is healthy", got)
					}
				})
			})
		})
	}
}

// TestReadFailsOverFromPartitionedNodeDespiteHighLatency checks that the scaled stall timeout has a limit.
func TestReadFailsOverFromPartitionedNodeDespiteHighLatency(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() { f.putKeys("value", "key") })
		synctest.Wait() // The client has adopted its connection.
		c.mu.Lock()
		c.conns.current.recordLatencyLocked(time.Minute)
		c.mu.Unlock()
		f.withLock(func() { f.nodes["n1:1"].cutOff = true })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.Get(ctx, "key"); err != nil {
			t.Errorf("Get returned %v, want the value from another node", err)
		}
	})
}

func TestHighLatencyDoesNotDelayFailoverFromLeaderlessNode(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() { f.putKeys("value", "key") })
		synctest.Wait() // The client has adopted its connection.
		c.mu.Lock()
		c.conns.current.recordLatencyLocked(time.Minute)
		c.mu.Unlock()
		f.setHook("n1:1", func(*api.Request) fault {
			return fault{refuse: &api.Error{Code: api.Code_NO_LEADER, Message: "no leader", Definite: true}}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Get(ctx, "key"); err != nil {
			t.Errorf("Get returned %v, want the value from another node", err)
		}
	})
}

// TestRequestIsRetriedUntilHighLatencyClusterEnablesFeature checks that a request outlasts the start of a cell whose nodes are far apart,
// and that a caller with a short timeout still learns that an old cell lacks the feature.
func TestRequestIsRetriedUntilHighLatencyClusterEnablesFeature(t *testing.T) {
	requests := map[string]func(context.Context, *Client, *Session) error{
		"lock": func(ctx context.Context, _ *Client, s *Session) error {
			_, err := s.Lock(ctx, "job", AtLeast(time.Second))
			return err
		},
		"resize": func(ctx context.Context, c *Client, _ *Session) error {
			_, err := c.ResizeSemaphore(ctx, "pool", 2, "")
			return err
		},
	}
	for _, tt := range []struct {
		enabledAfter, timeout time.Duration
		want                  error
	}{
		{2500 * time.Millisecond, time.Minute, nil},
		{time.Hour, 2 * time.Second, ErrNotEnabled},
		{time.Hour, 5 * time.Second, ErrNotEnabled},
	} {
		for name, request := range requests {
			t.Run(fmt.Sprintf("%s, enabled after %v, timeout %v", name, tt.enabledAfter, tt.timeout), func(t *testing.T) {
				withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
					s, began := mustOpenSession(t, c), time.Now()
					f.withLock(func() { f.nodes["n1:1"].responseDelay = 150 * time.Millisecond })
					setHookOnAllNodes(f, func(r *api.Request) fault {
						if (r.GetAcquire() == nil && r.GetResizeSemaphore() == nil) || time.Since(began) >= tt.enabledAfter {
							return fault{}
						}
						return fault{refuse: &api.Error{Code: api.Code_NOT_ENABLED, Message: "not enabled yet", Definite: true}}
					})
					ctx, cancel := context.WithTimeout(t.Context(), tt.timeout)
					defer cancel()
					wantError(t, name, request(ctx, c, s), tt.want)
				})
			})
		}
	}
}
