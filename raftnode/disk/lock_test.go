//go:build unix

package disk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestLockExcludesOtherProcess runs this test in a second process, which tries to take a lock that the first process holds.
func TestLockExcludesOtherProcess(t *testing.T) {
	if name := os.Getenv("DISK_TEST_LOCK"); name != "" {
		_, err := OS{}.Lock(name)
		fmt.Println("locked:", errors.Is(err, ErrLocked), err)
		return
	}
	name := filepath.Join(t.TempDir(), "LOCK")
	lock, err := OS{}.Lock(name)
	must(t, err)
	second := func() string {
		cmd := exec.Command(os.Args[0], "-test.run=^TestLockExcludesOtherProcess$")
		cmd.Env = append(os.Environ(), "DISK_TEST_LOCK="+name)
		out, err := cmd.CombinedOutput()
		must(t, err)
		return string(out)
	}
	if out := second(); !strings.Contains(out, "locked: true") || !strings.Contains(out, fmt.Sprintf("(process %d)", os.Getpid())) {
		t.Fatalf("the other process printed %q, want \"locked: true\" and the holder's process ID, %d", out, os.Getpid())
	}
	must(t, lock.Close())
	if out := second(); !strings.Contains(out, "locked: false <nil>") {
		t.Fatalf("after the lock was closed, the other process printed %q, want %q (it got the lock)", out, "locked: false <nil>")
	}
}
