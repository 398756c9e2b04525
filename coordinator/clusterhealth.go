package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/healthcheck"
	"github.com/conch-lock/conch/internal/health"
)

const (
	// healthReadTimeout is how long a health check waits for the leader to confirm that this node knows all cells and members.
	healthReadTimeout = time.Second
	// healthCheckTimeout limits a whole health check, whose survey waits up to 2 s for a node.
	healthCheckTimeout = healthReadTimeout + 2500*time.Millisecond
)

// checkHealth surveys all nodes, and returns the health of the cluster, or nil if the event loop did not respond in time. It must not be
// called from the event loop.
func (cs *cellRegistry) checkHealth(ctx context.Context) *health.Report {
	ctx, cancel := context.WithTimeout(ctx, healthCheckTimeout)
	defer cancel()
	s := cs.defaultCell
	if s.loop.Group.Status().Leader != 0 {
		read, cancel := context.WithTimeout(ctx, healthReadTimeout)
		_ = s.confirmLinearizableRead(read) // without a quorum, the node's own directory is the best one available
		cancel()
	}
	cluster, ok := cellsAdapter{s}.surveyCluster(ctx)
	if !ok {
		return nil
	}
	return healthcheck.Evaluate(cluster)
}

// isDefaultCellVoter reports whether this node is a voter of the default cell.
func (cs *cellRegistry) isDefaultCellVoter() bool {
	s := cs.defaultCell.loop.Group.Status()
	return slices.Contains(s.Voters, s.Node)
}
