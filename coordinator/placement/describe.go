package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// defaultCellNumber is the default cell's number in the directory.
const defaultCellNumber = 1

// NoDiskSpace is the prefix of the problem text of a new replica whose data does not fit on its node's disk.
const NoDiskSpace = "not enough disk space"

// Describe builds the list of cells from the directory, the members of the default cell, and the replicas that those members
// have reported. A node counts as reachable if it has reported its replica of the default cell.
func Describe(d *machine.Directory, nodes []*api.NodeStatus, replicas []*api.CellReplica) *api.ListCellsResponse {
	byCell, endpoints := map[uint64][]*api.CellReplica{}, map[string]string{}
	for _, r := range replicas {
		byCell[r.GetNumber()] = append(byCell[r.GetNumber()], r)
	}
	first := &machine.CellRow{Number: defaultCellNumber, Name: machine.DefaultCell}
	for _, n := range nodes {
		endpoints[n.GetName()] = cmp.Or(n.GetEndpoint(), endpoints[n.GetName()])
		if !n.GetLearner() {
			first.Wanted = append(first.Wanted, machine.Seat{Name: n.GetName()})
		}
	}
	responded := func(node string) bool {
		return slices.ContainsFunc(byCell[defaultCellNumber], func(r *api.CellReplica) bool { return r.GetNode() == node })
	}
	var list []*api.CellInfo
	for _, c := range append([]*machine.CellRow{first}, d.Cells...) {
		if !c.Ended {
			list = append(list, describeCell(c, byCell[c.Number], responded, endpoints))
		}
	}
	slices.SortFunc(list[1:], func(a, b *api.CellInfo) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return &api.ListCellsResponse{Cells: list}
}

func describeCell(
	c *machine.CellRow, replicas []*api.CellReplica, responded func(node string) bool, endpoints map[string]string,
) *api.CellInfo {
	slices.SortFunc(replicas, func(a, b *api.CellReplica) int { return cmp.Compare(a.GetNode(), b.GetNode()) })
	var leader, newest *api.CellReplica
	for _, r := range replicas {
		if r.GetRole() == "leader" && r.GetTerm() >= leader.GetTerm() {
			leader = r
		}
		if r.GetApplied() > newest.GetApplied() {
			newest = r
		}
	}
	info := &api.CellInfo{
		Name:          c.Name,
		Number:        c.Number,
		Leader:        leader.GetNode(),
		Nodes:         machine.SeatNodeNames(c.Wanted),
		Leaving:       machine.SeatNodeNames(c.Leaving),
		Follows:       len(c.On) == 0,
		Sessions:      newest.GetSessions(),
		Locks:         newest.GetLocks(),
		StateBytes:    newest.GetStateBytes(),
		QuotaBytes:    cmp.Or(newest.GetQuotaBytes(), uint64(c.Settings.QuotaBytes)),
		Rights:        newest.GetRights(),
		CreatedUnixMs: c.CreatedMillis,
		AdminPending:  newest.GetAdminResets() < c.Adoptions,
		Replicas:      replicas,
		Settled:       leader != nil && len(c.Leaving) == 0 && len(leader.GetVoters()) == len(c.Wanted),
	}
	info.Unjoined = slices.DeleteFunc(slices.Clone(c.On), func(name string) bool { return slices.Contains(info.Nodes, name) })
	var problems []string
	if leader == nil {
		problems = append(problems, "no leader")
	}
	if leader.GetState() == "read-only" {
		problems = append(problems, "writes that add data are rejected: see "+shellcmd.Format("conch --cell=%s status", c.Name))
	}
	for _, s := range c.Wanted {
		r := replicaOf(replicas, s)
		switch {
		case !responded(s.Name):
			problems = append(problems, s.Name+" is unreachable")
		case strings.HasPrefix(r.GetProblem(), NoDiskSpace):
			info.Settled = false
			problems = append(problems,
				fmt.Sprintf("%s has %s; free disk space there, or choose other nodes with %s", s.Name, r.GetProblem(), moveCommand(c.Name)))
		case r.GetState() == "disk-full" && !isRunningVoter(r):
			info.Settled = false
			problems = append(problems,
				fmt.Sprintf("%s has %s for its new replica; free disk space there, or choose other nodes with %s",
					s.Name, NoDiskSpace, moveCommand(c.Name)))
		case r.GetProblem() != "" && len(c.Wanted) > 1:
			problems = append(problems, fmt.Sprintf("failed on %s: %s; to rebuild that replica, run %s",
				s.Name, r.GetProblem(), shellcmd.Format("conch cells move %s %s %s", c.Name, s.Name, s.Name)))
		case r.GetProblem() != "":
			problems = append(problems, fmt.Sprintf("failed on %s: %s", s.Name, r.GetProblem()))
		case isRunningVoter(r):
			info.Endpoints = append(info.Endpoints, endpoints[s.Name])
		default:
			info.Settled = false
		}
		info.Settled = info.Settled && (c.Number == defaultCellNumber || slices.Contains(leader.GetVoters(), uint32(s.Incarnation)))
	}
	established := newest.GetTerm() > 1
	if leader == nil && established && c.Number != defaultCellNumber && 2*len(info.Endpoints) <= len(c.Wanted) {
		problems = append(problems, fmt.Sprintf("the responding node may only be cut off, so check that no other node has a leader; "+
			"if none has, and most replicas are permanently lost, stop %s and run on its machine: %s",
			newest.GetNode(), shellcmd.Format("conch --cell=%s members recover", c.Name)))
	}
	info.Problem = strings.Join(problems, "; ")
	return info
}

// replicaOf returns the reported status of the replica assigned by s, or nil.
func replicaOf(replicas []*api.CellReplica, s machine.Seat) *api.CellReplica {
	for _, r := range replicas {
		if r.GetNode() == s.Name && r.GetStay() == uint32(s.Incarnation) {
			return r
		}
	}
	return nil
}

// isRunningVoter reports whether a replica is running and knows that it is a voter.
func isRunningVoter(r *api.CellReplica) bool { return r.GetRole() != "" && r.GetRole() != "learner" }

// findCellInfo returns the cell with the given number from the list, or nil.
func findCellInfo(list *api.ListCellsResponse, number uint64) *api.CellInfo {
	for _, c := range list.GetCells() {
		if c.GetNumber() == number {
			return c
		}
	}
	return nil
}

// WhyNotRemovable explains why a node cannot be removed from the cluster yet, or returns "" if it can. A removed node stops immediately,
// so every cell must be able to continue without it.
func WhyNotRemovable(d *machine.Directory, list *api.ListCellsResponse, node machine.Node) string {
	var named []string
	why := ""
	for _, c := range d.Cells {
		if !c.Seated(node.ID) {
			continue
		}
		info, others := findCellInfo(list, c.Number), 0
		for _, s := range c.Wanted {
			if s.Node != node.ID && isRunningVoter(replicaOf(info.GetReplicas(), s)) {
				others++
			}
		}
		switch {
		case len(c.On) > 0:
			named = append(named, c.Name)
		case !info.GetSettled():
			why = fmt.Sprintf("cell %s has no leader, or its membership is changing: check conch cells ls, and retry", c.Name)
		case 2*others <= len(c.Wanted):
			why = fmt.Sprintf("cell %s would lose quorum, with %d of its %d nodes left: first run %s",
				c.Name, others, len(c.Wanted), moveCommand(c.Name))
		}
	}
	if len(named) > 0 {
		return fmt.Sprintf("the node still hosts cells (%.200s): first run %s",
			strings.Join(named, ", "), shellcmd.Format("conch members drain %s", node.Name))
	}
	return why
}

// moveCommand returns the command that places a cell on other nodes.
func moveCommand(cell string) string { return shellcmd.Format("conch cells move %s --on=NODES", cell) }
