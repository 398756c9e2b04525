package transport

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestDialUsesLastResolvedAddressIfDNSIsUnresponsive(t *testing.T) { dialWithoutDNS(t) }

func TestUnresponsiveDNSUsesUpOnlyPartOfAnAttempt(t *testing.T) {
	tier.Require(t, tier.Failover, "measures a time")
	testenv.RequireIdle(t, "measures a failing lookup")
	// The resolver asks each of up to three servers twice, for 100ms each.
	if took := dialWithoutDNS(t); took > time.Second {
		t.Errorf("a dial with an unresponsive DNS server took %v, want at most 1s", took)
	}
}

// dialWithoutDNS checks that a host that was resolved earlier is still reached, and returns how long a lookup takes to fail.
func dialWithoutDNS(t *testing.T) time.Duration {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	const timeout = 400 * time.Millisecond
	d := newDialer(timeout)
	silent := d.Resolver.Dial
	d.Resolver.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return silent(ctx, "udp", server.LocalAddr().String())
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	name := net.JoinHostPort("n2.conch.invalid.", port)
	began := time.Now()
	if _, err := d.dial(t.Context(), name); !strings.Contains(fmt.Sprint(err), "lookup n2.conch.invalid") {
		t.Fatalf("dial with an unresponsive DNS server = %v, want a lookup error for n2.conch.invalid", err)
	}
	took := time.Since(began)
	d.lastResolved[name] = l.Addr().String()
	c, err := d.dial(t.Context(), name)
	if err != nil {
		t.Fatalf("dial with an unresponsive DNS server returned %v, want a connection to the last resolved address", err)
	}
	_ = c.Close()
	return took
}

// TestWorkingAddressOfPeerIsFoundAndKept checks that the transport tries each address of a peer, and keeps using the address that worked.
func TestWorkingAddressOfPeerIsFoundAndKept(t *testing.T) {
	a, b := startNode(t, 1, nil), startNode(t, 2, nil)
	b.SetPeers(map[raftnode.NodeID][]string{1: {a.addr}})
	a.SetPeers(map[raftnode.NodeID][]string{2: {"127.0.0.1:1", b.addr}})
	pollUntil(t, func() bool {
		s, _ := a.statsOf(2)
		return s.Connected && s.Address == b.addr
	}, func() string {
		return fmt.Sprintf("the statistics are %+v, want a connection to the second address, %s", a.Stats(), b.addr)
	})
	a.SetPeers(map[raftnode.NodeID][]string{2: {"127.0.0.1:2", b.addr}})
	if s, _ := a.statsOf(2); !s.Connected || s.Address != b.addr {
		t.Errorf("after the peer's other address changed, Connected = %t and Address = %s, want true and %s",
			s.Connected, s.Address, b.addr)
	}
}
