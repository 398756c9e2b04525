package conchtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/memdisk"
	"github.com/conch-lock/conch/raftnode"
)

// node is one node: its disk and ports, which last, and the server that uses them.
type node struct {
	name           string
	members        []coordinator.Member
	disk           *memdisk.Disk
	clients, peers *port
	server         *coordinator.Server // nil: it does not run
	local          *coordinator.Local  // calls the server without a connection
}

func newNode(name string) (*node, error) {
	clients, err := listen()
	if err != nil {
		return nil, err
	}
	peers, err := listen()
	if err != nil {
		return nil, errors.Join(err, clients.release())
	}
	return &node{name: name, disk: memdisk.New(), clients: clients, peers: peers}, nil
}

// start runs a server on what the disk has.
func (n *node) start() (err error) {
	n.server, err = coordinator.Start(coordinator.Config{
		Name: n.name, InitialCluster: n.members, DataDir: "/data", FS: n.disk, Version: "conchtest",
		ClientListener: n.clients.open(), PeerListener: n.peers.open(),
		Fronts: []func(*coordinator.Local) coordinator.Front{func(l *coordinator.Local) coordinator.Front {
			n.local = l
			return coordinator.Front{Stop: func(context.Context) {}}
		}},
		// Small files, since memory is cleared for them, and quick elections.
		Tuning: raftnode.Tuning{SegmentBytes: 256 << 10, Tick: 10 * time.Millisecond, ElectionTicks: 30, CampaignJitter: 20 * time.Millisecond},
	})
	return err
}

// awaitReady waits until the node serves all that this version offers.
func (n *node) awaitReady(ctx context.Context) error {
	select {
	case <-n.server.Ready():
	case <-n.server.Done():
		return fmt.Errorf("node %s ended: %w", n.name, n.server.Err())
	case <-ctx.Done():
		return fmt.Errorf("node %s is not ready after %v", n.name, patience)
	}
	_, newest := coordinator.Levels()
	return until(ctx, fmt.Sprintf("node %s to reach level %d", n.name, newest), func() bool {
		answer, refused := n.local.Do(ctx, coordinator.Caller{}, &api.StatusRequest{})
		status, ok := answer.(*api.StatusResponse)
		return refused == nil && ok && int(status.GetLevel()) >= newest
	})
}

// kill ends the server without a hand-over.
func (n *node) kill() error {
	if n.server == nil {
		return nil
	}
	err := n.server.Close()
	n.server = nil
	if err != nil {
		return fmt.Errorf("node %s had ended: %w", n.name, err)
	}
	return nil
}

// end ends the server and gives the ports back.
func (n *node) end() error { return errors.Join(n.kill(), n.clients.release(), n.peers.release()) }

// until waits for a condition.
func until(ctx context.Context, what string, holds func() bool) error {
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for !holds() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}
