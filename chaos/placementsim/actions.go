package placementsim

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

var cellNames = []string{"a", "b"}

// takeRandomAction may inject a fault or send an operator's request in this round.
func (w *world) takeRandomAction() {
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	switch k := w.rng.IntN(100); {
	case k < 3 && n.up:
		w.countSituation("a node crashes")
		n.crash()
	case k < 5:
		n.crashIn = 1 + w.rng.IntN(40)
	case k < 8:
		w.countSituation("a node is cut off")
		n.cutUntil = w.round + w.rng.IntN(25)
	case k < 12:
		w.countSituation("a node sees the directory late")
		n.staleUntil = w.round + w.rng.IntN(faultRounds)
	case k < 14:
		w.countSituation("a node sees an older directory")
		n.view, n.staleUntil = w.rng.IntN(n.view+1), w.round+w.rng.IntN(10)
	case k < 15:
		w.directoryDown = !w.directoryDown
	case k < 17:
		w.loseReplicaOrNode(n)
	case w.directoryDown:
	case k < 18:
		w.wallMillis -= w.rng.Int64N(100_000_000)
	case k < 19 && w.oneIn(3):
		w.countSituation("the directory is recovered in place")
		if err := w.directory.Renew(machine.Renewal{CellIncarnation: 1, Millis: w.wallMillis, Above: 1, InPlace: true}); err != nil {
			panic(err)
		}
		w.recordDirectoryVersion()
	case k < 25:
		w.createCell()
	case k < 38:
		w.changeCell()
	}
}

// pickNodes returns random nodes for a cell. A nil result selects the voters.
func (w *world) pickNodes() (on []string) {
	size := 3
	if w.oneIn(5) {
		return nil
	}
	if !w.mayLose && w.oneIn(2) {
		size = 1 + w.rng.IntN(4)
	}
	for _, i := range w.rng.Perm(len(w.nodes))[:size] {
		on = append(on, w.nodes[i].name)
	}
	slices.Sort(on)
	return on
}

// createCell asks the directory to create a cell. The few names are reused after their cells are deleted.
func (w *world) createCell() {
	op := &machine.ChangeCell{Change: machine.CreateCell, Name: cellNames[w.rng.IntN(4)/3], On: w.pickNodes()}
	if !w.mayLose && w.oneIn(5) {
		op.Backup, op.Holder = 1, w.nodes[w.rng.IntN(len(w.nodes))].name
	}
	if p := w.applyToDirectory(op); p.Code == machine.OK {
		w.checkCreation(w.latestDirectory().Find(p.Number))
	} else if w.latestDirectory().Named(op.Name) == nil {
		w.countSituation("a name is refused while its cell may commit")
	}
}

// changeCell moves, copies or deletes a cell.
func (w *world) changeCell() {
	row := w.latestDirectory().Named(cellNames[w.rng.IntN(4)/3])
	if row == nil {
		w.createCell()
		return
	}
	c, op := w.cells[raftnode.GroupID(row.Number)], &machine.ChangeCell{Change: machine.MoveCell, Name: row.Name, Number: row.Number}
	switch k := w.rng.IntN(10); {
	case k < 2:
		op.Change, c.deleted = machine.DeleteCell, true
	case k < 4 && !w.mayLose:
		w.countSituation("a node gets a new copy")
		op.Change, op.Incarnation = machine.CopyCell, row.Wanted[w.rng.IntN(len(row.Wanted))].Incarnation
	case k < 6 && len(row.Leaving) > 0:
		w.countSituation("a cell is moved back before it has moved")
		op.On, c.previousNodes = c.previousNodes, row.On
	default:
		op.On, c.previousNodes = w.pickNodes(), row.On
	}
	w.applyToDirectory(op)
}

// loseReplicaOrNode makes a replica fail while its node keeps running, or replaces the node. Each cell keeps its quorum.
func (w *world) loseReplicaOrNode(n *node) {
	if !w.mayLose || w.lost || w.directoryDown || len(n.replicas) == 0 {
		return
	}
	w.lost = true
	if w.oneIn(2) {
		r := n.replicas[w.rng.IntN(len(n.replicas))]
		w.countSituation("a replica fails")
		w.tracef("%s: the replica of %d fails", n.name, r.incarnation.Group)
		r.cell.failed, r.cell.degraded = r.id, true
		_ = r.close() // The node may crash during the close.
		return
	}
	for _, row := range w.latestDirectory().Cells {
		w.cells[raftnode.GroupID(row.Number)].degraded = true
		if len(row.Leaving) > 0 {
			w.countSituation("a node is replaced during a move")
		}
	}
	w.tracef("%s is replaced", n.name)
	n.crash()
	w.nodes[slices.Index(w.nodes, n)] = newNode(w, n.name, n.voter)
	w.applyToDirectory(&machine.NoteNodes{})
}

// repairFailedReplicas requests a new copy of each failed replica, as conch cells ls advises the operator to do.
func (w *world) repairFailedReplicas() {
	for _, row := range w.latestDirectory().Cells {
		failed := w.cells[raftnode.GroupID(row.Number)].failed
		if failed != 0 && slices.ContainsFunc(row.Wanted, func(s machine.Seat) bool { return s.Incarnation == failed.Incarnation() }) {
			w.applyToDirectory(&machine.ChangeCell{
				Change: machine.CopyCell, Name: row.Name, Number: row.Number, Incarnation: failed.Incarnation(),
			})
		}
	}
}
