package placementsim

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode"
)

const (
	maintenanceSteps = 4
	// A replica tries a linearizable read every readRounds. It counts as caught up for readValidRounds after the start of a successful
	// read.
	readRounds, readValidRounds = 10, 25
)

// runMaintenance simulates an operator who replaces disks and restarts nodes, each time as soon as the health check allows.
func (w *world) runMaintenance() {
	w.maintaining = true
	for _, row := range w.latestDirectory().Cells { // A cell with fewer than three nodes does not survive the loss of a disk.
		if !row.Ended && len(row.Wanted) < 3 {
			w.applyToDirectory(&machine.ChangeCell{Change: machine.MoveCell, Name: row.Name, Number: row.Number})
		}
	}
	for range maintenanceSteps {
		if i := w.rng.IntN(len(w.nodes)); w.oneIn(2) {
			w.replaceDisk(i)
		} else {
			w.restartNode(w.nodes[i])
		}
	}
	w.stepUntil(invariantConvergence, w.describeDivergence)
}

// replaceDisk waits until conch status --check would pass, and replaces a node with an empty node.
func (w *world) replaceDisk(i int) {
	w.stepUntil(invariantHealthCheckLive, func() string {
		if problems := w.evaluateHealth().Problems(); len(problems) > 0 {
			w.countSituation("the health check delays a disk replacement")
			return problems[0].GetText()
		}
		return ""
	})
	n := w.nodes[i]
	w.checkQuorumWithout(n)
	w.countSituation("the operator replaces a disk")
	w.tracef("the operator replaces the disk of %s", n.name)
	n.crash()
	w.runRound() // Node IDs depend on the round, so the new node gets a different ID.
	w.nodes[i] = newNode(w, n.name, n.voter)
	w.pendingCommands = append(w.pendingCommands, pendingCommand{w.round + 1 + w.rng.IntN(10), &machine.NoteNodes{}})
}

// restartNode waits until conch members ok-to-stop would pass, and restarts a node.
func (w *world) restartNode(n *node) {
	w.stepUntil(invariantHealthCheckLive, func() string {
		if stop := w.evaluateHealth().Stop(n.name); len(stop.Blocking) > 0 {
			w.countSituation("the health check delays a restart")
			return stop.Reasons[0]
		}
		return ""
	})
	if n.up {
		w.checkQuorumWithout(n)
		w.countSituation("the operator restarts a node")
		n.crash()
	}
}

// evaluateHealth runs the health check on the running nodes.
func (w *world) evaluateHealth() *health.Report { return health.Evaluate(w.survey()) }

// survey returns the status of the default cell and the list of cells. The default cell is not simulated: the first running voter
// counts as its leader.
func (w *world) survey() (*api.StatusResponse, *api.ListCellsResponse) {
	status := &api.StatusResponse{Level: uint32(machine.Newest)}
	var replicas []*api.CellReplica
	for _, n := range w.nodes {
		member := &api.NodeStatus{Name: n.name, Learner: !n.voter, Healthy: n.up}
		if n.labeled {
			member.Zone = n.zone
		}
		status.Nodes = append(status.Nodes, member)
		if !n.up {
			continue
		}
		first := &api.CellReplica{Node: n.name, Number: 1, Role: raftnode.Follower.String(), State: string(peers.Serving)}
		if !n.voter {
			first.Role = raftnode.Learner.String()
		} else if status.Leader == "" {
			status.Leader, first.Role, first.Voters = n.name, raftnode.Leader.String(), make([]uint32, 3)
		}
		replicas = append(replicas, first)
		for _, r := range n.replicas {
			replicas = append(replicas, r.surveyReport())
		}
	}
	return status, placement.Describe(w.latestDirectory(), status.GetNodes(), replicas)
}

// surveyReport describes a replica as a real node does in a survey.
func (r *replica) surveyReport() *api.CellReplica {
	x := &api.CellReplica{Node: r.n.name, Number: uint64(r.incarnation.Group), Stay: uint32(r.incarnation.Number)}
	if r.Replica == nil {
		x.Problem = "it has failed"
		return x
	}
	s := r.Status()
	x.Role, x.State, x.Term, x.Applied = s.Role.String(), string(peers.CatchingUp), s.Term, s.Applied
	if !slices.Contains(s.Voters, s.Node) {
		x.Role = raftnode.Learner.String()
	}
	if s.Leader != 0 && r.readAt != 0 && r.n.w.round-r.readAt <= readValidRounds {
		x.State = string(peers.Serving)
	}
	if s.Leading && !s.Joint {
		for _, id := range s.Voters {
			x.Voters = append(x.Voters, uint32(id.Incarnation()))
		}
	}
	return x
}

// startReadIfDue starts a linearizable read, unless a read is pending or has succeeded recently.
func (r *replica) startReadIfDue() {
	began := r.n.w.round
	if r.reading || (r.readAt != 0 && began-r.readAt < readRounds) {
		return
	}
	r.reading = true
	r.in.Reads = append(r.in.Reads, func(err error) {
		r.reading = false
		if err == nil {
			r.readAt = began
		}
	})
}

// checkQuorumWithout checks that no cell of three or more nodes loses its quorum if a node stops. It uses the newest Raft
// configuration that any running replica has applied, and none of the reports that the health check uses.
func (w *world) checkQuorumWithout(lost *node) {
	for _, row := range w.latestDirectory().Cells {
		if len(row.Wanted) < 3 {
			continue
		}
		var newest raftnode.Status
		running := map[raftnode.NodeID]bool{}
		for _, n := range w.nodes {
			if r := n.findReplica(raftnode.GroupID(row.Number)); r != nil && r.Replica != nil {
				running[r.id] = n != lost
				if s := r.Status(); s.Applied > newest.Applied {
					newest = s
				}
			}
		}
		for _, voters := range [][]raftnode.NodeID{newest.Voters, newest.Outgoing} {
			before, after := 0, 0
			for _, id := range voters {
				if remains, runs := running[id]; remains {
					before, after = before+1, after+1
				} else if runs {
					before++
				}
			}
			if 2*before > len(voters) && 2*after <= len(voters) {
				w.failInvariant(invariantHealthCheckSafe, "without %s, %s has %d of %d voters", lost.name, row.Name, after, len(voters))
			}
		}
	}
}
