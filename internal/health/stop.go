package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// StopCheck is the effect of stopping a node. The lists contain cell names, unless stated otherwise.
type StopCheck struct {
	// Blocking lists the cells of three or more voters that are not shown to keep their quorum. Reasons has a sentence for each.
	Blocking, Reasons []string
	// SmallCells lists the node's cells that have fewer than three voters. They are unavailable while the node is down.
	SmallCells []string
	// NoQuorum lists the cells that are confirmed to have lost quorum.
	NoQuorum []string
	// InTransition is set if the result for a blocking cell may differ in a moment.
	InTransition bool
	// Reachable is set if the node responded to a survey.
	Reachable bool
	// Member is set if the cluster has a node of this name.
	Member bool
	// RestartProblems says why the node could not start again.
	RestartProblems []string
}

// Evidence is what a client has found out by asking several nodes.
type Evidence struct {
	// Views has the report of each node that responded. It must not be empty.
	Views []*Report
	// Down lists the members that are known not to vote, because they refuse connections or have no data.
	Down []string
}

// StopAssessment is a [StopCheck], and what further evidence could change it.
type StopAssessment struct {
	StopCheck
	// Proven is set if the node can be stopped, whatever the nodes without a view would report.
	Proven bool
	// Pending is set if newer views from the same nodes may change the result.
	Pending bool
	// Unknown lists the members that block the stop because they may be running out of everyone's sight.
	Unknown []string
}

// cellVerdict is the effect of stopping a node on one cell. The zero value means that the cell keeps its quorum.
type cellVerdict struct {
	small, noQuorum bool
	blocker         string // why the node must not stop
	unsettled       bool   // the blocker may disappear in a moment
	unknown         []string
}

// Stop returns the effect of stopping a node. One view can show that a cell keeps its quorum, but only all views together can
// show that a cell has lost it: a node that is cut off sees no quorum either.
func (e Evidence) Stop(node string) StopAssessment {
	newest := slices.MaxFunc(e.Views, compareViews)
	j := StopAssessment{Reachable: e.responded(node), Member: newest.member(node) != nil}
	for _, c := range newest.Cells {
		v := e.assessCell(newest, c, node)
		j.add(c.Name, v)
		j.Unknown = union(j.Unknown, v.unknown)
	}
	checking := false
	for _, view := range e.Views {
		j.RestartProblems = union(j.RestartProblems, view.restartProblems(node))
		checking = checking || view.awaitsSelfCheck(node)
	}
	checking = checking && !slices.ContainsFunc(e.Views, func(view *Report) bool { return view.hasSelfCheck(node) })
	j.Pending = j.InTransition || (checking && len(j.RestartProblems) == 0)
	// A backlog outlasts the check, and polling would add to the nodes' load, so it does not make the result pending.
	if busy := e.nodesWithBacklog(); len(busy) > 0 && len(j.Blocking) == 0 && j.Reachable && newest.toleratesFailure() {
		j.add(DefaultCell, cellVerdict{unsettled: true, blocker: fmt.Sprintf(
			"many clients are still reconnecting to %s, so a failover could cost holders their locks: try again, and add CPUs if this lasts",
			strings.Join(busy, ", "))})
	}
	j.Proven = newest.proving && newest.status.GetLeader() != "" && !j.Pending && len(j.Blocking)+len(j.NoQuorum) == 0
	return j
}

// Stop returns the effect of stopping a node according to this report alone, in which a node that has not responded counts as down.
// That is sound only for a report from a node with a quorum.
func (r *Report) Stop(node string) StopCheck {
	var s StopCheck
	for _, c := range r.Cells {
		v := cellVerdict{noQuorum: true}
		if c.HasQuorum() {
			v = r.assessCell(c, node)
		}
		s.add(c.Name, v)
	}
	s.Reachable, s.Member = r.responded[node], r.member(node) != nil
	return s
}

