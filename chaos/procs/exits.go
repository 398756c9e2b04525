//go:build linux

package procs

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
)

// expectedExit describes a way in which a node is allowed to exit.
type expectedExit struct {
	code    int      // Exit code, or 128+n after signal n.
	reasons []string // The last log lines must contain one of these texts. Empty accepts any log.
}

// A node may exit cleanly after SIGTERM, be killed, or exit with a logged reason when its disk fails or a resource is exhausted.
var (
	exitClean        = expectedExit{code: 0}
	exitKilled       = expectedExit{code: 128 + int(syscall.SIGKILL)}
	exitDiskFailed   = expectedExit{1, []string{"input/output error", "read-only file system"}}
	exitSyncFailed   = expectedExit{1, []string{"input/output error"}}
	exitDiskFull     = expectedExit{1, []string{"no space left on device"}}
	exitTooManyFiles = expectedExit{1, []string{"too many open files"}}
)

// describeUnexpectedExit describes what is wrong with a node's exit. It returns "" if the exit matches an allowed exit.
func describeUnexpectedExit(code int, logTail string, allowed ...expectedExit) string {
	known := false
	for _, e := range allowed {
		if e.code != code {
			continue
		}
		known = true
		if len(e.reasons) == 0 || slices.ContainsFunc(e.reasons, func(w string) bool { return strings.Contains(logTail, w) }) {
			return ""
		}
	}
	if known {
		return fmt.Sprintf("it ended with exit status %d and another reason than there was: %q", code, logTail)
	}
	var want []int
	for _, e := range allowed {
		want = append(want, e.code)
	}
	return fmt.Sprintf("it ended with exit status %d, and not one of %d: %q", code, want, logTail)
}
