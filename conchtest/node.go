package conchtest

import (
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/inproc"
	"github.com/conch-lock/conch/internal/testing/memdisk"
	"github.com/conch-lock/conch/raftnode"
)

// node is one node: its disk and ports, which last, and the server that uses them.
type node struct {
	name           string
	members        []coordinator.Member
	disk           *memdisk.Disk
	clients, peers *port
	server         *inproc.Node // nil while the node is stopped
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
	n.server, err = inproc.Start(coordinator.Config{
		Name: n.name, InitialCluster: n.members, DataDir: "/data", FS: n.disk, Version: "conchtest",
		ClientListener: n.clients.open(), PeerListener: n.peers.open(),
		// Small files, since memory is cleared for them, and quick elections.
		Tuning: raftnode.Tuning{SegmentBytes: 256 << 10, Tick: 10 * time.Millisecond, ElectionTicks: 30, CampaignJitter: 20 * time.Millisecond},
	})
	return err
}

// kill ends the server without a hand-over.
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

// end ends the server and gives the ports back.
func (n *node) end() error { return errors.Join(n.kill(), n.clients.release(), n.peers.release()) }
