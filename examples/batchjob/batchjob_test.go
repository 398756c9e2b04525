package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// asCommand is the environment variable that makes the test binary run as batchjob, so that tests can start runner processes.
const asCommand = "BATCHJOB_TEST_AS_COMMAND"

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		main()
		os.Exit(0)
	}
	testenv.Reset()
	os.Exit(m.Run())
}

// newFilledStore returns a store with an inbox of orders.
func newFilledStore(t *testing.T, files int) store {
	t.Helper()
	s := store{filepath.Join(t.TempDir(), "batch")}
	if err := fillInbox(s, files, 20, 7, io.Discard); err != nil {
		t.Fatal(err)
	}
	return s
}

// Four processes compete for the inbox of a real cluster; one of them is
// killed with SIGKILL while it works on a file.
func TestLedgerStaysCorrectWhenCompetingRunnerIsKilled(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	binary, err := cluster.Build(ctx, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	s := newFilledStore(t, 24)
	var runners []*exec.Cmd
	var victim sync.Once
	killed := false
	for _, name := range []string{"r1", "r2", "r3", "r4"} {
		cmd := exec.CommandContext(ctx, os.Args[0], "run", "--dir", s.dir, "--name", name,
			"--endpoints", strings.Join(c.Endpoints(), ","), "--ttl", "2s", "--pace", "50ms")
		cmd.Env = append(os.Environ(), asCommand+"=1")
		cmd.Stderr = os.Stderr
		cmd.Stdout = writerFunc(func(p []byte) (int, error) {
			t.Logf("%s", p)
			if name == "r2" && strings.Contains(string(p), "orders-") {
				victim.Do(func() {
					killed = true
					_ = cmd.Process.Kill()
				})
			}
			return len(p), nil
		})
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		runners = append(runners, cmd)
	}
	for i, cmd := range runners {
		err := cmd.Wait()
		if wasKilled := i == 1 && killed; err != nil && !wasKilled {
			t.Errorf("runner r%d ended with %v, want exit code 0", i+1, err)
		}
	}
	if !killed {
		t.Error("runner r2 was never killed because it processed no file, want it to be killed during a file")
	}
	if err := checkLedger(s, io.Discard); err != nil {
		t.Error(err)
	}
	if left, err := s.pendingFiles(); err != nil || len(left) > 0 {
		t.Errorf("pendingFiles returned %d inbox files and the error %v, want no files and no error", len(left), err)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// Without the lock, runners lose updates, and the check must detect that.
func TestWithoutLockUpdatesAreLost(t *testing.T) {
	s := newFilledStore(t, 30)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			r := runner{store: s, name: "r", withoutLock: true, pace: 5 * time.Millisecond, out: io.Discard}
			if err := r.run(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	err := checkLedger(s, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "is in done/ but appears 0 times in the ledger") {
		t.Errorf("checkLedger returned %v, want it to report a file that is missing from the ledger", err)
	}
}

func TestLedgerRejectsAnOlderToken(t *testing.T) {
	s := newFilledStore(t, 2)
	writeAs := func(file string, token sdk.Token) error {
		l, err := s.readLedger()
		if err != nil {
			t.Fatal(err)
		}
		orders, err := readOrders(s.inboxPath(file))
		if err != nil {
			t.Fatal(err)
		}
		l.addFile(file, token, orders)
		return s.writeLedger(l, token)
	}
	if err := writeAs("orders-0001.csv", 9); err != nil {
		t.Fatal(err)
	}
	before, _ := os.ReadFile(s.ledgerPath())
	err := writeAs("orders-0002.csv", 5)
	if !errors.Is(err, fence.ErrStale) {
		t.Errorf("a write with token 5 after 9 returned %v, want ErrStale", err)
	}
	if after, _ := os.ReadFile(s.ledgerPath()); string(after) != string(before) {
		t.Errorf("the ledger after the rejected write is %q, want it unchanged: %q", after, before)
	}
	if err := writeAs("orders-0002.csv", 10); err != nil {
		t.Errorf("a write with token 10 after 9 returned %v, want no error", err)
	}
}

// A stale runner resumes after its successor has read the ledger, and before the successor has written.
func TestOldHoldersWriteIsRejectedOnceNewHolderHasReadLedger(t *testing.T) {
	s := newFilledStore(t, 2)
	stale, err := s.advanceFence(5)
	if err != nil {
		t.Fatal(err)
	}
	orders, err := readOrders(s.inboxPath("orders-0002.csv"))
	if err != nil {
		t.Fatal(err)
	}
	stale.addFile("orders-0002.csv", 5, orders)

	// With a cancelled context, the successor stops after its reads.
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	successor := runner{store: s, name: "successor", out: io.Discard}
	if _, err := successor.processNextFile(stopped, 6); !errors.Is(err, context.Canceled) {
		t.Fatalf("the successor's processNextFile with a canceled context returned the error %v, want context.Canceled", err)
	}
	if err := s.writeLedger(stale, 5); !errors.Is(err, fence.ErrStale) {
		t.Errorf("a write with token 5 after a read with token 6 returned %v, want ErrStale", err)
	}
	if _, err := s.advanceFence(5); !errors.Is(err, fence.ErrStale) {
		t.Errorf("advanceFence(5) after token 6 returned %v, want ErrStale", err)
	}
}

// TestFileAlreadyInLedgerIsMovedWithoutReprocessing covers a runner that died after updating the ledger and before moving the file. The
// file must not be processed twice.
func TestFileAlreadyInLedgerIsMovedWithoutReprocessing(t *testing.T) {
	s := newFilledStore(t, 1)
	r := runner{store: s, name: "r", out: io.Discard}
	if _, err := r.processNextFile(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(s.donePath("orders-0001.csv"), s.inboxPath("orders-0001.csv")); err != nil {
		t.Fatal(err)
	}
	if _, err := r.processNextFile(t.Context(), 4); err != nil {
		t.Fatal(err)
	}
	if r.processed != 1 || r.skipped != 1 {
		t.Errorf("the runner processed the file %d times and skipped it %d times, want once each", r.processed, r.skipped)
	}
	if err := checkLedger(s, io.Discard); err != nil {
		t.Error(err)
	}
}

// Under conch lock a runner uses the token that it is given, and detects a concurrent runner.
func TestRunnerUnderConchLockUsesGivenTokenAndDetectsSecondRunner(t *testing.T) {
	s := newFilledStore(t, 2)
	t.Setenv("CONCH_TOKEN", "")
	r := runner{store: s, name: "r", out: io.Discard}
	if err := r.runUnderConchLock(t.Context()); !errors.Is(err, errUsage) {
		t.Errorf("runUnderConchLock without a token returned %v, want errUsage", err)
	}
	t.Setenv("CONCH_TOKEN", "7")
	var beside error
	r.out = writerFunc(func(p []byte) (int, error) {
		if strings.Contains(string(p), "started") {
			other := runner{store: s, name: "other", out: io.Discard}
			beside = other.runUnderConchLock(t.Context())
		}
		return len(p), nil
	})
	if err := r.runUnderConchLock(t.Context()); err != nil || r.processed != 2 {
		t.Errorf("runUnderConchLock processed %d files and returned the error %v, want 2 files and no error", r.processed, err)
	}
	if !errors.Is(beside, errConcurrentRunner) {
		t.Errorf("a concurrent runner returned %v, want errConcurrentRunner", beside)
	}
	if l, err := s.readLedger(); err != nil || l.token != 7 {
		t.Errorf("readLedger returned the token %d and the error %v, want 7 and no error", l.token, err)
	}
}

func TestRunnerWritesNothingAfterLosingItsLock(t *testing.T) {
	s := newFilledStore(t, 1)
	ctx, lose := context.WithCancelCause(t.Context())
	lose(sdk.ErrSessionExpired)
	r := runner{store: s, name: "r", out: io.Discard}
	if _, err := r.processNextFile(ctx, 3); !errors.Is(err, sdk.ErrSessionExpired) {
		t.Errorf("processNextFile returned %v, want ErrSessionExpired, the reason why the lock was lost", err)
	}
	l, err := s.readLedger()
	if err != nil {
		t.Fatal(err)
	}
	if len(l.files) > 0 || len(l.totals) > 0 {
		t.Errorf("after the lock was lost, the ledger is %+v, want no files and no totals", l)
	}
}

func TestParseErrorsOfOrdersAndLedgerNameTheInvalidLine(t *testing.T) {
	s := newFilledStore(t, 1)
	for _, bad := range []string{"2026-11-01,Ada\n", "2026-11-01,Ada,1.50\n", "yesterday,Ada,5\n", "2026-11-01,,5\n"} {
		if err := os.WriteFile(s.inboxPath("orders-0000.csv"), []byte("2026-11-01,Ada,7\n"+bad), 0o644); err != nil {
			t.Fatal(err)
		}
		_, err := readOrders(s.inboxPath("orders-0000.csv"))
		for _, want := range []string{"orders-0000.csv", "line 2"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("readOrders with the line %q returned %v, want an error that says %q", bad, err, want)
			}
		}
	}
	if err := os.WriteFile(s.ledgerPath(), []byte("token,1\ntotal,2026-11-01,Ada,x,5\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := s.readLedger(); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("readLedger of a damaged ledger returned %v, want an error that names line 2", err)
	}
}

func TestInvalidUsageIsRejected(t *testing.T) {
	for _, args := range [][]string{
		{}, {"dance"}, {"run"}, {"fill", "--dir", "x", "--files", "0"}, {"check", "--dir", "x", "y"}, {"run", "--bogus"},
	} {
		if err := runCommand(t.Context(), args, io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("runCommand(%q) returned %v, want errUsage", args, err)
		}
	}
}
