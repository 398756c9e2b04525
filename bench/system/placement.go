package system

import (
	"context"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/relay"
)

// Placement says where one server runs, and how others reach the server. All addresses are host:port.
type Placement struct {
	ListenClient, ListenPeer string
	Client, Peer             string   // the advertised addresses
	Enter                    []string // the command prefix that runs a program at the server's site; may be empty
}

// Placeable is a system whose servers can run at different sites.
type Placeable interface {
	System
	// StartAt is like Start, with one server for each placement. The cluster implements [TermReporter] and [LeaderMover].
	StartAt(ctx context.Context, dir string, placements []Placement) (Cluster, error)
}

// TermReporter is a cluster that uses Raft.
type TermReporter interface {
	// Term returns the highest Raft term of the running servers.
	Term(ctx context.Context) (uint64, error)
}

// LeaderMover is a cluster whose leader can be chosen.
type LeaderMover interface {
	// MoveLeader makes the server with the given index the leader.
	MoveLeader(ctx context.Context, server int) error
}

// PlaceOnLoopback returns placements on free loopback ports that are reached through a network, which may be nil.
func PlaceOnLoopback(nodes int, network *relay.Network) ([]Placement, error) {
	addresses, err := process.Addresses(2 * nodes)
	if err != nil {
		return nil, err
	}
	clients, peers, err := network.Advertise(addresses[:nodes], addresses[nodes:])
	if err != nil {
		return nil, err
	}
	placements := make([]Placement, nodes)
	for i := range placements {
		placements[i] = Placement{ListenClient: addresses[i], ListenPeer: addresses[nodes+i], Client: clients[i], Peer: peers[i]}
	}
	return placements, nil
}
