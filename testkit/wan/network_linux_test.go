package wan

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"
)

// TestLinkDelaysConnectionsAndBlocksThemWhenCut connects from a site to this process's namespace, first over a slow link and then over
// a cut link.
func TestLinkDelaysConnectionsAndBlocksThemWhenCut(t *testing.T) {
	Require(t)
	n, err := New(Config{Sites: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	listener, err := net.Listen("tcp", n.Address(Local)+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	const latency = 20 * time.Millisecond
	n.SetLink(Local, 1, Link{Latency: latency})
	began := time.Now()
	conn, err := n.Dial(t.Context(), 1, listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if took := time.Since(began); took < 2*latency {
		t.Errorf("the handshake took %v, want at least a round trip of %v", took, 2*latency)
	}
	if from := conn.LocalAddr().String(); !strings.HasPrefix(from, n.Address(1)+":") {
		t.Errorf("the connection comes from %s, want the site's address %s", from, n.Address(1))
	}

	n.SetLink(Local, 1, Link{Loss: 1})
	ctx, cancel := context.WithTimeout(t.Context(), 5*latency)
	defer cancel()
	if conn, err := n.Dial(ctx, 1, listener.Addr().String()); err == nil {
		conn.Close()
		t.Error("Dial over a link with 100% packet loss succeeded, want an error")
	}
}
