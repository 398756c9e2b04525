package cell

import (
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/record"
)

// The cell's level rises by itself once every member supports a higher one:
//
//  1. Each node reports the highest level that its program supports, and its floor: the
//     lowest level that a program must support to open its data.
//  2. The leader asks for a higher floor once every member, learners too, has recently
//     reported a higher level, and no change of the members is in progress.
//  3. Each node writes its floor to disk and reports it. From then on, older programs refuse
//     the directory.
//  4. Once all floors are raised, the leader checks the members again and proposes an entry
//     of the new level. A node that joins later must support it.
//
// Step 1 alone is not enough, because a node may be downgraded after its report.

const (
	// levelEvery is how often a node reports its level while the cell is below the newest
	// one, and levelIdle how often otherwise.
	levelEvery = 250 * time.Millisecond
	levelIdle  = 5 * time.Second
	// levelOld is the age from which a report does not count.
	levelOld = 1100 * time.Millisecond
)

// Standing is a node's report of its level.
type Standing struct {
	Can   machine.Level // the highest that it supports; 0: not reported, as by the first release
	Floor machine.Level // below which no program may open its data
	Held  bool          // an operator holds it at Can, though its program knows more
	At    time.Duration // when the report arrived
}

// levels is a node's part in raising the level.
type levels struct {
	*core
	own        Standing
	others     map[raftnode.NodeID]Standing
	wanted     machine.Level // the floor that the leader asked for, while it is being written
	next       machine.Level // leader: of the entries to come, once all floors are raised
	proposed   bool          // an entry of it is under way
	reportedAt time.Duration
}

func newLevels(c *core) levels {
	can, floor := machine.Newest, max(c.cfg.Floor, machine.Released)
	if c.cfg.MaxLevel != 0 {
		can = min(can, max(c.cfg.MaxLevel, floor))
	}
	return levels{
		core: c, own: Standing{Can: can, Floor: floor, Held: can < machine.Newest},
		others: map[raftnode.NodeID]Standing{}, reportedAt: -levelIdle,
	}
}

// Levels returns the latest reports of this node and the others. Nodes that never reported
// are absent.
func (l *levels) Levels() (own Standing, others map[raftnode.NodeID]Standing) {
	return l.own, l.others
}

// Floored must be called once the floor given to RaiseFloor is on disk.
func (l *levels) Floored(floor machine.Level) {
	l.own.Floor = max(l.own.Floor, floor)
	l.wanted = 0
	l.report()
	l.raise()
}

// NotFloored must be called when writing the floor failed. The next request of the leader
// retries it.
func (l *levels) NotFloored() { l.wanted = 0 }

// sweep reports the level, and raises that of the cell when all members are ready.
func (l *levels) sweep() {
	every := levelIdle
	if l.machine.Level() < machine.Newest {
		every = levelEvery
	}
	if l.now-l.reportedAt >= every {
		l.report()
	}
	l.raise()
}

// report sends the level to all other members.
func (l *levels) report() {
	if l.cfg.Members == nil {
		return
	}
	l.reportedAt = l.now
	members, _ := l.cfg.Members()
	ask := machine.Level(0)
	if l.leading {
		ask, _ = l.reachable()
	}
	b := record.AppendBool([]byte{messageLevel, byte(l.own.Can), byte(l.own.Floor)}, l.own.Held)
	b = append(b, byte(ask))
	for _, id := range members {
		if id != l.cfg.Self {
			l.cfg.Send(id, b) // a lost report is followed by the next one
		}
	}
}

// receive keeps the report of another node. It ignores further bytes, which a later
// program may send.
func (l *levels) receive(from raftnode.NodeID, r *record.Reader) {
	s := Standing{Can: machine.Level(r.Byte()), Floor: machine.Level(r.Byte()), Held: r.Bool(), At: l.now}
	ask := machine.Level(r.Byte())
	if r.Err() != nil || len(l.others) >= 256 && l.others[from].At == 0 {
		return
	}
	l.others[from] = s
	if from == l.leader && ask != 0 {
		l.raiseFloor(ask)
	}
	l.raise()
}

// raiseFloor has a floor written, once.
func (l *levels) raiseFloor(to machine.Level) {
	if to > l.own.Can || to <= l.own.Floor || to <= l.wanted {
		return
	}
	l.wanted = to
	l.cfg.RaiseFloor(to)
}

// together returns the highest level that all members support, and the lowest of
// their floors; zeros if a member has not reported lately.
func (l *levels) together(members []raftnode.NodeID) (can, floor machine.Level) {
	can, floor = l.own.Can, l.own.Floor
	for _, id := range members {
		if id == l.cfg.Self {
			continue
		}
		s, reported := l.others[id]
		if !reported || l.now-s.At > levelOld {
			return 0, 0
		}
		can = min(can, s.Can)
		floor = min(floor, s.Floor)
	}
	return can, floor
}

// LevelLimit returns the highest level that the rest of the cluster allows for this cell: see [Config.ClusterLevel].
func (l *levels) LevelLimit() machine.Level {
	if l.cfg.ClusterLevel == nil {
		return machine.Newest
	}
	return l.cfg.ClusterLevel()
}

// reachable returns the level to which the cell could rise, 0 for none, and whether all
// floors allow it.
func (l *levels) reachable() (to machine.Level, floored bool) {
	members, changing := l.cfg.Members()
	to, floor := l.together(members)
	to = min(to, l.LevelLimit())
	if changing || to <= l.Level() {
		return 0, false
	}
	return to, floor >= to
}

// raise asks for the floors that are missing.
func (l *levels) raise() {
	if !l.leading || l.cfg.Members == nil || l.own.Can <= l.Level() {
		return
	}
	to, floored := l.reachable()
	if !floored && l.wanted < to && l.own.Floor < to {
		l.raiseFloor(to)
		l.report() // which asks the others
	}
}

// rise begins with entries of a higher level once all floors are raised. It runs when
// entries are about to be proposed, since a member may have been added just before. A
// node that is added later must know [Cell.Level].
func (l *levels) rise() {
	if l.cfg.Members == nil || l.own.Floor <= l.Level() {
		return
	}
	if to, floored := l.reachable(); floored {
		l.next, l.proposed = to, false
	}
}

// stepBack forgets what was under way: another leader begins anew.
func (l *levels) stepBack() { l.next, l.proposed = 0, false }

// Level is that of the entries that this leader proposes. A node that is about to
// join must know it, and have a floor that is no lower.
func (l *levels) Level() machine.Level { return max(l.machine.Level(), l.next) }

// rising reports whether an entry is needed only to raise the level.
func (l *levels) rising() bool { return l.next > l.machine.Level() && !l.proposed }

// propose returns the level of an entry that is about to be proposed.
func (l *levels) propose() machine.Level {
	l.proposed = l.next > l.machine.Level()
	return l.Level()
}

// dropped notes that an entry will not be in the log: it may have been the one that raises the level.
func (l *levels) dropped() { l.proposed = false }
