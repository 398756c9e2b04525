package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// onceWorkload is the minimum amount of work in a test of conch once.
type onceWorkload struct{ periods, calls int }

// TestOnceRunsAtMostOncePerPeriod has four machines call conch once in every period. Some calls are killed with SIGKILL at
// various moments, and no period has two runs.
func TestOnceRunsAtMostOncePerPeriod(t *testing.T) {
	tier.Require(t, tier.CI, "waits for several periods")
	t.Parallel()
	workload := onceWorkload{periods: 4, calls: 60}
	if tier.Includes(tier.Jobs) {
		workload = onceWorkload{periods: 10, calls: 200}
	}
	began := callOnce(t, []string{"--every", "2s"}, `echo $CONCH_PERIOD >> began`, workload)
	for period, n := range began {
		if n > 1 {
			t.Errorf("the job ran %d times in the period that begins at %s, want once", n, period)
		}
	}
}

// TestOnceRetriesFailedJobWithoutOverlappingRuns makes the first run of each period fail. Retries must follow until one succeeds, and two
// must never run at once.
func TestOnceRetriesFailedJobWithoutOverlappingRuns(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for several periods")
	testenv.RequireSpareCPU(t, "a killed run must end within a TTL of 2 s")
	programs.Require(t, "flock")
	callOnce(t, []string{"--every", "5s", "--retry"}, `
exec 9> running
flock -n 9 || echo $CONCH_PERIOD >> two
sleep 0.1
mkdir failed-$CONCH_PERIOD && exit 1
echo $CONCH_PERIOD >> began`, onceWorkload{periods: 4, calls: 200})
}

// callOnce has four machines call conch once until the workload is done and a run has succeeded.
// It returns how often the script wrote each period to the file began.
func callOnce(t *testing.T, flags []string, script string, workload onceWorkload) map[string]int {
	requireShell(t)
	c, dir := startCluster(t), t.TempDir()
	args := slices.Concat([]string{"once", "job", endpointsFlag(c), "--ttl", "2s", "--kill-after", "100ms"},
		flags, []string{"--", "sh", "-c", script})
	calls, stop := startCallers(t, dir, args)
	countRuns := func() map[string]int {
		text, err := os.ReadFile(filepath.Join(dir, "began"))
		if !errors.Is(err, os.ErrNotExist) {
			must(t, err)
		}
		runs := make(map[string]int)
		for period := range strings.FieldsSeq(string(text)) {
			runs[period]++
		}
		return runs
	}
	for periods := 1; periods <= workload.periods; periods++ {
		waitFor(t, fmt.Sprintf("a run in %d periods", periods), func() bool { return len(countRuns()) >= periods })
	}
	waitFor(t, fmt.Sprintf("%d calls", workload.calls), func() bool { return calls.Load() >= int64(workload.calls) })
	var status commandResult
	waitFor(t, "conch jobs status to show a successful run", func() bool {
		status = runConch(timeoutContext(t, time.Minute), dir, nil, "jobs", "status", "job", endpointsFlag(c))
		if status.code != 0 {
			t.Fatalf("conch jobs status exited with code %d, want 0: %s", status.code, status.errors)
		}
		return strings.Contains(status.out, "succeeded")
	})
	stop()
	if two, err := os.ReadFile(filepath.Join(dir, "two")); err == nil {
		t.Errorf("two runs overlapped in the periods that begin at %q, want no overlap", strings.Fields(string(two)))
	}
	t.Logf("%d calls\n%s", calls.Load(), status.out)
	return countRuns()
}

// startCallers starts four loops that run conch with args, and kill every fifth call within its first 200 ms.
// It returns the number of calls, and a function that waits for the running calls and starts no more.
func startCallers(t *testing.T, dir string, args []string) (calls *atomic.Int64, stop func()) {
	const callInterval = 200 * time.Millisecond
	calls = new(atomic.Int64)
	calling, cancel := context.WithCancel(t.Context())
	var machines sync.WaitGroup
	for machine := range 4 {
		machines.Go(func() {
			for call := 0; calling.Err() == nil; call++ {
				next := time.Now().Add(callInterval)
				cmd := exec.CommandContext(timeoutContext(t, time.Minute), binary, args...)
				cmd.Dir = dir
				if err := cmd.Start(); err != nil {
					if calling.Err() == nil {
						t.Errorf("starting conch once failed: %v", err)
					}
					return
				}
				calls.Add(1)
				if (call+machine)%5 == 0 {
					time.AfterFunc(time.Duration(call*37%200)*time.Millisecond, func() { _ = cmd.Process.Kill() })
				}
				_ = cmd.Wait() // Killed and skipped calls fail.
				sleepContext(calling, time.Until(next))
			}
		})
	}
	stop = func() {
		cancel()
		machines.Wait()
	}
	t.Cleanup(stop)
	return calls, stop
}
