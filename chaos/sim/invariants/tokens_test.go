package invariants

import (
	"testing"

	"github.com/conch-lock/conch/locks"
)

func TestTokenCheckerRequiresIncreasingFencingTokens(t *testing.T) {
	c := NewTokenChecker()
	a, b := locks.ClaimID{Session: 1, Sequence: 1}, locks.ClaimID{Session: 1, Sequence: 2}
	wantNoViolation(t, "the first grant", c.checkGrant(a, 5))
	wantNoViolation(t, "the same grant again", c.checkGrant(a, 5))
	wantViolation(t, "a second token for the same lock request", c.checkGrant(a, 6))
	wantViolation(t, "a token that was used", c.checkGrant(b, 5))
	wantViolation(t, "a smaller token", c.checkGrant(b, 4))
	wantNoViolation(t, "a larger token", c.checkGrant(b, 6))
}
