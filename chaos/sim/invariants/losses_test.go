package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// checkLosses applies one entry that opens two sessions and runs ops. It calls tamper before it shows the commands to a LossChecker.
func checkLosses(t *testing.T, tamper func(), ops ...machine.Op) error {
	m := machine.New(machine.Limits{})
	defer m.Close()
	entry, commands := (&machine.Header{Level: machine.Newest}).Append(nil), []Command(nil)
	for i, op := range append([]machine.Op{
		&machine.OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}, &machine.OpenSession{Nonce: sessions.Nonce{2}, TTL: 1000},
	}, ops...) {
		entry = machine.Command{Origin: 1, Request: uint64(i + 1), Op: op}.Append(entry)
		commands = append(commands, Command{Origin: 1, Op: op})
	}
	m.Begin()
	wantNoViolation(t, "the entry", m.Apply(1, 1, entry))
	tamper()
	e := NewAppliedEntry(1, m, commands, m.Commit())
	wantNoViolation(t, "the holders", NewHolderChecker().Check(e))
	return NewLossChecker().Check(e)
}

func acquireBy(id sessions.ID) *machine.Acquire {
	return &machine.Acquire{Session: id, Sequence: 1, Items: []locks.Item{{Name: "a"}}}
}

func campaignBy(id sessions.ID) *machine.Campaign {
	return &machine.Campaign{Session: id, Sequence: 1, Name: "e"}
}

// TestLossCheckerDetectsHandoverBeforeStop applies a forced break, and shows the checker the same command with and without force.
func TestLossCheckerDetectsHandoverBeforeStop(t *testing.T) {
	check := func(forced bool) error {
		breaks := &machine.Break{Name: "a", Token: 1, Force: true}
		return checkLosses(t, func() { breaks.Force = forced }, acquireBy(1), acquireBy(2), breaks)
	}
	wantNoViolation(t, "a handover after a forced break", check(true))
	wantViolation(t, "a handover after a plain break", check(false))
}

// TestLossCheckerDetectsGrantDuringLockDelay applies a claim without a lock delay, and shows the checker the same claim with a delay.
func TestLossCheckerDetectsGrantDuringLockDelay(t *testing.T) {
	check := func(delayMillis uint64, end machine.Op) error {
		first := acquireBy(1)
		return checkLosses(t, func() { first.Delay = delayMillis }, first, acquireBy(2), end)
	}
	breaks := &machine.Break{Name: "a", Token: 1, Force: true}
	release := &machine.Release{Session: 1, Sequence: 2, Name: "a", Token: 1}
	wantNoViolation(t, "a grant after a break without a delay", check(0, breaks))
	wantNoViolation(t, "a grant after a release", check(100, release))
	wantViolation(t, "a grant during the delay", check(100, breaks))
}

// TestLossCheckerDetectsNewLeaderDuringLockDelay checks that only a leadership that its leader did not end has a lock delay.
func TestLossCheckerDetectsNewLeaderDuringLockDelay(t *testing.T) {
	check := func(delayMillis uint64, end machine.Op) error {
		first := campaignBy(1)
		return checkLosses(t, func() { first.Delay = delayMillis }, first, campaignBy(2), end)
	}
	leader := machine.Leadership{Session: 1, Sequence: 2, Name: "e", Token: 1}
	deposes := &machine.Resign{Name: "e", Token: 1, Force: true}
	wantNoViolation(t, "a new leader without a delay", check(0, deposes))
	wantNoViolation(t, "a new leader after a resignation", check(100, &machine.Resign{Leadership: leader}))
	wantNoViolation(t, "a new leader after a handover", check(100, &machine.Transfer{Leadership: leader, To: 2}))
	wantViolation(t, "a new leader during the delay", check(100, deposes))
}
