package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	markedDisconnected = coverage.Register("session marked as disconnected")
	markContradicted   = coverage.Register("mark cleared by a node that has the session's stream")
	markClearedByRenew = coverage.Register("mark cleared by a keep-alive")
	GrantedAfterReturn = coverage.Register("claim granted after it had been set aside")
)

// PresenceChecker checks that a session is marked as disconnected exactly from a node's report until the next contrary report or
// keep-alive, and that the claims and candidates which it had at the report are not granted in that time. It must follow
// SequenceChecker.
type PresenceChecker struct {
	accepted  map[locks.ClaimID]uint64 // the number of each claim and candidate, in order of acceptance from 1
	open      map[sessions.ID]bool
	marked    map[sessions.ID]bool
	asideUpTo map[sessions.ID]uint64 // the claims of a session are set aside up to this number
	wasAside  map[sessions.ID]uint64 // the highest value that asideUpTo has had
}

// presenceChange says that from some moment within an entry, the waiting claims of a session are set aside up to a number.
type presenceChange struct {
	afterRevision uint64 // the grants of later revisions follow the change
	session       sessions.ID
	asideUpTo     uint64 // 0 if all claims of the session return
}

// NewPresenceChecker returns a checker for an empty log.
func NewPresenceChecker() *PresenceChecker {
	return &PresenceChecker{
		accepted: map[locks.ClaimID]uint64{}, open: map[sessions.ID]bool{}, marked: map[sessions.ID]bool{},
		asideUpTo: map[sessions.ID]uint64{}, wasAside: map[sessions.ID]uint64{},
	}
}

// Check implements [Checker].
func (c *PresenceChecker) Check(e *AppliedEntry) error {
	// 1. The header's keep-alives and expiries precede all commands.
	for _, event := range e.Output.Events {
		switch {
		case event.Kind == machine.Alive && c.marked[event.Session]:
			e.cover(markClearedByRenew)
			c.recordChange(e, event.Session, false, event.Revision)
		case event.Kind == machine.SessionOver && event.Why == locks.Expired && !e.ReportsDeath(event.Session):
			delete(c.open, event.Session)
		}
	}

	// 2. Follow the commands in order. No node repeats a report, so access control must not reject one.
	for _, command := range e.outdated {
		if o, ok := command.Op.(*machine.Presence); ok {
			return fmt.Errorf("access control rejected a node's report about the sessions %v", o.Sessions)
		}
	}
	for r := range e.validResponses {
		c.recordResponse(e, r)
	}

	// 3. Compare the grants and the marks.
	if err := e.eachGrantInOrder(c.applyChange, func(g *machine.ClaimState) error { return c.checkGrant(e, g) }); err != nil {
		return err
	}
	for id := range c.open {
		if e.Machine.Sessions().Get(id) == nil {
			delete(c.open, id)
		} else if is := e.Machine.Sessions().IsDisconnected(id); is != c.marked[id] {
			return fmt.Errorf("session %d is marked as disconnected: %v, want %v", id, is, c.marked[id])
		}
	}
	return nil
}

func (c *PresenceChecker) recordResponse(e *AppliedEntry, r *Response) {
	if claim := r.Reply.Claim; claim != nil && c.accepted[claim.ID] == 0 {
		c.accepted[claim.ID] = uint64(len(c.accepted)) + 1
	}
	if !r.succeeded() {
		return
	}
	switch o := r.Op.(type) {
	case *machine.OpenSession:
		c.open[r.Reply.Session] = true
	case *machine.EndSession:
		delete(c.open, o.Session)
	case *machine.Presence:
		for _, id := range o.Sessions[:r.Reply.Number] {
			switch {
			case !c.open[id]:
			case !o.Connected:
				e.cover(markedDisconnected)
				c.recordChange(e, id, true, r.Reply.Revision)
			case c.marked[id]:
				e.cover(markContradicted)
				c.recordChange(e, id, false, r.Reply.Revision)
			}
		}
	}
}

func (c *PresenceChecker) recordChange(e *AppliedEntry, id sessions.ID, marked bool, afterRevision uint64) {
	c.marked[id] = marked
	change := presenceChange{afterRevision: afterRevision, session: id}
	if marked {
		change.asideUpTo = uint64(len(c.accepted))
	}
	e.presenceChanges = append(e.presenceChanges, change)
}

func (c *PresenceChecker) applyChange(change presenceChange) {
	c.asideUpTo[change.session] = change.asideUpTo
	c.wasAside[change.session] = max(c.wasAside[change.session], change.asideUpTo)
}

func (c *PresenceChecker) checkGrant(e *AppliedEntry, g *machine.ClaimState) error {
	if !e.isGrantOfWaiter(g) {
		return nil
	}
	n := c.accepted[g.ID]
	if n <= c.asideUpTo[g.ID.Session] {
		return fmt.Errorf("claim %v was granted %q while its session was disconnected", g.ID, g.Names)
	}
	if n <= c.wasAside[g.ID.Session] {
		e.cover(GrantedAfterReturn)
	}
	return nil
}

// setsAside reports whether a claim of the change's session is set aside after the change.
func (c *PresenceChecker) setsAside(change presenceChange, id locks.ClaimID) bool {
	return c.accepted[id] <= change.asideUpTo
}

// eachGrantInOrder passes the entry's changes of presence and its grants to the two functions, in the order in which they happened.
func (e *AppliedEntry) eachGrantInOrder(change func(presenceChange), grant func(*machine.ClaimState) error) error {
	changes := e.presenceChanges
	for _, g := range e.Grants {
		for ; len(changes) > 0 && changes[0].afterRevision < g.Revision; changes = changes[1:] {
			change(changes[0])
		}
		if err := grant(g); err != nil {
			return err
		}
	}
	for _, c := range changes {
		change(c)
	}
	return nil
}
