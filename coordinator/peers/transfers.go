package peers

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// TransferTimeout is the timeout of a leadership transfer.
const TransferTimeout = 5 * time.Second

// leaderTransfers forwards leadership transfer requests to the leader, which executes them. A transfer is complete once the
// requesting node sees the new leader.
type leaderTransfers struct {
	*clusterView
	pending []*pendingTransfer // the transfers that this node's clients are waiting for
}

// pendingTransfer is a leadership transfer that a client of this node is waiting for.
type pendingTransfer struct {
	to      raftnode.NodeID
	failure *api.Error // nil unless the transfer has failed
}

// Transfer starts a leadership transfer to the named node, and returns a poll function for the result.
func (p *Peers) Transfer(name string) (func(last bool) *api.Response, *api.Error) {
	ts := &p.transfers
	to, e := ts.resolveTarget(name)
	if e != nil {
		return nil, e
	}
	t, deadline := &pendingTransfer{to: to}, ts.now()+TransferTimeout
	ts.pending = append(ts.pending, t)
	if ts.cell.Leading() {
		ts.startTransfer(ts.self, to)
	} else {
		ts.group.Send(ts.cell.Leader(), record.AppendUint([]byte{messageTransfer}, uint64(to)))
	}
	return func(last bool) (r *api.Response) {
		switch {
		case t.failure != nil:
			r = &api.Response{Error: t.failure}
		case ts.cell.Leader() == to:
			r = &api.Response{Result: &api.Response_TransferLeader{TransferLeader: &api.TransferLeaderResponse{Leader: ts.nameOf(to)}}}
		case last:
			r = &api.Response{Error: apierror.Stopping()}
		case ts.now() >= deadline:
			r = &api.Response{Error: &api.Error{
				Code:    api.Code_UNKNOWN_OUTCOME,
				Message: "the leadership transfer started, but the node did not become leader in time: check the leader with conch status",
			}}
		default:
			return nil
		}
		ts.pending = slices.DeleteFunc(ts.pending, func(other *pendingTransfer) bool { return other == t })
		return r
	}, nil
}

// resolveTarget returns the ID of the named voter, or an error if leadership cannot be transferred to it.
func (ts *leaderTransfers) resolveTarget(name string) (raftnode.NodeID, *api.Error) {
	if err := CheckName(name); err != nil {
		return 0, apierror.Invalid("node: %v", err)
	}
	voter, learner := Named(ts.group.Status().Members, name)
	switch {
	case ts.cell.Leader() == 0: // This comes first, because a node without a leader may not know the members.
		e := apierror.New(api.Code_NO_LEADER, "cannot transfer leadership: the cluster has no leader")
		e.RetryAfterMs = apierror.RetryElection
		return 0, e
	case learner.ID != 0:
		return 0, apierror.Invalid("node: %q is a learner and cannot become leader", name)
	case voter.ID == 0:
		return 0, apierror.New(api.Code_NOT_FOUND, "node %q is not a member of the cluster", name)
	}
	return voter.ID, nil
}

// startTransfer makes the Raft group transfer leadership, and reports a failure to the requesting node.
func (ts *leaderTransfers) startTransfer(requester, to raftnode.NodeID) {
	if to == ts.self {
		return
	}
	ts.cfg.Background.HandOver(to, func(err error) {
		if requester == ts.self {
			ts.failPending(to, err.Error())
			return
		}
		ts.group.Send(requester, record.AppendString(record.AppendUint([]byte{messageTransferFailed}, uint64(to)), err.Error()))
	})
}

// handleRequest starts a leadership transfer that another node has requested.
func (ts *leaderTransfers) handleRequest(from raftnode.NodeID, r *record.Reader) {
	to := raftnode.NodeID(r.Uint())
	if r.Err() == nil && ts.cell.Leading() {
		ts.startTransfer(from, to)
	}
}

func (ts *leaderTransfers) handleFailure(r *record.Reader) {
	to, text := raftnode.NodeID(r.Uint()), r.String()
	if r.Err() == nil && len(text) < 1024 {
		ts.failPending(to, text)
	}
}

func (ts *leaderTransfers) failPending(to raftnode.NodeID, text string) {
	for _, t := range ts.pending {
		if t.to == to {
			t.failure = apierror.Unavailable("leadership transfer to %q failed: %s", ts.nameOf(to), text)
		}
	}
}
