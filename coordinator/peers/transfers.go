package peers

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/record"
)

// TransferPatience is how long a hand-over of leadership may take.
const TransferPatience = 5 * time.Second

// transfers are hand-overs of leadership. The leader carries one out. It is done once the node that asked sees the new leader.
type transfers struct {
	*nodes
	asked []*transfer // by clients of this node
}

// transfer is one of them.
type transfer struct {
	to     raftnode.NodeID
	failed *api.Error // nil: it has not
}

// Transfer begins to hand leadership to a node, and returns the errand.
func (p *Peers) Transfer(name string) (func(last bool) *api.Response, *api.Error) {
	ts := &p.transfers
	to, e := ts.successor(name)
	if e != nil {
		return nil, e
	}
	t, deadline := &transfer{to: to}, ts.now()+TransferPatience
	ts.asked = append(ts.asked, t)
	if ts.cell.Leading() {
		ts.handOver(ts.self, to)
	} else {
		ts.group.Send(ts.cell.Leader(), record.AppendUint([]byte{messageTransfer}, uint64(to)))
	}
	return func(last bool) (r *api.Response) {
		switch {
		case t.failed != nil:
			r = &api.Response{Error: t.failed}
		case ts.cell.Leader() == to:
			r = &api.Response{Result: &api.Response_TransferLeader{TransferLeader: &api.TransferLeaderResponse{Leader: ts.nameOf(to)}}}
		case last:
			r = &api.Response{Error: refusal.Stopping()}
		case ts.now() >= deadline:
			r = &api.Response{Error: &api.Error{
				Code: api.Code_UNKNOWN_OUTCOME, Message: "the leadership transfer started, but the node did not become leader in time: check the leader with conch status",
			}}
		default:
			return nil
		}
		ts.asked = slices.DeleteFunc(ts.asked, func(other *transfer) bool { return other == t })
		return r
	}, nil
}

// successor finds the member that is to lead.
func (ts *transfers) successor(name string) (raftnode.NodeID, *api.Error) {
	if err := CheckName(name); err != nil {
		return 0, refusal.Invalid("node: %v", err)
	}
	voter, learner := Named(ts.group.Status().Members, name)
	switch {
	case learner.ID != 0:
		return 0, refusal.Invalid("node: %q is a learner and cannot become leader", name)
	case voter.ID == 0:
		return 0, refusal.New(api.Code_NOT_FOUND, "node %q is not a member of the cluster", name)
	case ts.cell.Leader() == 0:
		e := refusal.New(api.Code_NO_LEADER, "cannot transfer leadership: the cluster has no leader")
		e.RetryAfterMs = refusal.RetryElection
		return 0, e
	}
	return voter.ID, nil
}

// handOver makes the group hand leadership over. It reports a failure to the node that asked.
func (ts *transfers) handOver(asked, to raftnode.NodeID) {
	if to == ts.self {
		return
	}
	ts.cfg.Beside.HandOver(to, func(err error) {
		if asked == ts.self {
			ts.refuseAll(to, err.Error())
			return
		}
		ts.group.Send(asked, record.AppendString(record.AppendUint([]byte{messageRefusal}, uint64(to)), err.Error()))
	})
}

// receive carries out a hand-over that another node asked for.
func (ts *transfers) receive(from raftnode.NodeID, r *record.Reader) {
	to := raftnode.NodeID(r.Uint())
	if r.Err() == nil && ts.cell.Leading() {
		ts.handOver(from, to)
	}
}

func (ts *transfers) refused(r *record.Reader) {
	to, text := raftnode.NodeID(r.Uint()), r.String()
	if r.Err() == nil && len(text) < 1024 {
		ts.refuseAll(to, text)
	}
}

func (ts *transfers) refuseAll(to raftnode.NodeID, text string) {
	for _, t := range ts.asked {
		if t.to == to {
			t.failed = refusal.Unavailable("leadership transfer to %q failed: %s", ts.nameOf(to), text)
		}
	}
}
