package invariants

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestDelayCheckerDetectsGrantDuringLockDelay(t *testing.T) {
	first, second := locks.ClaimID{Session: 1, Sequence: 1}, locks.ClaimID{Session: 2, Sequence: 1}
	after := func(why locks.EndReason, pause sessions.Duration, token locks.Token) error {
		c := NewDelayChecker()
		c.recordDelay(first, 100)
		c.recordDelay(second, 0)
		c.recordGrant(first, 5)
		c.recordGrant(second, token)
		held := locks.Record{Holders: []locks.Holder{{Token: 5}}}
		wantNoViolation(t, "the first grant", c.checkLockRecord("a", held))
		wantNoViolation(t, "the same record again", c.checkLockRecord("a", held))
		c.now = sessions.Second
		wantNoViolation(t, "the end of the first grant",
			c.checkLockRecord("a", locks.Record{Ended: []locks.Tenure{{Token: 5, Ended: why}}}))
		c.now = sessions.Second + pause
		return c.checkLockRecord("a", locks.Record{Holders: []locks.Holder{{Token: token}}})
	}
	wantViolation(t, "a grant during the delay", after(locks.Expired, 99*sessions.Millisecond, 6))
	wantNoViolation(t, "a grant after the delay", after(locks.Expired, 100*sessions.Millisecond, 6))
	wantNoViolation(t, "a grant after a release", after(locks.Released, 0, 6))
	wantViolation(t, "the same token again", after(locks.Broken, 0, 5))
}

// TestDelayCheckerLetsHolderEndOnlyItsOwnLockDelay checks that a holder that has lost its lock may end its own lock delay, but not
// another holder's delay.
func TestDelayCheckerLetsHolderEndOnlyItsOwnLockDelay(t *testing.T) {
	next := func(stopped ...locks.Token) error {
		c := NewDelayChecker()
		ended := locks.Record{}
		for token := range locks.Token(2) {
			id := locks.ClaimID{Session: 1, Sequence: sessions.Sequence(token + 1)}
			c.recordDelay(id, 100)
			c.recordGrant(id, token+5)
			ended.Ended = append(ended.Ended, locks.Tenure{Token: token + 5, Ended: locks.Broken})
		}
		wantNoViolation(t, "the end of both grants", c.checkLockRecord("a", ended))
		for _, token := range stopped {
			c.HolderStopped("a", token)
		}
		return c.checkLockRecord("a", locks.Record{Holders: []locks.Holder{{Token: 9}}})
	}
	wantViolation(t, "a grant while one former holder still runs", next(6))
	wantNoViolation(t, "a grant after both former holders have stopped", next(5, 6))
}

// TestDelayCheckerDetectsNewLeaderDuringLockDelay checks that the checker allows no new leader during the lock delay of a lost
// leadership. A leader that resigns causes no delay.
func TestDelayCheckerDetectsNewLeaderDuringLockDelay(t *testing.T) {
	operator := &locks.Note{Reason: "x"}
	for _, x := range []struct {
		what  string
		last  locks.Tenure
		pause sessions.Duration
		sound bool
	}{
		{"lost", locks.Tenure{Ended: locks.Expired}, 99, false},
		{"lost, and later", locks.Tenure{Ended: locks.Expired}, 100, true},
		{"unseated", locks.Tenure{Ended: locks.Broken, Note: operator}, 99, false},
		{"moved by an operator", locks.Tenure{Ended: locks.Transferred, Note: operator}, 99, false},
		{"resigned", locks.Tenure{Ended: locks.Released}, 0, true},
		{"handed over", locks.Tenure{Ended: locks.Transferred}, 0, true},
		{"pre-empted", locks.Tenure{Ended: locks.Transferred}, 99, false},
	} {
		c := NewDelayChecker()
		id := locks.ClaimID{Session: 1, Sequence: 1}
		c.recordDelay(id, 100)
		c.recordGrant(id, 5)
		c.transferred[5] = x.what == "handed over"
		leads := func(token locks.Token) elections.Record {
			return elections.Record{Token: token, Leader: &elections.Leader{}}
		}
		wantNoViolation(t, "the first leader", c.checkElectionRecord("e", leads(5)))
		wantNoViolation(t, "the first leader sets its value", c.checkElectionRecord("e", leads(5)))
		c.now = sessions.Second
		x.last.Token = 5
		wantNoViolation(t, "the end of the first leadership",
			c.checkElectionRecord("e", elections.Record{Token: 5, Ended: true, Last: x.last}))
		c.now = sessions.Time(sessions.Second + x.pause*sessions.Millisecond)
		err := c.checkElectionRecord("e", leads(6))
		if (err == nil) != x.sound {
			t.Errorf("case %q, next leader after %d ms: checkElectionRecord returned the error %v, want %s",
				x.what, x.pause, err, describeVerdict(!x.sound))
		}
		if want := "a delay was to last"; err != nil && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("case %q, next leader after %d ms: checkElectionRecord returned the error %q, want it to contain %q",
				x.what, x.pause, err, want)
		}
	}
}
