package recorder

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/sdk"
)

func TestJournalTracksWhichLocksOperatorMayHaveRevoked(t *testing.T) {
	j := NewJournal()
	id := j.beginIntervention(check.Intervention{Kind: check.BreakLock, Token: 4})
	if !j.MayBeRevoked(1, 4) {
		t.Error("MayBeRevoked = false while a break of the token is pending, want true")
	}
	j.endIntervention(id, check.Intervention{Kind: check.BreakLock, Token: 4, Outcome: check.Refused})
	j.beginIntervention(check.Intervention{Kind: check.Transfer, Token: 5, Session: 9})
	j.beginIntervention(check.Intervention{Kind: check.EndSession, Session: 7})
	for _, x := range []struct {
		session, token uint64
		doomed         bool
	}{{1, 4, false}, {1, 5, true}, {1, 0, false}, {9, 0, false}, {9, 6, false}, {7, 4, true}, {7, 0, true}, {0, 0, false}} {
		if j.MayBeRevoked(x.session, x.token) != x.doomed {
			t.Errorf("MayBeRevoked(session %d, token %d) = %v, want %v", x.session, x.token, !x.doomed, x.doomed)
		}
	}
}

// fakeGrant is a grant that has ended if err is set.
type fakeGrant struct {
	token    sdk.Token
	err      error
	deadline time.Time
}

func (g fakeGrant) ID() int               { return 0 }
func (g fakeGrant) Name() string          { return "y" }
func (g fakeGrant) Token() sdk.Token      { return g.token }
func (g fakeGrant) Session() *sdk.Session { return &sdk.Session{} }
func (g fakeGrant) Err() error            { return g.err }
func (g fakeGrant) Deadline() time.Time   { return g.deadline }

func (g fakeGrant) Done() <-chan struct{} {
	c := make(chan struct{})
	if g.err != nil {
		close(c)
	}
	return c
}

// TestJournalRecordsWhenHoldEndsAndFlagsRejectedTokenOfValidHolder checks that a client believes in a grant until the client has
// stopped, but not beyond the time that it was promised. It also checks that a rejected token of a holder is a violation, unless the
// holder has lost the lock or an operator may have revoked the lock.
func TestJournalRecordsWhenHoldEndsAndFlagsRejectedTokenOfValidHolder(t *testing.T) {
	const newest = sdk.Token(5)
	began, over := time.Now(), errors.New("over")
	now := func() check.Time { return time.Since(began) + time.Hour }
	for what, c := range map[string]struct {
		grant    fakeGrant
		from, to time.Duration // Relative to now.
		wrong    string
	}{
		"held":                      {fakeGrant{token: newest, deadline: began.Add(time.Hour)}, 0, time.Minute, ""},
		"ended before its deadline": {fakeGrant{token: newest - 1, err: over, deadline: began.Add(time.Hour)}, 0, time.Minute, ""},
		"deadline passed before the check": {fakeGrant{
			token: newest - 1, err: over, deadline: began.Add(-5 * time.Second),
		}, -6 * time.Second, -4 * time.Second, ""},
		"rejected while held":  {fakeGrant{token: newest - 1, deadline: began.Add(time.Hour)}, 0, time.Minute, HolderRejectedCounter},
		"rejected after break": {fakeGrant{token: newest - 2, deadline: began.Add(time.Hour)}, 0, time.Minute, ""},
	} {
		j, alarms := NewJournal(), 0
		j.OnViolation = func() { alarms++ }
		j.beginIntervention(check.Intervention{Kind: check.BreakLock, Token: uint64(newest - 2)})
		if err := j.Write("y", newest); err != nil {
			t.Fatal(err)
		}
		w := &Worker{Name: "x", Sink: j, Now: now}
		j.Begin(check.Operation{})
		w.Hold(t.Context(), c.grant, time.Millisecond, "y")
		if until := j.Operations()[0].Until - time.Hour; until < c.from || until > c.to {
			t.Errorf("%s: the recorded hold ends %v from now, want between %v and %v", what, until, c.from, c.to)
		}
		if found := strings.Join(j.Violations(), ""); found != c.wrong || (alarms > 0) != (found != "") {
			t.Errorf("%s: the journal has the violation %q after %d OnViolation calls, want %q after %s",
				what, found, alarms, c.wrong, map[bool]string{true: "no call", false: "at least one call"}[c.wrong == ""])
		}
	}
}
