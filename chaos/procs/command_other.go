//go:build !linux

package procs

import (
	"fmt"
	"os"
)

// Command reports that the faults need Linux, and returns exit code 2.
func Command([]string) int {
	fmt.Fprintln(os.Stderr, "procs: its faults need Linux")
	return 2
}
