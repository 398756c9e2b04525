//go:build !released

package witness

import "github.com/conch-lock/conch/coordinator/machine"

// Available reports whether this build has the released state machine.
const Available = false

func newReleasedState(machine.Limits) releasedState { return nil }
