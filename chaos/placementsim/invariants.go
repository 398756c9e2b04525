package placementsim

import (
	"fmt"
	"path"
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// These are the invariants, as violations name them.
const (
	invariantOneCellPerName       = "a name has one cell that can commit"
	invariantEntriesSurvive       = "every committed entry outlives every move"
	invariantFileRemoval          = "only the files of a removed member or a deleted cell are removed"
	invariantIncarnationsIsolated = "no state of an earlier incarnation is used"
	invariantTokensRise           = "tokens keep rising when a cell's name is reused"
	invariantIndependentElections = "cells need no directory to elect"
	invariantConvergence          = "members converge on the directory, and reconciliation stops"
	invariantNoSpontaneousFailure = "no step and no replica fails by itself"
	invariantHealthCheckSafe      = "no cell loses its quorum by a step that the health check allows"
	invariantHealthCheckLive      = "the health check allows the next step in the end"
	invariantZoneLoss             = "if the health check passes with three zones, every cell commits without any one zone"
	invariantPlacementSpreads     = "a chosen placement stays in the voters' zones, and makes no zone critical"
)

// cellModel is what the checks know about a cell. The knowledge comes from the replicas and the operator, not from the directory.
type cellModel struct {
	name          string
	firstToken    uint64 // The cell's first fencing token.
	deleted       bool
	previousNodes []string // The cell's nodes before the last move.

	log             []uint64 // The values that any replica has applied.
	proposed        uint64   // The last value that was proposed.
	lastBeforeReuse uint64   // The last proposed value at the time when a new cell took over the name.
	nameReused      bool     // A new cell has taken over the name.
	mustCommit      uint64   // If not 0, this value or a later value must be committed.

	initialMembers []raftnode.Member
	leaders        map[uint64]raftnode.NodeID // By term.
	begun          map[raftnode.NodeID]bool
	removed        map[raftnode.NodeID]bool
	failed         raftnode.NodeID // The replica that has failed permanently, or 0.
	degraded       bool            // The cell has lost a replica.
}

func (w *world) failInvariant(invariant, format string, args ...any) {
	panic(&Violation{invariant, fmt.Sprintf("round %d: ", w.round) + fmt.Sprintf(format, args...)})
}

// checkCreation checks that the first token of a new cell is above all tokens that earlier cells of that name can have issued. An
// earlier cell issues one token for each value, or token blocks up to a minute below the watermark, by clocks that are 30 s ahead.
func (w *world) checkCreation(row *machine.CellRow) {
	m, err := machine.InitialState(machine.Limits{}, row)
	if err != nil {
		panic(err)
	}
	defer m.Close()
	c := &cellModel{
		name:       row.Name,
		firstToken: uint64(m.LastToken()),
		leaders:    map[uint64]raftnode.NodeID{},
		begun:      map[raftnode.NodeID]bool{},
		removed:    map[raftnode.NodeID]bool{},
	}
	for _, old := range w.cellList {
		if old.name != c.name {
			continue
		}
		if most := max(old.firstToken+old.proposed+1, machine.Watermark(w.maxWallMillis-30_000)); c.firstToken < most {
			w.failInvariant(invariantTokensRise, "%s goes on at %d, and may have given %d", c.name, c.firstToken, most)
		}
		if !old.nameReused {
			w.countSituation("a name is used again")
			old.nameReused, old.lastBeforeReuse = true, old.proposed
		}
	}
	w.cells[raftnode.GroupID(row.Number)], w.cellList = c, append(w.cellList, c)
}

func (w *world) nextValue(c *cellModel) uint64 {
	c.proposed++
	return c.proposed
}

// checkAppliedValue compares the next value of a replica with the values that other replicas have applied.
func (w *world) checkAppliedValue(r *replica, value uint64) {
	c, at := r.cell, len(r.values)
	if at < len(c.log) {
		if c.log[at] != value {
			w.failInvariant(invariantEntriesSurvive, "%s on %s has %d as value %d, and another replica %d",
				c.name, r.n.name, value, at, c.log[at])
		}
		return
	}
	if c.nameReused && value > c.lastBeforeReuse {
		w.failInvariant(invariantOneCellPerName, "%s on %s commits after another cell has got its name", c.name, r.n.name)
	}
	c.log = append(c.log, value)
	if value >= c.mustCommit {
		c.mustCommit = 0
	}
}

func (w *world) checkLeader(r *replica, term uint64) {
	if other := r.cell.leaders[term]; other != 0 && other != r.id {
		w.failInvariant(invariantEntriesSurvive, "%s has two leaders in term %d", r.cell.name, term)
	}
	r.cell.leaders[term] = r.id
}

// checkReplicaStart checks that a member that once had data never restarts with an empty state, because the member may have voted.
func (w *world) checkReplicaStart(r *replica) {
	if r.cell.begun[r.id] && !r.incarnation.Begun {
		w.failInvariant(invariantIncarnationsIsolated, "%s bootstraps incarnation %d of %s again",
			r.n.name, r.incarnation.Number, r.cell.name)
	}
	for id := range r.cell.begun {
		if raftnode.SameNode(id, r.id) && id != r.id && !r.incarnation.Begun {
			w.countSituation("a cell comes back to a node")
			return
		}
	}
}

// checkInitialMembers checks that all replicas that bootstrap a cell use the same members.
func (w *world) checkInitialMembers(r *replica, members []raftnode.Member) {
	c := r.cell
	c.begun[r.id] = true
	if r.index != 1 {
		return
	}
	if c.initialMembers != nil && !slices.Equal(c.initialMembers, members) {
		w.failInvariant(invariantEntriesSurvive, "%s begins with %v on %s, and with %v elsewhere",
			c.name, members, r.n.name, c.initialMembers)
	}
	c.initialMembers = members
}

func (w *world) checkRemoval(n *node, x raftnode.Incarnation) {
	if c := w.cells[x.Group]; !c.deleted && !c.removed[raftnode.ReplicaID(n.id, x.Number)] {
		w.failInvariant(invariantFileRemoval, "%s removes incarnation %d of %s, which is a member or can become one",
			n.name, x.Number, c.name)
	}
}

// runWithoutDirectory stops the faults and makes the directory unavailable. Every intact cell must still commit, even if all nodes
// restart with nothing but their disks.
func (w *world) runWithoutDirectory() {
	w.faultsOver, w.directoryDown = true, true
	restart := w.oneIn(3)
	for _, n := range w.nodes {
		if n.up && restart {
			n.crash()
		}
		n.view, n.crashIn, n.cutUntil, n.staleUntil, n.restartAt = 0, 0, 0, 0, 0
	}
	for _, c := range w.cellList {
		if len(c.log) > 0 && !c.deleted && !c.degraded {
			w.countSituation("a cell has to commit without the directory")
			c.mustCommit = c.proposed + 1
		}
	}
	w.stepUntil(invariantIndependentElections, w.describePendingCommit)
}

// describePendingCommit names a cell that has yet to commit a required value, or returns "".
func (w *world) describePendingCommit() string {
	for _, c := range w.cellList {
		if c.mustCommit != 0 {
			return c.name + " commits nothing"
		}
	}
	return ""
}

// awaitConvergence makes the directory available again, and waits until all cells match the directory.
func (w *world) awaitConvergence() {
	w.directoryDown = false
	w.stepUntil(invariantConvergence, func() string {
		w.repairFailedReplicas()
		return w.describeDivergence()
	})
	if err := w.directory.Check(); err != nil {
		w.failInvariant(invariantConvergence, "%v", err)
	}
}

// stepUntil runs rounds until pending returns "". After maxWaitRounds, it reports a violation of the invariant.
func (w *world) stepUntil(invariant string, pending func() string) {
	for end := w.round + maxWaitRounds; ; w.runRound() {
		what := pending()
		if what == "" {
			return
		}
		if w.round >= end {
			w.failInvariant(invariant, "%s", what)
		}
	}
}

// describeDivergence describes a difference between the nodes and the directory, or returns "" if the nodes have converged.
func (w *world) describeDivergence() string {
	has := map[*node][]string{}
	for _, row := range w.latestDirectory().Cells {
		if len(row.Leaving)+len(row.Left) > 0 {
			return "seats of " + row.Name + " are still to go"
		}
		var wanted []raftnode.NodeID
		for _, s := range row.Wanted {
			wanted = append(wanted, raftnode.ReplicaID(raftnode.NodeID(s.Node), s.Incarnation))
		}
		slices.Sort(wanted)
		for _, id := range wanted {
			n := w.nodeOf(id)
			if n == nil {
				return row.Name + " wants a node that is gone"
			}
			has[n] = append(has[n], row.Name)
			r := n.findReplica(raftnode.GroupID(row.Number))
			if r == nil || r.Replica == nil || r.id != id || len(r.values) < len(r.cell.log) {
				return n.name + " lacks " + row.Name + ", or some of its values"
			}
			s := r.Status()
			if s.Leader == 0 || s.Joint || len(s.Members) != len(wanted) || !slices.Equal(slices.Sorted(slices.Values(s.Voters)), wanted) {
				return row.Name + " on " + n.name + " has no leader, or other members"
			}
		}
	}
	for _, n := range w.nodes {
		list, _ := n.incarnations.List()
		if !n.up || n.visibleDirectory() != w.latestDirectory() || len(list) != len(has[n]) || len(n.nextSteps()) > 0 {
			return n.name + " has unexpected incarnations or pending steps"
		}
		for _, name := range cellNames {
			if list, _ := n.fs.List(path.Join(n.incarnations.Dir(name), "log")); len(list) > 0 && !slices.Contains(has[n], name) {
				return n.name + " keeps files of " + name
			}
		}
	}
	return ""
}
