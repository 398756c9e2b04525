package coordinator

import (
	"context"
	"crypto/tls"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/transport"
)

// QueryMembers asks the node at a peer address for the members of its cluster, and returns none if the cluster has not formed. It needs
// no quorum. secure must have a certificate that the nodes accept.
func QueryMembers(ctx context.Context, secure *tls.Config, cluster, address string) (raftnode.PeerView, error) {
	cfg := transport.Config{ClientTLS: func() *tls.Config { return secure }}
	self := raftnode.Identity{Cluster: datadir.ClusterID(cluster), Node: datadir.NodeID(cluster, "")} // No node has an empty name.
	return raftnode.DescribePeer(func(question []byte) ([]byte, error) {
		return transport.RequestAddress(ctx, cfg, self, datadir.DefaultGroup, address, question)
	})
}
