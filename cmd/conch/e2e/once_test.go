package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/surroundings"
)

// TestOnce: four machines call for each period, at least callers times in all. Some calls are
// killed with SIGKILL at random moments, and no period has two runs.
func TestOnce(t *testing.T) {
	t.Parallel()
	began := callOnce(t, []string{"--every", "2s"}, `echo $CONCH_PERIOD >> began`, 10)
	for period, n := range began {
		if n > 1 {
			t.Errorf("the period from %s was started %d times", period, n)
		}
	}
}

// TestOnceRetry: the first run of each period fails. Later ones follow until one has
// succeeded, and never two at once.
func TestOnceRetry(t *testing.T) {
	t.Parallel()
	callOnce(t, []string{"--every", "5s", "--retry"}, `
exec 9> running
flock -n 9 || echo $CONCH_PERIOD >> two
sleep 0.1
mkdir failed-$CONCH_PERIOD && exit 1
echo $CONCH_PERIOD >> began`, 4)
}

// callers is how many processes call for a job at the least.
const callers = 200

// callOnce has four machines call conch once again and again until so many periods
// are in the file began, and returns how often each is there.
func callOnce(t *testing.T, flags []string, script string, periods int) map[string]int {
	c, dir := start(t), t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 4*surroundings.Patience) // to a busy machine many periods are lost
	defer cancel()
	args := append([]string{"once", "job", endpoints(c), "--ttl", "2s", "--kill-after", "100ms"}, flags...)
	args = append(args, "--", "sh", "-c", script)
	done := make(chan struct{})
	var machines sync.WaitGroup
	var calls atomic.Int64
	for m := range 4 {
		machines.Go(func() {
			for call := 0; ; call++ {
				select {
				case <-done:
					return
				default:
				}
				cmd := exec.CommandContext(ctx, binary, args...)
				cmd.Dir = dir
				calls.Add(1)
				if err := cmd.Start(); err != nil {
					t.Error(err)
					return
				}
				if (call+m)%5 == 0 {
					time.AfterFunc(time.Duration(call*37%200)*time.Millisecond, func() { _ = cmd.Process.Signal(syscall.SIGKILL) })
				}
				_ = cmd.Wait()
				time.Sleep(100 * time.Millisecond) // the pace of the calls; nothing waits for it
			}
		})
	}
	began := make(map[string]int)
	for (len(began) < periods || calls.Load() < callers) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		text, err := os.ReadFile(filepath.Join(dir, "began"))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
		clear(began)
		for _, period := range strings.Fields(string(text)) {
			began[period]++
		}
	}
	close(done)
	machines.Wait()
	if len(began) < periods {
		t.Errorf("%d periods had a run in time, want %d", len(began), periods)
	}
	if two, err := os.ReadFile(filepath.Join(dir, "two")); err == nil {
		t.Errorf("two commands ran at once in the periods from %s", two)
	}
	status := conch(within(t, time.Minute), dir, nil, "once", "status", "job", endpoints(c))
	if status.code != 0 || !strings.Contains(status.out, "succeeded") {
		t.Errorf("conch once status: exit status %d, %s%s", status.code, status.out, status.errors)
	}
	t.Logf("%d calls\n%s", calls.Load(), status.out)
	return began
}
