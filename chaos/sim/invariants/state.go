package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/machine"
)

// fullCheckInterval is the number of entries between two runs of the expensive checks.
const fullCheckInterval = 64

// StateChecker runs the state machine's own consistency checks. It runs the expensive checks only for some entries.
type StateChecker struct{}

// Check implements [Checker].
func (StateChecker) Check(e *AppliedEntry) error {
	if err := checkState(e.Machine, e.Index); err != nil {
		return fmt.Errorf("after entry %d: %w", e.Index, err)
	}
	return nil
}

func checkState(m *machine.Machine, index uint64) error {
	if index%fullCheckInterval == 0 {
		return m.Check()
	}
	if m.Locks().WaitingCount() > 200 && index%16 != 0 {
		return nil // each check visits all waiters
	}
	if err := m.Sessions().Check(); err != nil {
		return err
	}
	if err := m.Locks().Check(m.ExpiredUpTo(), m.Owns); err != nil {
		return err
	}
	return m.Elections().Check(m.Now(), m.Owns)
}
