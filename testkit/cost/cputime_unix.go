//go:build unix

package cost

import (
	"syscall"
	"time"
)

// CPUTime returns the CPU time of the process, which other load on the machine does not increase.
func CPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // The call fails only for invalid arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
