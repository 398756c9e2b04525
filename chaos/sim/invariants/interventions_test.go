package invariants

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestCheckerRequiresForcedReleaseToTakeEffectAndNotifyHolder checks that the checker detects an operator's command that reports success
// without ending the tenure, and a holder that is not notified.
func TestCheckerRequiresForcedReleaseToTakeEffectAndNotifyHolder(t *testing.T) {
	m := machine.New(machine.Limits{})
	defer m.Close()
	c := NewInterventionChecker(nil)
	var index uint64
	apply := func(ops ...machine.Op) machine.Output {
		index++
		h := machine.Header{Level: machine.Newest, Millis: int64(index)}
		b := h.Append(nil)
		for i, op := range ops {
			b = machine.Command{Origin: 1, Request: uint64(i) + 1, Op: op}.Append(b)
		}
		m.Begin()
		if err := m.Apply(index, 1, b); err != nil {
			t.Fatal(err)
		}
		return m.Commit()
	}
	request := func(session sessions.ID, q sessions.Sequence) machine.Request {
		return machine.Request{Session: session, Sequence: q}
	}
	apply(&machine.OpenSession{Nonce: [16]byte{1}, TTL: 10_000}, &machine.OpenSession{Nonce: [16]byte{2}, TTL: 10_000})
	apply(
		&machine.Acquire{Request: request(1, 1), Items: []locks.Item{{Name: BreakableLock}}},
		&machine.Campaign{Request: request(1, 2), Name: "e"},
		&machine.Campaign{Request: request(2, 1), Name: "e"},
	)
	for _, op := range []machine.Op{
		&machine.Break{Name: BreakableLock, Token: 1, Reason: "x"},
		&machine.Transfer{Name: "e", Token: 2, To: 2, Reason: "x"},
		&machine.Resign{Name: "e", Token: 3, Reason: "x"},
	} {
		if _, resigns := op.(*machine.Resign); resigns { // The successor leads only after the former leader has confirmed its stop.
			apply(&machine.Resign{Request: request(1, 3), Name: "e", Token: 2, Ended: true})
		}
		out := apply(op)
		p := out.Results[0].Reply
		o, ok := forcedEndOf(op)
		if p.Code != machine.OK || !ok {
			t.Fatalf("%T has the reply code %d (message %q) and forcedEndOf returned ok = %t, want the code %d (OK) and true",
				op, p.Code, p.Message, ok, machine.OK)
		}
		if err := c.checkForcedEnd(o, p.Revision, out); err != nil {
			t.Errorf("the checker found a violation for a correctly applied %T, want none: %v", op, err)
		}
		silent := out
		silent.Events = nil
		if err := c.checkForcedEnd(o, p.Revision, silent); !strings.Contains(fmt.Sprint(err), "is not notified") {
			t.Errorf("checkForcedEnd of %T without an event returned the error %v, want a violation with %q", op, err, "is not notified")
		}
		holder := sessions.ID(1)
		if o.token == 3 {
			holder = 2
		}
		wantNoViolation(t, "no event, session ended earlier",
			checkerAfterSessionEnd(t, holder, p.Revision-1).checkForcedEnd(o, p.Revision, silent))
		wantViolation(t, "no event, session ended later",
			checkerAfterSessionEnd(t, holder, p.Revision).checkForcedEnd(o, p.Revision, silent))
		wantViolation(t, "no event, another session ended",
			checkerAfterSessionEnd(t, 3-holder, p.Revision-1).checkForcedEnd(o, p.Revision, silent))
		idle := out
		idle.Changes = nil
		if err := c.checkForcedEnd(o, p.Revision, idle); !strings.Contains(fmt.Sprint(err), "did not do it") {
			t.Errorf("checkForcedEnd of %T without a change returned the error %v, want a violation with %q", op, err, "did not do it")
		}
		if err := c.checkForcedEnd(o, p.Revision+1, out); !strings.Contains(fmt.Sprint(err), "did not do it") {
			t.Errorf("checkForcedEnd of %T at another revision returned the error %v, want a violation with %q", op, err, "did not do it")
		}
		o.token++
		if err := c.checkForcedEnd(o, p.Revision, out); !strings.Contains(fmt.Sprint(err), "did not do it") {
			t.Errorf("checkForcedEnd of %T with another token returned the error %v, want a violation with %q", op, err, "did not do it")
		}
	}
	if _, ok := forcedEndOf(&machine.Resign{Request: request(1, 3), Name: "e", Token: 2}); ok {
		t.Error("forcedEndOf returned ok = true for a leader's own resignation, want true only for an operator's command")
	}
}

// checkerAfterSessionEnd returns a checker that has seen a session expire at a revision.
func checkerAfterSessionEnd(t *testing.T, id sessions.ID, revision uint64) *InterventionChecker {
	t.Helper()
	c := NewInterventionChecker(nil)
	end := machine.Event{Kind: machine.SessionOver, Session: id, Why: locks.Expired, Revision: revision}
	e := &AppliedEntry{Machine: machine.New(machine.Limits{}), Output: machine.Output{Events: []machine.Event{end}}}
	defer e.Machine.Close()
	wantNoViolation(t, "a session ends", c.Check(e))
	return c
}
