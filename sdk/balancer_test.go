package sdk

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/tier"
)

// unluckyPicks is how often in a row a load balancer may pick the bad node.
const unluckyPicks = 10

// unluckyBalancer is a load balancer that picks the node n1 before a fault, and for unluckyPicks connections after it.
type unluckyBalancer struct {
	faulty atomic.Bool
	picks  atomic.Int64
}

func (b *unluckyBalancer) configure(cfg *Config) {
	const address = "balancer:1"
	dial := cfg.Dial
	cfg.Endpoints = []string{address}
	cfg.Dial = func(ctx context.Context, endpoint string) (net.Conn, error) {
		switch {
		case endpoint != address:
		case b.faulty.Load() && b.picks.Add(1) > unluckyPicks:
			endpoint = "n2:1"
		default:
			endpoint = "n1:1"
		}
		return dial(ctx, endpoint)
	}
}

var balancedNodeFaults = map[string]func(*fakeNode){
	"down":       func(n *fakeNode) { n.down = true },
	"hung":       func(n *fakeNode) { n.dropsTraffic = true },
	"cut off":    func(n *fakeNode) { n.cutOff = true },
	"leaderless": func(n *fakeNode) { n.cutOff, n.hint = true, &api.LeaderHint{} },
}

func TestNewClientGetsPastBadNodeBehindRandomLoadBalancer(t *testing.T) {
	for name, inject := range balancedNodeFaults {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				f := newFakeCell(t, "n1:1", "n2:1")
				defer f.wg.Wait()
				var balancer unluckyBalancer
				cfg := f.clientConfig()
				balancer.configure(&cfg)
				balancer.faulty.Store(true)
				inject(f.nodes["n1:1"])
				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // A second of the default timeout remains.
				defer cancel()
				c, err := Dial(ctx, cfg)
				if err != nil {
					t.Fatalf("Dial failed after %d connections: %v", balancer.picks.Load(), err)
				}
				defer c.Close()
				if picks := balancer.picks.Load(); name != "cut off" && picks <= unluckyPicks { // That node's hello looks healthy.
					t.Errorf("Dial settled for the bad node after %d connections, want a good node", picks)
				}
				if _, err := c.NewSession(ctx); err != nil {
					t.Errorf("NewSession failed after %d connections: %v", balancer.picks.Load(), err)
				}
			})
		})
	}
}

func TestClientBacksOffFromSingleEndpointThatStaysDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var attempts atomic.Int64
		cfg := newFakeCell(t, "n1:1").clientConfig()
		cfg.Endpoints, cfg.DialTimeout = []string{"n1:1"}, time.Minute
		cfg.Dial = func(context.Context, string) (net.Conn, error) {
			attempts.Add(1)
			return nil, net.ErrClosed
		}
		if _, err := Dial(t.Context(), cfg); err == nil || attempts.Load() > 80 {
			t.Errorf("Dial returned %v after %d attempts in a minute, want an error after at most 80", err, attempts.Load())
		}
	})
}

// TestHolderGetsPastBadNodeBehindRandomLoadBalancer has the fault begin at each point between two keep-alives. A direct client has
// moved from the load balancer to the leader's own address. A node that is cut off disconnects its clients after about 3 s.
func TestHolderGetsPastBadNodeBehindRandomLoadBalancer(t *testing.T) {
	tier.Require(t, tier.CI, "runs some 300 clients")
	for name, inject := range balancedNodeFaults {
		for _, direct := range []bool{false, true} {
			for _, disconnectsAfter := range []time.Duration{0, 3 * time.Second, 4 * time.Second, DefaultTTL} {
				t.Run(fmt.Sprintf("%s, direct %v, disconnects after %v", name, direct, disconnectsAfter), func(t *testing.T) {
					for idle := DefaultTTL; idle < DefaultTTL*4/3; idle += DefaultTTL / 25 {
						var balancer unluckyBalancer
						withFakeCell(t, balancer.configure, func(t *testing.T, f *fakeCell, c *Client) {
							s, bad := mustOpenSession(t, c), f.nodes["n1:1"]
							if direct {
								announceLeaderAddress(f, bad)
							}
							time.Sleep(idle)
							balancer.faulty.Store(true)
							f.withLock(func() {
								inject(bad)
								f.nodes["n2:1"].responseDelay = 200 * time.Millisecond // The client needs time to spare.
							})
							time.Sleep(disconnectsAfter)
							f.breakConnections(bad.endpoint)
							time.Sleep(DefaultTTL)
							if state := s.State(); state != Healthy {
								t.Errorf("fault after %v: the session is %v, want %v", idle, state, Healthy)
							}
						})
					}
				})
			}
		}
	}
}

// announceLeaderAddress makes the clients of a node move to the node's own address.
func announceLeaderAddress(f *fakeCell, n *fakeNode) {
	f.withLock(func() {
		for st := range n.streams {
			st.sendResponse(&api.Response{Result: &api.Response_Leader{Leader: &api.LeaderHint{Endpoint: n.endpoint}}})
		}
	})
}
