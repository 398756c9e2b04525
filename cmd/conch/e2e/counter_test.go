package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// incrementScript is an unprotected read-modify-write of one file. The log line is written last, so a script that is
// stopped in the middle can only leave the counter too large.
const incrementScript = `n=$(cat counter) && echo $((n+1)) > new.$$ && mv new.$$ counter && echo "$CONCH_TOKEN $n" >> log`

const competitors = 20

// updatesPerPhase is how many updates must succeed before each kill of the leader, and again before its restart.
const updatesPerPhase = competitors

// counterWorkload returns the minimum number of leader kills and the minimum duration of TestNoUpdateIsLostWhileLeadersAreKilled.
// Both are largest in the given suite.
func counterWorkload(t *testing.T, suite tier.Tier) (minKills int, minLength time.Duration) {
	minKills = 1
	if tier.Includes(tier.CI) {
		minKills = 5
	}
	if tier.Includes(suite) {
		minKills, minLength = 8, 25*time.Second
	}
	if text := os.Getenv("CONCH_E2E_LENGTH"); text != "" {
		var err error
		minLength, err = time.ParseDuration(text)
		if err != nil {
			t.Fatalf("CONCH_E2E_LENGTH is not a duration: %v", err)
		}
	}
	return minKills, minLength
}

// TestNoUpdateIsLostWhileLeadersAreKilled checks that twenty competing commands lose no update of a file while the leader is
// repeatedly killed and restarted.
func TestNoUpdateIsLostWhileLeadersAreKilled(t *testing.T) {
	requireShell(t)
	minKills, minLength := counterWorkload(t, tier.Failover)
	if minLength == 0 { // A long run saturates the CPU, so it runs alone.
		t.Parallel()
	}
	c, dir := startThreeNodes(t), newCounterDir(t)
	began := time.Now()
	updates, stop := startIncrements(t, c, dir)
	waitForUpdates := func() {
		t.Helper()
		want := updates.Load() + updatesPerPhase
		waitFor(t, "more updates", func() bool { return updates.Load() >= want || t.Failed() })
	}
	kills := 0
	for ; (kills < minKills || time.Since(began) < minLength) && !t.Failed(); kills++ {
		waitForUpdates()
		leader, err := c.Leader(timeoutContext(t, time.Minute))
		must(t, err)
		must(t, leader.Kill())
		waitForUpdates()
		must(t, leader.Start())
		must(t, leader.Ready(timeoutContext(t, time.Minute)))
	}
	stop()

	lines, counter, err := countUpdates(dir)
	if err != nil {
		t.Errorf("the check of the counter's updates failed: %v", err)
	}
	succeeded := int(updates.Load())
	if lines != succeeded || counter != succeeded {
		t.Errorf("the log has %d lines and the counter is %d, want %d for both, the number of successful commands",
			lines, counter, succeeded)
	}
	checkSameState(t, c, dialCluster(t, c))
	// The chaos command reads the number of kills from this line.
	t.Logf("%d updates by %d competing commands in %v, the leader killed %d times",
		succeeded, competitors, time.Since(began).Round(time.Second), kills)
}

// startIncrements starts the competitors, which increment the counter in dir under a lock. It returns
// the number of successful commands, and a function that waits for the running commands and starts no more.
func startIncrements(t *testing.T, c *cluster.Cluster, dir string) (updates *atomic.Int64, stop func()) {
	updates = new(atomic.Int64)
	var stopped atomic.Bool
	var wg sync.WaitGroup
	for range competitors {
		wg.Go(func() {
			for !stopped.Load() {
				ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
				o := runConch(ctx, dir, nil, "lock", "counter", endpointsFlag(c), "--", "sh", "-c", incrementScript)
				cancel()
				if o.code != 0 {
					t.Errorf("conch lock exited with code %d, want 0: %s", o.code, o.errors)
					return
				}
				updates.Add(1)
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		wg.Wait()
	}
	t.Cleanup(stop)
	return updates, stop
}

// startCounterLoad starts a few commands that increment the counter in dir under a lock, each with the variables that env then returns.
// stop returns how many have succeeded.
func startCounterLoad(t *testing.T, c *cluster.Cluster, dir string, env func() []string) (stop func() int) {
	var stopped atomic.Bool
	var succeeded atomic.Int64
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for !stopped.Load() {
				got := runConch(timeoutContext(t, time.Minute), dir, env(), "lock", "counter",
					endpointsFlag(c), "--", "sh", "-c", incrementScript)
				if t.Context().Err() != nil {
					return // the test has already failed
				}
				if got.code != 0 {
					t.Errorf("conch lock exited with code %d, want 0: %s", got.code, got.errors)
					return
				}
				succeeded.Add(1)
			}
		})
	}
	stop = func() int {
		stopped.Store(true)
		wg.Wait()
		return int(succeeded.Load())
	}
	t.Cleanup(func() { stop() })
	return stop
}

// TestUpdatesAreLostWithoutLock checks that the test setup detects lost updates: without the lock, the same commands must lose
// some.
func TestUpdatesAreLostWithoutLock(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	requireShell(t)
	t.Parallel()
	dir := newCounterDir(t)
	var wg sync.WaitGroup
	for token := range competitors {
		wg.Go(func() {
			for range 10 {
				cmd := exec.CommandContext(t.Context(), "sh", "-c", incrementScript)
				cmd.Dir, cmd.Env = dir, append(os.Environ(), "CONCH_TOKEN="+strconv.Itoa(token+1))
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("the increment script failed: %v: %s", err, out)
				}
			}
		})
	}
	wg.Wait()
	if _, _, err := countUpdates(dir); err == nil || !strings.Contains(err.Error(), "lost update") {
		t.Errorf("the check of the updates without a lock returned error %v, want an error that reports a lost update", err)
	}
}

func newCounterDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "counter"), []byte("0\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// countUpdates checks the files that the commands wrote. Two commands that read the same value are a lost update.
func countUpdates(dir string) (lines, counter int, err error) {
	text, err := os.ReadFile(filepath.Join(dir, "counter"))
	if err == nil {
		counter, err = strconv.Atoi(strings.TrimSpace(string(text)))
	}
	if err != nil {
		return 0, 0, err
	}
	log, err := os.ReadFile(filepath.Join(dir, "log"))
	if err != nil {
		return 0, 0, err
	}
	var wrong []error
	seen, last := map[int]int{}, 0
	for line := range strings.Lines(string(log)) {
		var token, read int
		if _, err := fmt.Sscanf(line, "%d %d\n", &token, &read); err != nil {
			return 0, 0, fmt.Errorf("line %q of the log: %w", line, err)
		}
		lines++
		if other, twice := seen[read]; twice {
			wrong = append(wrong, fmt.Errorf("lost update: tokens %d and %d both read %d", other, token, read))
		}
		seen[read] = token
		if token <= last {
			wrong = append(wrong, fmt.Errorf("token %d wrote after token %d, want increasing tokens", token, last))
		}
		last = token
	}
	return lines, counter, errors.Join(wrong...)
}
