package testenv

import (
	"bytes"
	"fmt"
	"os"
)

// IsZombie reports whether a child process has exited, for a test that has not waited for the process yet. Without /proc, the
// result is always false.
func IsZombie(p *os.Process) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid))
	return bytes.Contains(stat, []byte(") Z "))
}
