package sdk

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// standbyTime is how long a client with a new session of the default TTL needs at most to open its standby.
const standbyTime = DefaultTTL/keepAlivesPerTTL + 2*standbyDelay

// streamCounts returns the number of connections to n1, n2 and n3.
func (f *fakeCell) streamCounts() (counts [3]int) {
	f.withLock(func() {
		for i, endpoint := range slices.Sorted(maps.Keys(f.nodes)) {
			counts[i] = len(f.nodes[endpoint].streams)
		}
	})
	return counts
}

// count returns the number of connection attempts since the last reset.
func (l *dialLog) count() (n int) {
	l.cell.withLock(func() {
		for _, times := range l.times {
			n += len(times)
		}
	})
	return n
}

func TestHoldersSurviveFailoverWithoutHandshake(t *testing.T) {
	for name, fail := range map[string]func(*fakeCell){
		"killed":  func(f *fakeCell) { f.killNode("n1:1") },
		"hung":    func(f *fakeCell) { f.withLock(func() { f.nodes["n1:1"].dropsTraffic = true }) },
		"cut off": func(f *fakeCell) { f.withLock(func() { f.nodes["n1:1"].cutOff = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			withManyClients(t, 40, nil, func(f *fakeCell, dials *dialLog, sessions []*Session) {
				time.Sleep(standbyTime)
				counts := f.streamCounts()
				if counts[1]+counts[2] != len(sessions) || min(counts[1], counts[2]) == 0 {
					t.Fatalf("the nodes have %v connections, want %d standbys spread over n2 and n3", counts, len(sessions))
				}
				dials.stalls.Store(true)
				fail(f)
				time.Sleep(2 * DefaultTTL)
				wantHealthy(t, sessions)
			})
		})
	}
}

func TestStandbyIsReplacedAtLeisureAfterFailover(t *testing.T) {
	withManyClients(t, 40, nil, func(f *fakeCell, dials *dialLog, sessions []*Session) {
		time.Sleep(standbyTime)
		dials.reset()
		f.killNode("n1:1")
		time.Sleep(standbyDelay / 5)
		if n := dials.count(); n != 0 {
			t.Errorf("the clients made %d connection attempts during the failover, want 0", n)
		}
		time.Sleep(3 * standbyCheckInterval)
		if n := dials.count(); n != len(sessions) {
			t.Errorf("%d clients made %d connection attempts after the failover, want one each", len(sessions), n)
		}
		if got, want := f.streamCounts(), [3]int{0, len(sessions), len(sessions)}; got != want {
			t.Errorf("the nodes have %v connections, want %v", got, want)
		}
	})
}

func TestOnlyLastingSessionHasStandby(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		expect := func(what string, want int) {
			t.Helper()
			if counts := f.streamCounts(); counts[1]+counts[2] != want {
				t.Errorf("%s, the nodes have %v connections, want %d standbys", what, counts, want)
			}
		}
		short := mustOpenSession(t, c)
		time.Sleep(time.Second)
		if err := short.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		expect("after a short session", 0)
		lasting := mustOpenSession(t, c)
		time.Sleep(standbyTime)
		expect("with a lasting session", 1)
		if err := lasting.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(standbyCheckInterval + time.Second)
		expect("after the last session", 0)
	})
}

func TestStandbyFollowsRenewedCredential(t *testing.T) {
	var token atomic.Value
	token.Store("old")
	configure := func(c *Config) { c.GetCredential = func() (string, error) { return token.Load().(string), nil } }
	withManyClients(t, 1, configure, func(f *fakeCell, dials *dialLog, _ []*Session) {
		time.Sleep(3 * standbyCheckInterval)
		if n := dials.count(); n != 1 {
			t.Fatalf("with one credential, the client made %d connection attempts, want 1 for its standby", n)
		}
		token.Store("new")
		f.withLock(func() { f.credential = "new" })
		time.Sleep(standbyCheckInterval + time.Second)
		var renewals int
		f.withLock(func() { renewals = f.renewals })
		if n := dials.count(); n != 1 || renewals != 1 {
			t.Errorf("the client has made %d connection attempts and %d renewals, want the same standby with one renewal", n, renewals)
		}
	})
}

func TestStandbyIsReplacedAfterCertificateIsRenewed(t *testing.T) {
	var current atomic.Pointer[tls.Config]
	withManyClients(t, 1, func(c *Config) { c.GetTLS = current.Load }, func(f *fakeCell, dials *dialLog, _ []*Session) {
		time.Sleep(standbyTime)
		dials.reset()
		dials.stalls.Store(true) // The fake nodes have no TLS.
		current.Store(&tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{{1}}}}})
		time.Sleep(standbyCheckInterval + defaultDialTimeout)
		if counts := f.streamCounts(); dials.count() == 0 || counts[1]+counts[2] != 1 {
			t.Errorf("the client made %d connection attempts, and the nodes have %v connections, want the old standby kept during an attempt",
				dials.count(), counts)
		}
	})
}

