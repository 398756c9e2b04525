package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

func TestRetryCheckerDetectsInconsistentRepliesToRetries(t *testing.T) {
	c := NewRetryChecker()
	id, claim := locks.ClaimID{Session: 1, Sequence: 1}, locks.ClaimID{Session: 1, Sequence: 2}
	answered := func(id locks.ClaimID, origin uint64, p machine.Reply) (bool, error) {
		return c.checkReply(id, origin, id == claim, p)
	}
	_, err := answered(id, 1, machine.Reply{Revision: 7})
	wantNoViolation(t, "the first reply", err)
	if again, err := answered(id, 2, machine.Reply{Revision: 7}); err != nil || !again {
		t.Errorf("checkReply of the same reply through another node returned retry = %t and the error %v, want true and no error",
			again, err)
	}
	_, err = answered(id, 1, machine.Reply{Revision: 8})
	wantViolation(t, "a retry that takes effect at a second revision", err)
	_, err = answered(id, 1, machine.Reply{Code: machine.NotHolder, Revision: 7})
	wantViolation(t, "a retry with another reply code", err)
	_, err = answered(id, 1, machine.Reply{Code: machine.SequenceTooOld, Revision: 9})
	wantNoViolation(t, "a retry whose reply was forgotten", err)

	granted := machine.Reply{Claim: &machine.ClaimState{ID: claim, Granted: true, Token: 4, Revision: 7}}
	_, err = answered(claim, 1, machine.Reply{Claim: &machine.ClaimState{ID: claim}})
	wantNoViolation(t, "a lock request that waits", err)
	_, err = answered(claim, 1, granted)
	wantNoViolation(t, "the lock request is granted", err)
	other := *granted.Claim
	other.Token = 5
	_, err = answered(claim, 1, machine.Reply{Claim: &other})
	wantViolation(t, "a retry that is granted with another token", err)
	_, err = answered(claim, 1, machine.Reply{Code: machine.ClaimCancelled, Revision: 9})
	wantNoViolation(t, "the lock request is cancelled", err)
	_, err = answered(claim, 1, granted)
	wantViolation(t, "the cancelled lock request is granted again", err)
}