func (s *StopCheck) add(cell string, v cellVerdict) {
	switch {
	case v.blocker != "":
		s.Blocking = append(s.Blocking, cell)
		s.Reasons = append(s.Reasons, v.blocker)
		s.InTransition = s.InTransition || v.unsettled
	case v.noQuorum:
		s.NoQuorum = append(s.NoQuorum, cell)
	case v.small:
		s.SmallCells = append(s.SmallCells, cell)
	}
}

// compareViews orders views by how recent their lists of members and cells are.
func compareViews(a, b *Report) int {
	own := func(r *Report) (led int, term, applied uint64) {
		if r.status.GetLeader() != "" {
			led = 1
		}
		replica := r.Cells[0].replicaOn(r.status.GetNode())
		return led, replica.GetTerm(), replica.GetApplied()
	}
	ledA, termA, appliedA := own(a)
	ledB, termB, appliedB := own(b)
	return cmp.Or(cmp.Compare(ledA, ledB), cmp.Compare(termA, termB), cmp.Compare(appliedA, appliedB))
}

func (e Evidence) responded(node string) bool {
	return slices.ContainsFunc(e.Views, func(view *Report) bool { return view.responded[node] })
}

// nodesWithBacklog returns the nodes that cannot keep up with the TLS handshakes of their clients, or expect many handshakes soon.
func (e Evidence) nodesWithBacklog() (nodes []string) {
	for _, view := range e.Views {
		for _, m := range view.Members() {
			if view.hasSelfCheck(m.GetName()) && view.nodeProof(m.GetName()).GetHandshakesBackedUp() {
				nodes = union(nodes, []string{m.GetName()})
			}
		}
	}
	return nodes
}

// toleratesFailure reports whether the default cell has a quorum and enough voters to outlive a node, so that holders can fail over.
func (r *Report) toleratesFailure() bool { return r.Cells[0].HasQuorum() && !r.Cells[0].isSmall() }

// assessCell returns the verdict for a cell of the newest view.
func (e Evidence) assessCell(newest *Report, c *Cell, node string) cellVerdict {
	views := slices.DeleteFunc(slices.Clone(e.Views), func(view *Report) bool {
		return view.Cell(c.Name) == nil || !view.Cell(c.Name).HasQuorum()
	})
	if len(views) == 0 {
		return e.confirmNoQuorum(newest, c, node)
	}
	// Only the best views count: a view with a leader beats one without, a later leader an earlier one, and a proof a mere report.
	byQuality := func(a, b *Report) int {
		x, y := a.Cell(c.Name), b.Cell(c.Name)
		return cmp.Or(cmp.Compare(x.leaderTerm(), y.leaderTerm()), compareBools(x.isPlacedLike(c), y.isPlacedLike(c)),
			compareBools(a.proving, b.proving))
	}
	best := slices.MaxFunc(views, byQuality)
	if !best.Cell(c.Name).isPlacedLike(c) {
		return cellVerdict{blocker: fmt.Sprintf("the nodes disagree about the voters of cell %s", c.Name), unsettled: true}
	}
	verdict := best.assessCell(best.Cell(c.Name), node)
	for _, view := range views {
		if byQuality(view, best) != 0 {
			continue
		}
		other := view.assessCell(view.Cell(c.Name), node)
		if other.blocker == "" {
			return other
		}
		if view.status.GetNode() == view.Cell(c.Name).Leader { // the leader knows its followers best
			verdict = other
		}
	}
	return verdict
}

// confirmNoQuorum returns the verdict for a cell that has no quorum in any view.
func (e Evidence) confirmNoQuorum(newest *Report, c *Cell, node string) cellVerdict {
	voters := union(c.assignedNodes, c.leavingNodes)
	// A node without a leader of the default cell may not know all members and cells, so any node may be a voter.
	if c.Name != DefaultCell && (c.isSmall() || !slices.Contains(voters, node)) {
		return cellVerdict{noQuorum: true}
	}
	for _, view := range e.Views {
		if follower := view.Cell(c.Name).servingNode(); follower != "" {
			return cellVerdict{
				blocker:   fmt.Sprintf("cell %s has a leader according to %s, but the leader does not respond", c.Name, follower),
				unsettled: true,
			}
		}
	}
	unknown := slices.DeleteFunc(without(voters, e.Down...), e.responded)
	// If the default cell has a quorum, its view is not that of a cut-off node, and a node in that view has no part in a hidden quorum.
	if !isMajority(len(unknown), c.voters) || (newest.Cells[0].Leader != "" && newest.responded[node]) {
		return cellVerdict{noQuorum: true}
	}
	return cellVerdict{unknown: unknown, unsettled: true, blocker: fmt.Sprintf(
		"cell %s may have a quorum on %s, which did not respond: the responding nodes may be cut off; retry with other --endpoints",
		c.Name, strings.Join(unknown, ", "))}
}

