package conchtest

import (
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// node is one node of the test cluster. Its disk and ports survive restarts of its server.
type node struct {
	name           string
	members        []coordinator.Member
	tokensFromOne  bool
	disk           *memdisk.Disk
	clients, peers *reservedPort
	server         *inproc.Node // nil while the node is stopped
}

func newNode(name string) (*node, error) {
	clients, err := reservePort()
	if err != nil {
		return nil, err
	}
	peers, err := reservePort()
	if err != nil {
		return nil, errors.Join(err, clients.release())
	}
	return &node{name: name, disk: memdisk.New(), clients: clients, peers: peers}, nil
}

// start starts a server on the node's disk.
func (n *node) start() (err error) {
	n.server, err = inproc.Start(coordinator.Config{
		Name: n.name, InitialCluster: n.members, DataDir: "/data", FS: n.disk, Version: "conchtest",
		ClientListener: n.clients.newListener(), PeerListener: n.peers.newListener(),
		CountersFromClock: !n.tokensFromOne,
		// Use small log segments, because their memory must be zeroed, and fast elections.
		Tuning: raftnode.Tuning{
			SegmentBytes:   256 << 10,
			Tick:           10 * time.Millisecond,
			ElectionTicks:  30,
			CampaignJitter: 20 * time.Millisecond,
		},
	})
	return err
}

// kill stops the server without transferring the Raft leadership.
func (n *node) kill() error {
	if n.server == nil {
		return nil
	}
	err := n.server.Close()
	n.server = nil
	if err != nil {
		return fmt.Errorf("node %s stopped unexpectedly: %w", n.name, err)
	}
	return nil
}

// shutDown stops the server and releases the node's ports.
func (n *node) shutDown() error { return errors.Join(n.kill(), n.clients.release(), n.peers.release()) }
