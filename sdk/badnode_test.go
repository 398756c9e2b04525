package sdk

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// dialName connects a client whose only endpoint is a name with the given addresses.
func dialName(t *testing.T, f *fakeCell, addresses func() []string) *Client {
	cfg := f.clientConfig()
	cfg.Endpoints, cfg.IgnoreLeader = []string{"conch.test:1"}, true
	cfg.lookupHost = func(context.Context, string) ([]string, error) { return addresses(), nil }
	c, err := Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestHolderFailsOverToAnotherAddressOfSameDNSName(t *testing.T) {
	for name, later := range map[string][]string{"same addresses": {"n1", "n2"}, "new address": {"n3"}} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, _ *Client) {
				var addresses atomic.Value
				addresses.Store([]string{"n1", "n2"})
				c := dialName(t, f, func() []string { return addresses.Load().([]string) })
				defer c.Close()
				l := mustLock(t, mustOpenSession(t, c), "job")
				addresses.Store(later)
				f.withLock(func() { f.nodes["n1:1"].dropsTraffic = true })
				time.Sleep(3 * DefaultTTL)
				synctest.Wait()
				if err := l.Err(); err != nil {
					t.Errorf("the lock ended with %v, want it to stay held after the failover", err)
				}
			})
		})
	}
}

// TestRequestFailsOverFromNodeThatOnlyAnswersPings checks that a client moves a request away from a partitioned node, which still
// responds to pings but blocks all other requests.
func TestRequestFailsOverFromNodeThatOnlyAnswersPings(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.setHook("n1:1", func(r *api.Request) fault {
			if r.GetCancelWatch() != nil || r.GetHello() != nil {
				return fault{}
			}
			return fault{lose: true}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := c.NewSession(ctx); err != nil {
			t.Errorf("NewSession returned %v, want it to succeed through another node", err)
		}
	})
}

func TestTLSVerifiesHostNameInsteadOfResolvedAddress(t *testing.T) {
	cert, pool := newTestCertificate(t) // The certificate is valid for 127.0.0.1.
	address := serveOnLoopback(t, &tls.Config{Certificates: []tls.Certificate{cert}})
	host, port, _ := net.SplitHostPort(address)
	cfg, err := Config{Endpoints: []string{address}, TLS: &tls.Config{RootCAs: pool}}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	cfg.lookupHost = func(context.Context, string) ([]string, error) { return []string{host}, nil }
	d := newClient(cfg).conns.dialer
	l := d.dialFirst(t.Context(), []string{address}, d.open)
	if l == nil {
		t.Fatalf("dialing the certificate's address failed with %v, want a connection", d.unreachableErrorLocked(nil))
	}
	l.Close(ErrClosed)
	name := "conch.test:" + port
	if l := d.dialFirst(t.Context(), []string{name}, d.open); l != nil ||
		!errors.As(d.failures[name], new(*tls.CertificateVerificationError)) {
		t.Errorf("dialing %s: connected = %t with the error %v, want no connection and a CertificateVerificationError",
			name, l != nil, d.failures[name])
	}
}

// TestHolderLeavesPartitionedLeaderBehindLoadBalancer checks that a holder is back on a good node with a fifth of its TTL to spare. The
// leader has told the client its own address, which must not be tried first, even after the leader has stepped down.
func TestHolderLeavesPartitionedLeaderBehindLoadBalancer(t *testing.T) {
	hints := []*api.LeaderHint{{Node: "n1:1", Endpoint: "n1:1"}, {}, {Endpoint: "n1:1"}, {}} // An error's hint has no node name.
	for _, ttl := range []time.Duration{DefaultTTL, DefaultTTL / 2} {
		for _, disconnects := range []bool{false, true} {
			t.Run(fmt.Sprintf("TTL %v, disconnects %v", ttl, disconnects), func(t *testing.T) {
				withFakeCell(t, behindLoadBalancer, func(t *testing.T, f *fakeCell, c *Client) {
					s, leader := mustOpenSession(t, c, WithTTL(ttl)), f.nodes["n1:1"]
					f.withLock(func() {
						for st := range leader.streams {
							for _, hint := range hints {
								st.sendResponse(&api.Response{Result: &api.Response_Leader{Leader: hint}})
							}
						}
						leader.cutOff = true
					})
					time.Sleep(ttl / 2)
					if disconnects {
						f.breakConnections(leader.endpoint)
					}
					time.Sleep(ttl * 3 / 10)
					synctest.Wait()
					if state := s.State(); state != Healthy {
						t.Errorf("the session is %v after the leader was partitioned, want %v", state, Healthy)
					}
					f.withLock(func() {
						if leader.accepted != 1 {
							t.Errorf("the cut-off leader accepted %d connections, want only the first", leader.accepted)
						}
					})
				})
			})
		}
	}
}

// TestHolderSkipsLeaderlessNodeAfterHungLeader checks that a holder whose leader hangs does not spend the rest of its TTL on the next
// node, if that node says in its hello that it has no leader.
func TestHolderSkipsLeaderlessNodeAfterHungLeader(t *testing.T) {
	for _, ttl := range []time.Duration{4 * time.Second, 5 * time.Second, DefaultTTL} {
		for idle := ttl; idle < ttl*4/3; idle += ttl / 12 {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				s, leader := mustOpenSession(t, c, WithTTL(ttl)), f.nodes["n1:1"]
				f.withLock(func() {
					hint := &api.LeaderHint{Node: "n1:1", Endpoint: "n1:1"}
					for st := range leader.streams {
						st.sendResponse(&api.Response{Result: &api.Response_Leader{Leader: hint}})
					}
				})
				time.Sleep(idle)
				f.withLock(func() {
					leader.dropsTraffic = true
					f.nodes["n2:1"].cutOff, f.nodes["n2:1"].hint = true, &api.LeaderHint{}
					f.nodes["n3:1"].hint = &api.LeaderHint{Node: "n3:1", Endpoint: "n3:1"}
				})
				time.Sleep(ttl)
				synctest.Wait()
				if state := s.State(); state != Healthy {
					t.Errorf("TTL %v, leader hung after %v: the session is %v, want %v", ttl, idle, state, Healthy)
				}
			})
		}
	}
}

// TestReconnectQuicklyUsesLeaderlessNodeIfOtherNodeHangs checks that a client settles for a node without a leader soon, if the only
// other candidate hangs.
func TestReconnectQuicklyUsesLeaderlessNodeIfOtherNodeHangs(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() { f.nodes["n2:1"].hint, f.nodes["n3:1"].dropsTraffic = &api.LeaderHint{}, true })
		d, began := newClient(c.cfg).conns.dialer, time.Now()
		d.reconnecting, d.timedOut = true, true
		l := d.dialFirst(t.Context(), []string{"n2:1", "n3:1"}, d.open)
		if l == nil {
			t.Fatal("dialFirst returned no connection, want one to the node without a leader")
		}
		l.Close(ErrClosed)
		if took := time.Since(began); took > dialStagger {
			t.Errorf("connecting to the node without a leader took %v, want at most %v", took, dialStagger)
		}
	})
}