// Behind a load balancer, a firewall often drops the connections to the leader's own address.
func TestUnreachableLeaderDoesNotEndExtraAttemptsAtBalancer(t *testing.T) {
	var balancer unluckyBalancer
	withFakeCell(t, balancer.configure, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() {
			f.nodes["n3:1"].dropsTraffic = true
			for st := range f.nodes["n1:1"].streams {
				st.sendResponse(&api.Response{Result: &api.Response_Leader{Leader: &api.LeaderHint{Node: "n3:1", Endpoint: "n3:1"}}})
			}
		})
		time.Sleep(leaderMoveSpread + 2*defaultDialTimeout)
		s := mustOpenSession(t, c)
		balancer.faulty.Store(true)
		f.withLock(func() { f.nodes["n1:1"].dropsTraffic = true })
		time.Sleep(2 * DefaultTTL)
		wantHealthy(t, []*Session{s})
	})
}

func TestStandbyOnHungNodeIsReplaced(t *testing.T) {
	withManyClients(t, 1, func(c *Config) { c.IgnoreLeader = true }, func(f *fakeCell, _ *dialLog, _ []*Session) {
		time.Sleep(standbyTime)
		if got, want := f.streamCounts(), [3]int{1, 1, 0}; got != want {
			t.Fatalf("the nodes have %v connections, want %v, in the order of the endpoints", got, want)
		}
		f.withLock(func() { f.nodes["n2:1"].dropsTraffic = true })
		time.Sleep(2 * standbyCheckInterval)
		if counts := f.streamCounts(); counts[2] != 1 {
			t.Errorf("the nodes have %v connections, want the standby on n3", counts)
		}
	})
}

// A firewall that forgets its connections stalls the standby too.
func TestHolderSurvivesWhenItsStandbyIsSilentToo(t *testing.T) {
	withManyClients(t, 20, func(c *Config) { c.IgnoreLeader = true }, func(f *fakeCell, _ *dialLog, sessions []*Session) {
		time.Sleep(standbyTime)
		f.withLock(func() { f.nodes["n1:1"].dropsTraffic, f.nodes["n2:1"].dropsTraffic = true, true })
		time.Sleep(2 * DefaultTTL)
		wantHealthy(t, sessions)
	})
}

func TestClientBacksOffFromStandbyThatItCannotKeep(t *testing.T) {
	for name, configure := range map[string]func(*Config){
		"single node": func(c *Config) { c.Endpoints = c.Endpoints[:1] },
		"evicted": func(c *Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context, endpoint string) (net.Conn, error) {
				conn, err := dial(ctx, endpoint)
				if err == nil && endpoint != "n1:1" {
					time.AfterFunc(time.Second, func() { _ = conn.Close() })
				}
				return conn, err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withManyClients(t, 1, configure, func(_ *fakeCell, dials *dialLog, sessions []*Session) {
				time.Sleep(6 * maxStandbyDelay)
				dials.reset()
				time.Sleep(2 * maxStandbyDelay)
				if n := dials.count(); n == 0 || n > 9 { // A delay is between a quarter and seven quarters of its mean.
					t.Errorf("the client makes %d connection attempts in %v, want about 2", n, 2*maxStandbyDelay)
				}
				wantHealthy(t, sessions)
				time.Sleep(time.Second) // lets the last timer of an eviction run
			})
		})
	}
}

func TestClientHasOneAttemptAtATimeForEachSlowNode(t *testing.T) {
	withManyClients(t, 1, nil, func(f *fakeCell, dials *dialLog, _ []*Session) {
		dials.stalls.Store(true)
		f.breakConnections("n1:1")
		time.Sleep(defaultDialTimeout - time.Millisecond)
		for endpoint := range f.nodes {
			if times := dials.dialTimes(endpoint); len(times) != 1 {
				t.Errorf("the client dialed %s at %v, want once", endpoint, times)
			}
		}
	})
}

func TestClientMakesNoExtraAttemptsAtBalancerWhoseNodesAreAllSlow(t *testing.T) {
	withManyClients(t, 1, func(c *Config) { c.Endpoints = c.Endpoints[:1] }, func(f *fakeCell, dials *dialLog, _ []*Session) {
		dials.stalls.Store(true)
		f.breakConnections("n1:1")
		time.Sleep(defaultDialTimeout)
		dials.reset()
		time.Sleep(4 * defaultDialTimeout)
		if n := dials.count(); n > 4 {
			t.Errorf("after a search that timed out, the client made %d attempts in four dial timeouts, want at most 4", n)
		}
	})
}
