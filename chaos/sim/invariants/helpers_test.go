package invariants

import (
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func wantViolation(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: the checker found no violation, want one", what)
	}
}

func wantNoViolation(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Errorf("%s: the checker found a violation, want none: %v", what, err)
	}
}

// describeVerdict names the expected result of a check in a failure message.
func describeVerdict(violation bool) string {
	if violation {
		return "a violation"
	}
	return "no violation"
}

func claimNumber(n int) locks.ClaimID { return locks.ClaimID{Session: sessions.ID(n), Sequence: 1} }
