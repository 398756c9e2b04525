package invariants

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestKnown checks that the checker detects a feature level that decreases, and a command that needs a higher level than the cell has.
func TestKnown(t *testing.T) {
	plain, named := []Command{{Op: &machine.Break{}}}, []Command{{Op: &machine.Break{By: "x"}}}
	wantNoViolation(t, "a command of the release", checkLevel(2, 2, plain))
	wantNoViolation(t, "one of level 3 at the rise", checkLevel(3, 2, named))
	wantViolation(t, "one of level 3 below it", checkLevel(2, 2, named))
	wantViolation(t, "a fall", checkLevel(2, 3, plain))
}

// TestLost checks that the checker detects a session or a claim that disappears without an event.
func TestLost(t *testing.T) {
	m := machine.New(machine.Limits{})
	defer m.Close()
	b := (&machine.Header{}).Append(nil)
	for i, op := range []machine.Op{
		&machine.OpenSession{Nonce: [16]byte{1}, TTL: 10_000},
		&machine.Acquire{Request: machine.Request{Session: 1, Sequence: 1}, Items: []locks.Item{{Name: "a"}}},
		&machine.Campaign{Request: machine.Request{Session: 1, Sequence: 2}, Name: "e"},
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
		t.Fatalf("the session, its lock and its leadership are %v", had)
	}
	wantNoViolation(t, "all are there", checkNothingLost(had, m, nil, nil))
	for _, gone := range []locks.ClaimID{{Session: 2}, {Session: 1, Sequence: 3}} {
		with := append(had, gone)
		wantViolation(t, "one that is gone", checkNothingLost(with, m, nil, nil))
		wantNoViolation(t, "one that ended",
			checkNothingLost(with, m, nil, []machine.Event{{Kind: machine.SessionOver, Session: gone.Session}}))
		wantNoViolation(t, "one that was given back",
			checkNothingLost(with, m, []Command{{Op: &machine.Release{Request: machine.Request{Session: gone.Session}}}}, nil))
	}
}
