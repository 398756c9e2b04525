package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	operatorRecorded = coverage.Register("history says who ended a tenure")
	leaderReplaced   = coverage.Register("leadership handed over by an operator")
	lockBroken       = coverage.Register("lock broken")
	leaderRemoved    = coverage.Register("leadership ended by an operator")
)

// InterventionChecker checks that an operator's command ends the tenure that it names, and that the holder is notified. It must
// follow LossChecker.
//
// The locks of a session outlast it if they are removed over several revisions. The end of the session has then notified their holder.
type InterventionChecker struct {
	losses      *LossChecker
	revision    uint64                 // the newest revision of an earlier reply or entry
	sessionEnds map[sessions.ID]uint64 // the revision at which each session was notified of its end
}

// NewInterventionChecker returns a checker for a new cell.
func NewInterventionChecker(losses *LossChecker) *InterventionChecker {
	return &InterventionChecker{losses: losses, sessionEnds: map[sessions.ID]uint64{}}
}

// Check implements [Checker].
func (c *InterventionChecker) Check(e *AppliedEntry) error {
	for _, event := range e.Output.Events {
		if event.Kind == machine.SessionOver && event.Why != locks.NotEnded {
			c.sessionEnds[event.Session] = event.Revision
		}
	}
	for r := range e.validResponses {
		t, ok := forcedEndOf(r.Op)
		previous := c.revision
		c.revision = max(c.revision, r.Reply.Revision)
		if !ok || !r.succeeded() || c.forcesEndedTenure(r, previous) {
			continue
		}
		t.note.Identity = r.Identity
		if err := c.checkForcedEnd(t, r.Reply.Revision, e.Output); err != nil {
			return err
		}
		if t.note.By != "" {
			e.cover(operatorRecorded)
		}
		e.cover(t.coveredSituation(r.Op))
	}
	c.revision = e.Machine.Store().Revision()
	return nil
}

// forcesEndedTenure reports whether a forced command only ends the wait for a grant that had ended. previous is the revision
// before the command, as far as it is known.
func (c *InterventionChecker) forcesEndedTenure(r *Response, previous uint64) bool {
	var g *trackedGrant
	switch o := r.Op.(type) {
	case *machine.Break:
		if o.Force {
			g = c.losses.find(o.Token)
		}
	case *machine.Resign:
		if o.Force {
			g = c.losses.find(o.Token)
		}
	}
	return g != nil && g.lostAt != 0 && (g.lostAt < r.Reply.Revision || g.lostAt <= previous)
}

// forcedEnd describes the end of a tenure by an operator.
type forcedEnd struct {
	name  locks.Name
	token locks.Token
	ended locks.EndReason
	code  machine.Code // that its holder receives
	note  locks.Note   // in the history
}

// forcedEndOf returns the effect of an operator's command. ok is false for all other commands.
func forcedEndOf(op machine.Op) (t forcedEnd, ok bool) {
	switch o := op.(type) {
	case *machine.Break:
		t = forcedEnd{o.Name, o.Token, locks.Broken, machine.ClaimBroken, locks.Note{Reason: o.Reason, By: o.By}}
		ok = true
	case *machine.Resign:
		t = forcedEnd{o.Name, o.Token, locks.Broken, machine.ClaimBroken, locks.Note{Reason: o.Reason, By: o.By}}
		ok = o.Session == 0
	case *machine.Transfer:
		t = forcedEnd{o.Name, o.Token, locks.Transferred, machine.ClaimTransferred, locks.Note{Reason: o.Reason, By: o.By}}
		ok = o.Session == 0
	}
	return t, ok
}

// coveredSituation returns the situation that this kind of intervention covers.
func (t forcedEnd) coveredSituation(op machine.Op) coverage.Situation {
	switch _, isBreak := op.(*machine.Break); {
	case t.ended == locks.Transferred:
		return leaderReplaced
	case isBreak:
		return lockBroken
	}
	return leaderRemoved
}

// checkForcedEnd returns an error unless the revision ended the tenure with the operator's note, and the holder was notified.
func (c *InterventionChecker) checkForcedEnd(t forcedEnd, revision uint64, out machine.Output) error {
	var ended locks.Tenure
	for i := range out.Changes {
		e := &out.Changes[i]
		if e.Deleted || e.Revision() != revision || locks.Name(e.Record.Key) != t.name {
			continue
		}
		switch e.Space {
		case store.Locks:
			r, err := locks.ReadRecord([]byte(e.Record.Value))
			if err != nil {
				return err
			}
			for _, x := range r.Ended {
				if x.Token <= t.token && t.token <= x.Newest() {
					ended = x
				}
			}
		case store.Elections:
			r, err := elections.ReadRecord([]byte(e.Record.Value))
			if err != nil {
				return err
			}
			if r.Ended && r.Last.Token == t.token {
				ended = r.Last
			}
		}
	}
	if ended.Token == 0 || ended.Ended != t.ended {
		return fmt.Errorf("the tenure of %s with token %d was ended by an operator, and revision %d did not do it",
			t.name, t.token, revision)
	}
	note := locks.Note{}
	if ended.Note != nil {
		note = *ended.Note
	}
	if note != t.note {
		return fmt.Errorf("the tenure of %s with token %d was ended with %+v, and the history has %+v", t.name, t.token, t.note, note)
	}
	if at, ok := c.sessionEnds[ended.Session]; ok && at < revision {
		return nil
	}
	for _, e := range out.Events {
		if e.Kind == machine.ClaimOver && e.Session == ended.Session && e.Reply.Token == ended.Token && e.Reply.Code == t.code {
			return nil
		}
	}
	return fmt.Errorf("the tenure of %s with token %d was ended by an operator, and session %d, which had it, is not notified",
		t.name, t.token, ended.Session)
}
