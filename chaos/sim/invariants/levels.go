package invariants

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// LevelChecker checks that the cell's feature level never falls, that no command needs a higher level, and that a rise loses no
// session or claim.
type LevelChecker struct {
	level    machine.Level   // the level after the previous entry
	rising   bool            // whether the current entry raises the level
	existing []locks.ClaimID // the sessions and claims before the rise
}

// NewLevelChecker returns a checker for a cell that starts at the given level.
func NewLevelChecker(level machine.Level) *LevelChecker { return &LevelChecker{level: level} }

// PrepareRise must be called before m applies an entry that raises its level. known yields all sessions that were ever opened.
func (c *LevelChecker) PrepareRise(m *machine.Machine, known iter.Seq[sessions.ID]) {
	c.rising, c.existing = true, sessionsAndClaims(m, known)
}

// Check implements [Checker].
func (c *LevelChecker) Check(e *AppliedEntry) error {
	before, rising := c.level, c.rising
	c.level, c.rising = e.Machine.Level(), false
	if err := checkLevel(c.level, before, e.Commands); err != nil || !rising {
		return err
	}
	return checkNothingLost(c.existing, e.Machine, e.Commands, e.Output.Events)
}

// checkLevel returns an error if an entry lowered the level from before to l, or has a command that needs a level above l.
func checkLevel(l, before machine.Level, asked []Command) error {
	if l < before {
		return fmt.Errorf("the cell falls from level %d to level %d", before, l)
	}
	for _, c := range asked {
		if needs := machine.MinLevel(c.Op); needs > l {
			return fmt.Errorf("a %T of level %d was proposed at level %d", c.Op, needs, l)
		}
	}
	return nil
}

// sessionsAndClaims lists the open sessions, as claims with sequence number 0, and their claims.
func sessionsAndClaims(m *machine.Machine, known iter.Seq[sessions.ID]) (l []locks.ClaimID) {
	for id := range known {
		if m.Sessions().Get(id) == nil {
			continue
		}
		l = append(l, locks.ClaimID{Session: id})
		for _, c := range append(m.Claims(id), m.Candidacies(id)...) {
			l = append(l, c.ID)
		}
	}
	slices.SortFunc(l, func(a, b locks.ClaimID) int {
		return cmp.Or(cmp.Compare(a.Session, b.Session), cmp.Compare(a.Sequence, b.Sequence))
	})
	return l
}

// checkNothingLost returns an error if a session or claim in had is gone, and no command or event of the entry explains that.
func checkNothingLost(had []locks.ClaimID, m *machine.Machine, asked []Command, events []machine.Event) error {
	given := map[sessions.ID]bool{}
	for _, c := range asked {
		switch o := c.Op.(type) {
		case *machine.EndSession:
			given[o.Session] = true
		case *machine.Release:
			given[o.Session] = true
		case *machine.Cancel:
			given[o.Session] = true
		case *machine.Resign:
			given[o.Session] = true
		case *machine.Transfer:
			given[o.Session] = true
		}
	}
	for _, e := range events {
		given[e.Session] = given[e.Session] || e.Kind == machine.SessionOver || e.Kind == machine.ClaimOver
	}
	for _, id := range had {
		there := m.Sessions().Get(id.Session) != nil
		if id.Sequence != 0 {
			there = m.Locks().Find(id) != nil || m.Elections().Find(id) != nil
		}
		if !there && !given[id.Session] {
			return fmt.Errorf("%v is lost with the rise to level %d", id, m.Level())
		}
	}
	return nil
}
