// Package inproc runs Conch nodes inside the test process.
//
// Package conchtest links this package into the tests of users, so this package must not import any frontend.
package inproc

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

// Frontend creates a frontend of a node, as in [coordinator.Config.Frontends].
type Frontend = func(*coordinator.Local) coordinator.Frontend

// Node is a running server.
type Node struct {
	*coordinator.Server
	// Local sends requests to the server without a connection.
	Local *coordinator.Local
}

// Start starts a node, and does not wait until the node is ready. The caller must close the node.
func Start(cfg coordinator.Config) (*Node, error) {
	n := &Node{}
	cfg.Frontends = append(slices.Clip(cfg.Frontends), func(l *coordinator.Local) coordinator.Frontend {
		n.Local = l
		return coordinator.Frontend{Stop: func(context.Context) {}}
	})
	var err error
	n.Server, err = coordinator.Start(cfg)
	if err != nil {
		return nil, err
	}
	return n, nil
}

// AwaitReady waits until the node serves requests at the newest feature level.
func (n *Node) AwaitReady(ctx context.Context) error {
	select {
	case <-n.Ready():
	case <-n.Done():
		return fmt.Errorf("node %s ended: %w", n.Name(), n.Err())
	case <-ctx.Done():
		return fmt.Errorf("node %s is not ready: %w", n.Name(), context.Cause(ctx))
	}
	_, newest := coordinator.Levels()
	return poll.Until(ctx, fmt.Sprintf("node %s to reach level %d", n.Name(), newest), func() bool {
		response, refused := n.Local.Do(ctx, coordinator.Caller{}, &api.StatusRequest{})
		status, ok := response.(*api.StatusResponse)
		return refused == nil && ok && int(status.GetLevel()) >= newest && n.CheckReady(ctx) == nil
	})
}

// Configs returns the configurations of a new cluster on loopback, with nodes named n1, n2 and so on.
// In virtual time (see [testnet.Run]), the network and the disks are in memory.
func Configs(t testing.TB, size int, frontends ...Frontend) []coordinator.Config {
	t.Helper()
	configs, members := make([]coordinator.Config, size), make([]coordinator.Member, size)
	for i := range size {
		peer := testnet.Listen(t, "127.0.0.1:0")
		members[i] = coordinator.Member{Name: fmt.Sprintf("n%d", i+1), Peer: peer.Addr().String()}
		configs[i] = coordinator.Config{
			Name: members[i].Name, DataDir: t.TempDir(), InitialCluster: members, Version: "test", Frontends: frontends,
			ListenClient: "127.0.0.1:0", ListenPeer: members[i].Peer, PeerListener: peer,
		}
		cfg := &configs[i]
		cfg.Tuning.SegmentBytes = 1 << 20 // A node fills each segment with zeros in advance.
		if testnet.IsVirtual(t) {
			cfg.ClientListener, cfg.DialPeer, cfg.FS = testnet.Listen(t, cfg.ListenClient), testnet.Dialer(t), memdisk.New()
		}
	}
	return configs
}

// Run starts a node, and does not wait until the node is ready. The node is closed when the test ends.
func Run(t testing.TB, cfg coordinator.Config) *Node {
	t.Helper()
	n, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// Cluster runs a node for each configuration, and waits until all nodes are ready.
func Cluster(t testing.TB, configs []coordinator.Config) (nodes []*Node) {
	t.Helper()
	for _, cfg := range configs {
		nodes = append(nodes, Run(t, cfg))
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	for _, n := range nodes {
		if err := n.AwaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}