// assessCell returns the verdict for a cell that has a quorum in this view.
func (r *Report) assessCell(c *Cell, node string) cellVerdict {
	reachable := r.responded[node]
	others := without(c.stableVoters(), node)
	switch {
	case c.Name == DefaultCell && c.Leader != "" && r.status.GetLeader() == "":
		return cellVerdict{unsettled: true, blocker: fmt.Sprintf(
			"%s is out of contact with the leader, and may not know all cells: connect to another node", r.status.GetNode())}
	case !c.mayVote(node, reachable):
		return cellVerdict{}
	case c.isSmall():
		return cellVerdict{small: true}
	case !reachable && isMajority(len(c.running), c.voters) && !r.proving:
		return cellVerdict{}
	case c.Leader == "" || c.joint:
		return cellVerdict{blocker: r.describe(c), unsettled: true}
	case !c.isQuorum(others):
		// If the node has just stopped, the others are about to catch up with a new leader, or the leader is about to step down.
		return cellVerdict{blocker: r.describe(c), unsettled: !reachable || !isMajority(len(c.running), c.voters)}
	case !r.proving:
		return cellVerdict{}
	}
	return r.checkProofs(c, others)
}

// mayVote reports whether the cell may be counting a node's vote. A node that did not respond may still be voting. So may a replica
// that reports the role of a learner during its promotion or removal, unless the leader's list of voters rules that out.
func (c *Cell) mayVote(node string, reachable bool) bool {
	placed, replica := slices.Contains(union(c.assignedNodes, c.leavingNodes), node), c.replicaOn(node)
	switch {
	case slices.Contains(c.running, node):
		return true
	case !reachable:
		return placed
	case replica.GetRole() != "learner":
		return false
	case c.Name == DefaultCell: // this cell neither numbers its replicas nor lists its leaving nodes
		return placed || c.joint
	case c.Leader == "" || c.joint:
		return placed
	}
	return slices.Contains(c.replicaOn(c.Leader).GetVoters(), replica.GetStay())
}

// isQuorum reports whether voters form a quorum, now and after the cell has removed surplus voters.
func (c *Cell) isQuorum(voters []string) bool {
	staying := len(voters) - len(without(voters, c.assignedNodes...))
	return isMajority(len(voters), c.voters) && (c.voters <= len(c.assignedNodes) || isMajority(staying, len(c.assignedNodes)))
}

func (c *Cell) isSmall() bool { return max(c.voters, len(c.assignedNodes)) < MinTolerantVoters }

// leaderTerm returns the term of the cell's leader, or 0 if there is no leader.
func (c *Cell) leaderTerm() uint64 {
	if c.Leader == "" {
		return 0
	}
	return max(1, c.replicaOn(c.Leader).GetTerm())
}

// isPlacedLike reports whether two views of a cell agree about its nodes.
func (c *Cell) isPlacedLike(other *Cell) bool {
	return slices.Equal(c.assignedNodes, other.assignedNodes) && slices.Equal(c.leavingNodes, other.leavingNodes)
}

// servingNode returns a node whose replica follows a leader, or "". c may be nil.
func (c *Cell) servingNode() string {
	if c == nil {
		return ""
	}
	for _, replica := range c.replicas {
		if Serves(replica.GetState()) {
			return replica.GetNode()
		}
	}
	return ""
}

// union returns the sorted names that are in either list.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
