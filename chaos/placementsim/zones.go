package placementsim

import (
	"math"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode"
)

const zoneLosses = 2

// zones has the zones of the three voters, and then recoveryZone. A learner runs in any of them.
var zones = []string{"east", "west", "north", recoveryZone}

const recoveryZone = "recovery"

// runZoneLosses puts the nodes into zones, and lets an operator place cells. Each time the health check passes, one zone is lost.
func (w *world) runZoneLosses() {
	w.maintaining = true
	for i, n := range w.nodes {
		n.zone, n.labeled = zones[w.rng.IntN(len(zones))], !w.oneIn(4)
		if n.voter {
			n.zone, n.labeled = zones[i], true
		}
	}
	for range zoneLosses {
		w.placeCell()
		w.stepUntil(invariantHealthCheckLive, func() string {
			problems := w.evaluateHealth().Problems()
			if len(problems) == 0 {
				return ""
			}
			if problems[0].GetWhat() == health.KindZone { // Other problems come first, so no cell is moving.
				w.repairZoneProblem(problems[0])
			}
			return problems[0].GetText()
		})
		w.loseZone(w.nodes[w.rng.IntN(len(w.nodes))].zone)
	}
	w.stepUntil(invariantConvergence, w.describeDivergence)
}

// placeCell creates or moves a cell, on nodes that either the operator or package placement chooses.
func (w *world) placeCell() {
	name := cellNames[w.rng.IntN(len(cellNames))]
	switch row := w.latestDirectory().Named(name); {
	case row == nil:
		w.requestPlacement(&api.ChangeCellRequest{Change: api.CellChange_CREATE_CELL, Name: name}, nil)
	case w.oneIn(2):
		w.applyToDirectory(&machine.ChangeCell{Change: machine.MoveCell, Name: name, Number: row.Number, On: w.pickNodes()})
	default:
		from := row.Wanted[w.rng.IntN(len(row.Wanted))].Name
		w.requestPlacement(&api.ChangeCellRequest{Change: api.CellChange_MOVE_CELL, Name: name, From: from},
			machine.SeatNodeNames(row.Wanted))
	}
}

// requestPlacement lets package placement choose the nodes for a request, checks the choice, and applies it. before holds the cell's
// current nodes.
func (w *world) requestPlacement(q *api.ChangeCellRequest, before []string) {
	status, cells := w.survey()
	op, e := placement.Command(placement.Cluster{
		Directory: w.latestDirectory(), Nodes: status.GetNodes(), Cells: cells, Millis: w.wallMillis,
	}, q)
	if e != nil {
		w.countSituation("a placement is rejected")
		return
	}
	w.countSituation("the nodes of a cell are chosen by zone")
	for _, n := range w.nodes {
		if slices.Contains(op.On, n.name) && !slices.Contains(before, n.name) && (n.zone == recoveryZone || !n.labeled) {
			w.failInvariant(invariantPlacementSpreads, "%s is placed on %s, which is outside the voters' zones", op.Name, n.name)
		}
		if len(op.On) >= 3 && w.holdsQuorum(n.zone, op.On) && !w.holdsQuorum(n.zone, before) {
			w.failInvariant(invariantPlacementSpreads, "%s is placed on %v, and depends on zone %s", op.Name, op.On, n.zone)
		}
	}
	if p := w.applyToDirectory(op); p.Code == machine.OK && op.Change == machine.CreateCell {
		w.checkCreation(w.latestDirectory().Find(p.Number))
	}
}

// holdsQuorum reports whether the labeled nodes of a zone are at least half of the given nodes.
func (w *world) holdsQuorum(zone string, names []string) bool {
	inside := 0
	for _, n := range w.nodes {
		if n.labeled && n.zone == zone && slices.Contains(names, n.name) {
			inside++
		}
	}
	return inside > 0 && 2*inside >= len(names)
}

// repairZoneProblem labels the node that a problem names, or else moves the cell to the voters.
func (w *world) repairZoneProblem(p *api.Look) {
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.name == p.GetName() }); i >= 0 {
		w.countSituation("the health check finds a node without a zone")
		w.nodes[i].labeled = true
		return
	}
	w.countSituation("the health check finds a critical zone")
	row := w.latestDirectory().Named(p.GetCell())
	w.applyToDirectory(&machine.ChangeCell{Change: machine.MoveCell, Name: row.Name, Number: row.Number})
}

// loseZone crashes all nodes of a zone, whether they are labeled or not. They return once every cell of three or more nodes has
// committed a new value without them.
func (w *world) loseZone(zone string) {
	w.countSituation("a zone is lost")
	w.tracef("zone %s is lost", zone)
	lost := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.zone != zone })
	for _, n := range lost {
		if n.up {
			n.crash()
		}
		n.restartAt = math.MaxInt
	}
	for _, row := range w.latestDirectory().Cells {
		if c := w.cells[raftnode.GroupID(row.Number)]; !row.Ended && len(row.Wanted) >= 3 {
			c.mustCommit = c.proposed + 1
		}
	}
	w.stepUntil(invariantZoneLoss, w.describePendingCommit)
	for _, n := range lost {
		n.restartAt = 0
	}
}
