package sdk

import (
	"context"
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
