package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestLossCheckerDetectsHandoverBeforeStop applies a forced break, and shows the checker the same command with and without force.
func TestLossCheckerDetectsHandoverBeforeStop(t *testing.T) {
	check := func(forced bool) error {
		m, holders, delays := machine.New(machine.Limits{}), NewHolderChecker(), NewDelayChecker()
		defer m.Close()
		losses := NewLossChecker(delays)
		acquire := func(id sessions.ID) machine.Op {
			return &machine.Acquire{Request: machine.Request{Session: id, Sequence: 1}, Items: []locks.Item{{Name: "a"}}}
		}
		breaks := &machine.Break{Name: "a", Token: 1, Force: true}
		entry, commands := (&machine.Header{Level: lossLevel}).Append(nil), []Command(nil)
		for i, op := range []machine.Op{
			&machine.OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}, &machine.OpenSession{Nonce: sessions.Nonce{2}, TTL: 1000},
			acquire(1), acquire(2), breaks,
		} {
			entry = machine.Command{Origin: 1, Request: uint64(i + 1), Op: op}.Append(entry)
			commands = append(commands, Command{Origin: 1, Op: op})
		}
		m.Begin()
		wantNoViolation(t, "the entry", m.Apply(1, 1, entry))
		breaks.Force = forced
		e := NewAppliedEntry(1, m, commands, m.Commit())
		wantNoViolation(t, "the holders", holders.Check(e))
		wantNoViolation(t, "the delays", delays.Check(e))
		return losses.Check(e)
	}
	wantNoViolation(t, "a handover after a forced break", check(true))
	wantViolation(t, "a handover after a plain break", check(false))
}
