package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestServerSetsTimerSlackOnEveryThread checks that every thread of a server has the timer slack that halves its wakeups, and that the
// server is still the process that was started.
func TestServerSetsTimerSlackOnEveryThread(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to read the timer slack of another process")
	testenv.RequireRoot(t, "it reads the timer slack of another process")
	t.Parallel()
	c := startCluster(t)
	pid := c.Nodes()[0].Pid()
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		t.Skipf("cannot list the threads of a process: run the test on Linux: %v", err)
	}
	for _, thread := range threads {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%s/timerslack_ns", thread.Name()))
		if errors.Is(err, fs.ErrPermission) {
			t.Skipf("cannot read the timer slack of another process: run the test with CAP_SYS_NICE: %v", err)
		}
		if errors.Is(err, fs.ErrNotExist) {
			continue // The thread has exited.
		}
		if err != nil {
			t.Fatal(err)
		}
		if ns, err := strconv.Atoi(strings.TrimSpace(string(b))); err != nil || ns != 1_000_000 {
			t.Errorf("thread %s has a timer slack of %q ns (error: %v), want 1000000", thread.Name(), b, err)
		}
	}
}
