package failover

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestReadyNodeIsFoundIfEachOfTwoLoadBalancersFirstPicksDeadNode(t *testing.T) {
	ready := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer ready.Close()
	var picks atomic.Int64
	cfg := HTTPConfig{
		Endpoints: []string{"127.0.0.1:1", "127.0.0.1:2"}, // Dial ignores these addresses.
		Failed:    func(string, error) {},
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			if picks.Add(1) <= 2 {
				return nil, errors.New("refused")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", ready.Listener.Addr().String())
		},
	}
	node := cfg.FindReady(t.Context())
	if node == nil {
		t.Fatalf("FindReady found no node in %d connections, want the node of the third connection", picks.Load())
	}
	node.Close()
}
