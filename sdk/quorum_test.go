package sdk

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// maxStaleness is the time within which a client must learn of a change if it can reach a node that has a quorum.
const maxStaleness = 10 * time.Second

// watchLog records the values and the connection changes that a watch of the key "k" delivers.
type watchLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *watchLog) addLine(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line)
}

func (l *watchLog) connectionOption() StartOption {
	return OnConnectionChange(func(err error) {
		if err != nil {
			l.addLine("disconnected")
		} else {
			l.addLine("connected")
		}
	})
}

// expectLines lets time pass, and compares the lines since the last call, in any order.
func (l *watchLog) expectLines(t *testing.T, after time.Duration, want ...string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(l.lines)
	if !slices.Equal(l.lines, want) {
		t.Errorf("after %v, the watch has delivered %q, want %q", after, l.lines, want)
	}
	l.lines = nil
}

func logWatch(t *testing.T, c *Client) *watchLog {
	l := &watchLog{}
	go func() {
		for batch := range c.Watch(t.Context(), One("k"), l.connectionOption()) {
			for _, e := range batch.Events {
				l.addLine(string(e.KV.Value))
			}
		}
	}()
	synctest.Wait()
	return l
}

// TestClientFailsOverFromNodeWithoutQuorum checks that the client leaves a node without a quorum on its own. Like the released servers,
// the fake nodes do not disconnect their clients.
func TestClientFailsOverFromNodeWithoutQuorum(t *testing.T) {
	faults := map[string]func(*fakeCell){
		"cut off":     func(f *fakeCell) { f.nodes["n1:1"].cutOff = true },
		"hung":        func(f *fakeCell) { f.nodes["n1:1"].dropsTraffic = true },
		"two cut off": func(f *fakeCell) { f.nodes["n1:1"].cutOff, f.nodes["n2:1"].cutOff = true, true },
		"hung and cut off": func(f *fakeCell) {
			f.nodes["n1:1"].dropsTraffic, f.nodes["n2:1"].cutOff = true, true
		},
	}
	// Each case returns a function that makes a change, and a function that reports whether the client has seen the change.
	clients := map[string]func(*testing.T, *fakeCell, *Client) (change func(), learned func() bool){
		"watch": func(t *testing.T, f *fakeCell, c *Client) (func(), func() bool) {
			l := logWatch(t, c)
			return func() { f.putKeys("new", "k") }, func() bool {
				l.mu.Lock()
				defer l.mu.Unlock()
				return slices.Contains(l.lines, "new")
			}
		},
		"holder": func(t *testing.T, f *fakeCell, c *Client) (func(), func() bool) {
			l := mustLock(t, mustOpenSession(t, c, WithTTL(time.Hour)), "a")
			return func() { f.breakLock("a", "a test") }, func() bool { return errors.Is(l.Err(), ErrBroken) }
		},
		"waiter": func(t *testing.T, f *fakeCell, c *Client) (func(), func() bool) {
			mustLock(t, mustOpenSession(t, c, WithTTL(time.Hour)), "a")
			s, granted := mustOpenSession(t, c, WithTTL(time.Hour)), make(chan error, 1)
			go func() {
				_, err := s.Lock(t.Context(), "a")
				granted <- err
			}()
			return func() { f.breakLock("a", "a test") }, func() bool { return len(granted) == 1 && <-granted == nil }
		},
	}
	for faultName, fault := range faults {
		for clientName, start := range clients {
			t.Run(faultName+"/"+clientName, func(t *testing.T) {
				// The fault begins just after a probe, or just before the next one.
				for _, idle := range []time.Duration{quorumInterval + 10*time.Millisecond, 2*quorumInterval - 10*time.Millisecond} {
					withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
						change, learned := start(t, f, c)
						time.Sleep(idle)
						f.withLock(func() {
							fault(f)
							change()
						})
						time.Sleep(maxStaleness)
						synctest.Wait()
						if !learned() {
							t.Errorf("with the fault after %v of idle time, the client did not see the change, want it to within %v",
								idle, maxStaleness)
						}
					})
				}
			})
		}
	}
}

