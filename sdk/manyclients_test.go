package sdk

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/bubble"
)

// dialLog records when clients connect to each endpoint of a fakeCell.
type dialLog struct {
	cell  *fakeCell
	since time.Time
	times map[string][]time.Duration // guarded by cell.mu

	stalls atomic.Bool // the nodes are too busy to respond to a new connection
}

func (l *dialLog) dial(ctx context.Context, endpoint string) (net.Conn, error) {
	l.cell.withLock(func() { l.times[endpoint] = append(l.times[endpoint], time.Since(l.since)) })
	if l.stalls.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return l.cell.dial(ctx, endpoint)
}

func (l *dialLog) reset() {
	l.cell.withLock(func() { l.since, l.times = time.Now(), map[string][]time.Duration{} })
}

// dialTimes returns the times of the connections to an endpoint since the last reset, in order.
func (l *dialLog) dialTimes(endpoint string) (times []time.Duration) {
	l.cell.withLock(func() { times = slices.Clone(l.times[endpoint]) })
	return times
}

// withManyClients runs a test in virtual time with n clients. Each client has a session, and has been connected to n1 for
// a while, but has no standby yet.
func withManyClients(t *testing.T, n int, change func(*Config), test func(f *fakeCell, dials *dialLog, sessions []*Session)) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeCell(t, "n1:1", "n2:1", "n3:1")
		defer f.wg.Wait()
		dials := &dialLog{cell: f}
		dials.reset()
		cfg := f.clientConfig()
		cfg.Dial = dials.dial
		if change != nil {
			change(&cfg)
		}
		var sessions []*Session
		for range n {
			c, err := Dial(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			sessions = append(sessions, mustOpenSession(t, c))
		}
		time.Sleep(2 * minStableConnTime)
		dials.reset()
		test(f, dials, sessions)
	})
}

// killNode stops a node, which breaks the node's connections and rejects new connections.
func (f *fakeCell) killNode(endpoint string) {
	f.withLock(func() { f.nodes[endpoint].down = true })
	f.breakConnections(endpoint)
}

func wantHealthy(t *testing.T, sessions []*Session) {
	t.Helper()
	for _, s := range sessions {
		if s.State() != Healthy {
			t.Errorf("session %v is %v (error %v), want healthy", s.ID(), s.State(), s.Err())
		}
	}
}

// TestManyClientsFailOverToBusyNodeWithOneConnectionEach checks that a node that responds slowly because many clients connect at once gets
// one connection from each client, and that no other node gets a second connection.
func TestManyClientsFailOverToBusyNodeWithOneConnectionEach(t *testing.T) {
	withManyClients(t, 50, nil, func(f *fakeCell, dials *dialLog, sessions []*Session) {
		f.withLock(func() { f.nodes["n2:1"].responseDelay = 800 * time.Millisecond })
		f.killNode("n1:1")
		time.Sleep(3*800*time.Millisecond - 1) // The first keep-alive is acknowledged after three responses, and a standby may follow.
		if busy, other := len(dials.dialTimes("n2:1")), len(dials.dialTimes("n3:1")); busy != len(sessions) || other != 0 {
			t.Errorf("got %d connections to the busy node and %d to the other, want %d and 0", busy, other, len(sessions))
		}
		time.Sleep(DefaultTTL)
		wantHealthy(t, sessions)
	})
}

// TestManyClientsDoNotReconnectAgainIfNewNodeIsSlow checks that when many clients reconnect at once, responses that take longer than the
// silence timeout do not make them reconnect again.
func TestManyClientsDoNotReconnectAgainIfNewNodeIsSlow(t *testing.T) {
	withManyClients(t, 20, nil, func(f *fakeCell, dials *dialLog, sessions []*Session) {
		f.setHook("n2:1", func(r *api.Request) fault {
			if r.GetHello() != nil {
				return fault{}
			}
			return fault{delay: defaultSilenceTimeout + 200*time.Millisecond}
		})
		f.killNode("n1:1")
		time.Sleep(2200 * time.Millisecond)
		f.setHook("n2:1", nil)
		time.Sleep(DefaultTTL)
		if n := f.requestCount("attach_session"); n != len(sessions) {
			t.Errorf("%d clients attached their sessions %d times, want once each", len(sessions), n)
		}
		if n := dials.count(); n != 2*len(sessions) {
			t.Errorf("%d clients made %d connections, want one and a standby each", len(sessions), n)
		}
		wantHealthy(t, sessions)
	})
}

func TestManyClientsJitterTheirSecondConnectionAttempts(t *testing.T) {
	for _, tc := range []struct{ timeout, earliest, latest time.Duration }{
		{timeout: defaultDialTimeout, earliest: 900 * time.Millisecond, latest: 1250 * time.Millisecond},
		{timeout: 2 * time.Second, earliest: 375 * time.Millisecond, latest: 500 * time.Millisecond},
	} {
		t.Run(fmt.Sprint("dial timeout ", tc.timeout), func(t *testing.T) {
			withManyClients(t, 50, func(c *Config) { c.DialTimeout = tc.timeout }, func(f *fakeCell, dials *dialLog, sessions []*Session) {
				f.withLock(func() { f.nodes["n2:1"].dropsTraffic = true })
				f.killNode("n1:1")
				time.Sleep(DefaultTTL)
				times := dials.dialTimes("n3:1")
				if len(times) != len(sessions) {
					t.Fatalf("%d clients made %d connections to the node that responds, want one each", len(sessions), len(times))
				}
				first, last := times[0], times[len(times)-1]
				if first < tc.earliest || last > tc.latest {
					t.Errorf("the second connection attempts came after %v to %v, want %v to %v", first, last, tc.earliest, tc.latest)
				}
				if minSpan := (tc.latest - tc.earliest) / 3; last-first < minSpan {
					t.Errorf("the second connection attempts were spread over %v, want at least %v", last-first, minSpan)
				}
				wantHealthy(t, sessions)
			})
		})
	}
}

