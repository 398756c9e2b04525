package coordinator

import (
	"context"

	"github.com/conch-lock/conch/coordinator/internal/metrics"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode"
)

// metricsSource returns the functions through which a scrape reads the node.
func (s *Server) metricsSource() metrics.Node {
	return metrics.Node{
		Cluster: s.cfg.Cluster, Name: s.cfg.Name, Version: s.cfg.Version, ID: s.defaultCell.self,
		DefaultCell: s.defaultCell.metrics,
		PeerName:    func(id raftnode.NodeID) string { return s.host.LookUpNode(id).Name },
		Stats: func() metrics.NodeStats {
			requests, bytes := s.load.InFlight()
			return metrics.NodeStats{
				RequestsInFlight: requests, BytesInFlight: bytes, Damage: s.damage.own.Findings(),
				ClientPort: s.listener.Stats(), Peers: s.transport.Stats().Peers,
				IdleEvictions:   s.reclaimer.evictions.Load(),
				DroppedLogLines: s.logWriter.Dropped(), CertificateExpiry: s.certificates.Expiries(),
			}
		},
		OtherCells: func() map[string]metrics.Replica {
			replicas := map[string]metrics.Replica{}
			for name, r := range s.cells.replicas() {
				replica := metrics.Replica{Failed: r.failure != ""}
				if r.runningReplica != nil {
					replica.Cell = r.server.metrics
				}
				replicas[name] = replica
			}
			return replicas
		},
		Health: func() *health.Report {
			if !s.cells.isDefaultCellVoter() { // learners skip the survey, so that its messages grow linearly with the number of nodes
				return nil
			}
			return s.health.CheckNow(context.Background())
		},
	}
}
