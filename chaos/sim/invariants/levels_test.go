package invariants

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestCheckerDetectsDecreasingFeatureLevelAndCommandAboveIt checks that the checker detects a feature level that decreases, and a command
// that needs a higher level than the cell has.
func TestCheckerDetectsDecreasingFeatureLevelAndCommandAboveIt(t *testing.T) {
	plain, named := []Command{{Op: &machine.Break{}}}, []Command{{Op: &machine.Configure{}}}
	wantNoViolation(t, "a command of level 2 at level 2", checkLevel(2, 2, plain))
	wantNoViolation(t, "a command of level 3 as the level rises to 3", checkLevel(3, 2, named))
	wantViolation(t, "a command of level 3 at level 2", checkLevel(2, 2, named))
	wantViolation(t, "a decreasing level", checkLevel(2, 3, plain))
}

// TestSilentlyLostSessionOrLockRequestIsDetected checks that the checker detects a session or a claim that disappears without an event.
func TestSilentlyLostSessionOrLockRequestIsDetected(t *testing.T) {
	m := machine.New(machine.Limits{})
	defer m.Close()
	b := (&machine.Header{}).Append(nil)
	for i, op := range []machine.Op{
		&machine.OpenSession{Nonce: [16]byte{1}, TTL: 10_000},
		&machine.Acquire{Session: 1, Sequence: 1, Items: []locks.Item{{Name: "a"}}},
		&machine.Campaign{Session: 1, Sequence: 2, Name: "e"},
	} {
		b = machine.Command{Origin: 1, Request: uint64(i) + 1, Op: op}.Append(b)
	}
	m.Begin()
	if err := m.Apply(1, 1, b); err != nil {
		t.Fatal(err)
	}
	m.Commit()
	had := sessionsAndClaims(m, slices.Values([]sessions.ID{1, 2}))
	if len(had) != 3 {
		t.Fatalf("sessionsAndClaims = %v, want 3 entries: the session, its lock and its leadership", had)
	}
	wantNoViolation(t, "nothing is missing", checkNothingLost(had, m, nil, nil))
	for _, gone := range []locks.ClaimID{{Session: 2}, {Session: 1, Sequence: 3}} {
		with := append(had, gone)
		wantViolation(t, "a session or claim is missing", checkNothingLost(with, m, nil, nil))
		wantNoViolation(t, "a missing session or claim has an end event",
			checkNothingLost(with, m, nil, []machine.Event{{Kind: machine.SessionOver, Session: gone.Session}}))
		wantNoViolation(t, "a missing session or claim has a release",
			checkNothingLost(with, m, []Command{{Op: &machine.Release{Session: gone.Session}}}, nil))
	}
}