// behindLoadBalancer replaces the endpoints with a round-robin load balancer. The nodes stay reachable at their own addresses.
func behindLoadBalancer(cfg *Config) {
	const balancer = "balancer:1"
	dial, backends := cfg.Dial, cfg.Endpoints
	var connections atomic.Int64
	cfg.Endpoints = []string{balancer}
	cfg.Dial = func(ctx context.Context, endpoint string) (net.Conn, error) {
		if endpoint == balancer {
			endpoint = backends[int(connections.Add(1)-1)%len(backends)]
		}
		return dial(ctx, endpoint)
	}
}

func TestWatchFailsOverFromPartitionedNodeBehindLoadBalancer(t *testing.T) {
	withFakeCell(t, behindLoadBalancer, func(t *testing.T, f *fakeCell, c *Client) {
		l := logWatch(t, c)
		f.withLock(func() {
			f.nodes["n1:1"].cutOff = true
			f.putKeys("new", "k")
		})
		l.expectLines(t, maxStaleness, "new")
	})
}

func TestWatchAndObserveReportOutageAndRecovery(t *testing.T) {
	noLeader := func(r *api.Request) fault {
		if r.GetCancelWatch() != nil {
			return fault{}
		}
		return fault{refuse: &api.Error{Code: api.Code_NO_LEADER, Definite: true}}
	}
	for name, outage := range map[string]struct {
		set       func(n *fakeNode, on bool)
		dropConns bool
	}{
		"nodes are silent about the lost quorum": {set: func(n *fakeNode, on bool) { n.cutOff = on }},
		"nodes are down":                         {set: func(n *fakeNode, on bool) { n.down = on }, dropConns: true},
		"nodes send clients away": {dropConns: true, set: func(n *fakeNode, on bool) {
			n.hook = nil
			if on {
				n.hook = noLeader
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				watch, observer := logWatch(t, c), &watchLog{}
				go func() {
					for range c.Observe(t.Context(), "e", observer.connectionOption()) {
					}
				}()
				synctest.Wait()
				for _, n := range f.nodes {
					f.withLock(func() { outage.set(n, true) })
				}
				for endpoint := range f.nodes {
					if outage.dropConns {
						f.breakConnections(endpoint)
					}
				}
				watch.expectLines(t, maxStaleness, "disconnected")
				watch.expectLines(t, time.Minute)
				observer.expectLines(t, 0, "disconnected")

				// The change happens before the client is back at n3.
				f.withLock(func() {
					f.putKeys("new", "k")
					outage.set(f.nodes["n3:1"], false)
				})
				watch.expectLines(t, maxStaleness, "connected", "new")
				observer.expectLines(t, 0, "connected")
			})
		})
	}
}

func TestWatchReportsNoDisconnectDuringRaftLeaderChange(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		l := logWatch(t, c)
		for endpoint := range f.nodes {
			f.setHook(endpoint, func(r *api.Request) fault { // Every probe arrives during an election.
				if r.GetWhoAmI() != nil {
					return fault{delay: quorumTimeout - 100*time.Millisecond}
				}
				return fault{}
			})
		}
		l.expectLines(t, time.Minute)
		f.withLock(func() {
			if n := f.nodes["n1:1"].accepted + f.nodes["n2:1"].accepted + f.nodes["n3:1"].accepted; n != 1 {
				t.Errorf("the client has opened %d connections, want 1 because a slow quorum check must not cause a failover", n)
			}
		})
		f.breakConnections("n1:1") // the client's own node was the leader
		l.expectLines(t, time.Minute)
	})
}

func TestClientProbesQuorumOnlyIfWatchingWithoutKeepAlives(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		time.Sleep(quorumInterval / 2)
		s := mustOpenSession(t, c)
		time.Sleep(time.Minute)
		if n := f.requestCount("who_am_i"); n > 1 {
			t.Errorf("the client sent %d probes although keep-alives confirm the quorum, want at most 1", n)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := f.requestCount("who_am_i")
		time.Sleep(time.Minute)
		if n := f.requestCount("who_am_i") - before; n != 0 {
			t.Errorf("a client without sessions and watches sent %d probes, want 0", n)
		}
	})
}
