package coordinator

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/capacity"
	"github.com/conch-lock/conch/coordinator/internal/membership"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// cellsAdapter implements [service.Cells] on the loop of a cell. All methods except Raise are only used by the default cell.
type cellsAdapter struct{ s *cellServer }

// List implements [service.Cells].
func (n cellsAdapter) List() service.Poll { return n.listFrom(n.s.peers.Survey()) }

// ListWithProofs is like List, for [api.ListCellsRequest.Prove].
func (n cellsAdapter) ListWithProofs() service.Poll {
	list := n.listFrom(n.s.peers.SurveyProofs())
	return func(last bool) *api.Response {
		r := list(last)
		if cells := r.GetListCells(); cells != nil {
			cells.Status = n.s.cfg.platform.overviewWithAddresses()
			if n.s.stale.Load() { // naming a leader would claim that the list of cells is current
				cells.Status.Leader = ""
			}
		}
		return r
	}
}

func (n cellsAdapter) listFrom(survey func(last bool) ([]*api.CellReplica, bool)) service.Poll {
	return func(last bool) *api.Response {
		switch replicas, done := survey(last); {
		case last:
			return &api.Response{Error: apierror.Stopping()}
		case done:
			nodes := n.s.peers.Overview().GetNodes()
			return &api.Response{
				Result: &api.Response_ListCells{
					ListCells: capacity.AddMemoryWarnings(placement.Describe(n.s.cell.Machine().Directory(), nodes, replicas), nodes),
				},
			}
		}
		return nil
	}
}

// Command implements [service.Cells].
func (n cellsAdapter) Command(q *api.ChangeCellRequest, list *api.ListCellsResponse) (*machine.ChangeCell, *api.Error) {
	return placement.Command(n.clusterView(list), q)
}

func (n cellsAdapter) clusterView(list *api.ListCellsResponse) placement.Cluster {
	m := n.s.cell.Machine()
	return placement.Cluster{
		Directory: m.Directory(),
		Status:    n.s.loop.Group.Status(),
		Nodes:     n.s.peers.Overview().GetNodes(),
		Cells:     list,
		Millis:    n.s.cell.WallMillis(),
	}
}

// surveyCluster asks all nodes for the status of their cells, and reports whether the survey finished in time. It must not be
// called from the loop.
func (n cellsAdapter) surveyCluster(ctx context.Context) (placement.Cluster, bool) {
	var list service.Poll
	answer := make(chan placement.Cluster, 1)
	n.s.loop.Await(ctx, peers.ChangeTimeout, func() bool {
		if list == nil {
			list = n.List()
		}
		r := list(false)
		if r != nil {
			answer <- n.clusterView(r.GetListCells())
		}
		return r != nil
	})
	select {
	case cluster := <-answer:
		return cluster, true
	default:
		return placement.Cluster{}, false
	}
}

// checkMemberRemoval returns an error if other cells still need a member of the default cell. It must not be called from the
// loop.
func (n cellsAdapter) checkMemberRemoval(ctx context.Context, m raftnode.Member, force bool) error {
	if n.s.directory().CellCountOn(uint64(m.ID)) == 0 {
		return nil
	}
	cluster, ok := n.surveyCluster(ctx)
	if !ok {
		return peers.RejectChange(api.Code_UNAVAILABLE, "timed out waiting for the nodes to report the status of their cells")
	}
	if why := membership.RemovalBlocker(cluster, m, force); why != "" {
		return peers.RejectChange(api.Code_MEMBER_REFUSED, "%s", why)
	}
	return nil
}

// Raise implements [service.Cells]. It works without a leader of the default cell: the maximum quota comes from this node's
// replica, and nodes that do not respond are not checked.
func (n cellsAdapter) Raise(quota uint64) service.Poll {
	s := n.s
	raises := quota > uint64(s.cell.Machine().Store().Settings().QuotaBytes)
	result := make(chan *api.Response, 1)
	s.loop.Go(func(ctx context.Context) {
		result <- s.cfg.platform.checkQuota(ctx, s.name, quota, raises)
		s.loop.Post(func() {}) // wakes the service, which polls for the result after every work item
	})
	return func(last bool) *api.Response {
		if last {
			return &api.Response{Error: apierror.Stopping()}
		}
		select {
		case r := <-result:
			return r
		default:
			return nil
		}
	}
}
