//go:build unix

package jobfuzz

import (
	"syscall"
	"time"
)

// readCPUTime returns the CPU time of the process, which other load on the machine does not increase.
func readCPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // The call fails only for invalid arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
