package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

func TestPredecessorCheckerDetectsWrongPreviousHolder(t *testing.T) {
	crashed, cancelled := locks.Tenure{Token: 1, Ended: locks.Expired}, locks.Tenure{Token: 2, Ended: locks.Released}
	judge := func(received locks.Tenure) error {
		c := NewPredecessorChecker(nil)
		c.cancels, c.primary[claimNumber(3)] = []locks.ClaimID{claimNumber(2)}, "b"
		c.recordGrants([]*machine.ClaimState{{ID: claimNumber(3), Names: []locks.Name{"a", "b"}, Revision: 7, Predecessor: received}},
			map[locks.ClaimID]locks.Token{claimNumber(2): 2})
		_, err := c.checkLockRecord("b", 7, locks.Record{Ended: []locks.Tenure{crashed, cancelled}})
		return err
	}
	wantNoViolation(t, "the last real holder is reported as the previous holder", judge(crashed))
	wantViolation(t, "a cancelled grant is reported as the previous holder", judge(cancelled))
	wantViolation(t, "the previous holder of another lock is reported", judge(locks.Tenure{}))
}
