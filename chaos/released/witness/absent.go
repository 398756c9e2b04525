//go:build !released

package witness

import "github.com/conch-lock/conch/coordinator/machine"

// Available reports whether this build has the released state machines.
const Available = false

var machines map[string]func(machine.Limits) releasedState