// TestFailoverFromSilentSiteTriesEveryNodeSoon checks that a second silent node does not use up the rest of a session's TTL.
func TestFailoverFromSilentSiteTriesEveryNodeSoon(t *testing.T) {
	withManyClients(t, 1, nil, func(f *fakeCell, dials *dialLog, sessions []*Session) {
		f.withLock(func() { f.nodes["n1:1"].dropsTraffic, f.nodes["n2:1"].dropsTraffic = true, true })
		time.Sleep(DefaultTTL)
		silent, healthy := dials.dialTimes("n2:1"), dials.dialTimes("n3:1")
		if len(silent) == 0 || len(healthy) != 1 { // The attempts at a standby follow later.
			t.Fatalf("the client dialed the silent n2 at %v and n3 at %v, want both, and n3 once", silent, healthy)
		}
		if gap := healthy[0] - silent[0]; gap > urgentAttemptDelay {
			t.Errorf("the client dialed n3 %v after the silent n2, want at most %v", gap, urgentAttemptDelay)
		}
		wantHealthy(t, sessions)
	})
}

// TestFailoverFromKilledNodesIsImmediate checks that a client loses no time on killed nodes, which refuse connections.
func TestFailoverFromKilledNodesIsImmediate(t *testing.T) {
	withManyClients(t, 1, nil, func(f *fakeCell, dials *dialLog, _ []*Session) {
		f.killNode("n2:1")
		f.killNode("n1:1")
		synctest.Wait()
		if times := dials.dialTimes("n3:1"); !slices.Equal(times, []time.Duration{0}) {
			t.Errorf("the client dialed the surviving node n3 with the delays %v, want exactly one dial with a delay of 0s", times)
		}
	})
}

func TestManyClientsSpreadTheirReconnectsToNewLeaderOverTime(t *testing.T) {
	withManyClients(t, 100, nil, func(f *fakeCell, dials *dialLog, sessions []*Session) {
		f.withLock(func() { f.nodes["n2:1"].hint = &api.LeaderHint{Node: "n3:1", Endpoint: "n3:1"} })
		f.killNode("n1:1")
		time.Sleep(2 * DefaultTTL)
		times := dials.dialTimes("n3:1")
		if len(times) != len(sessions) {
			t.Fatalf("%d clients made %d connections to the leader, want one each", len(sessions), len(times))
		}
		for i, third := 0, len(times)/3; i+third < len(times); i++ {
			if span := times[i+third] - times[i]; span < 500*time.Millisecond {
				t.Fatalf("a third of the clients moved to the new leader within %v, want that to take at least 500ms", span)
			}
		}
		wantHealthy(t, sessions)
	})
}

// TestNewClientConnectsWithoutReconnectJitter checks that a new client tries the second endpoint after 250 ms, and is connected to the
// leader one second later.
func TestNewClientConnectsWithoutReconnectJitter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeCell(t, "n1:1", "n2:1", "n3:1")
		defer f.wg.Wait()
		f.nodes["n1:1"].dropsTraffic, f.nodes["n2:1"].hint = true, &api.LeaderHint{Node: "n3:1", Endpoint: "n3:1"}
		began := time.Now()
		c, err := Dial(t.Context(), f.clientConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if took := time.Since(began); took != 250*time.Millisecond {
			t.Errorf("Dial with a silent first endpoint took %v, want 250ms", took)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		f.withLock(func() {
			if n := len(f.nodes["n3:1"].streams); n != 1 {
				t.Errorf("the leader has %d connections after 1s, want 1", n)
			}
		})
	})
}

// TestKeepAlivesOfManyClientsArriveInSynchronizedBursts checks that clients that start at unrelated times send their keep-alives at the
// same moments, and still once per interval.
func TestKeepAlivesOfManyClientsArriveInSynchronizedBursts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeCell(t, "n1:1", "n2:1", "n3:1")
		defer f.wg.Wait()
		const clients, interval = 100, DefaultTTL / keepAlivesPerTTL
		for range clients {
			time.Sleep(interval / 97)
			c, err := Dial(t.Context(), f.clientConfig())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			mustOpenSession(t, c)
		}
		time.Sleep(interval)
		keepAlives, bursts, last := 0, 0, time.Time{}
		f.setHook("n1:1", func(r *api.Request) fault {
			if r.GetKeepAlive() != nil {
				keepAlives++
				if time.Since(last) > 2*time.Millisecond {
					bursts++
				}
				last = time.Now()
			}
			return fault{}
		})
		time.Sleep(interval)
		f.withLock(func() {
			if keepAlives != clients || bursts != keepAliveGridSteps {
				t.Errorf("in one interval the node got %d keep-alives in %d bursts, want %d in %d",
					keepAlives, bursts, clients, keepAliveGridSteps)
			}
		})
	})
}
