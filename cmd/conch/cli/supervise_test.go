package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/tier"
)

// requireHandlerDetection skips the test if the supervisor sends the --on-contention signal without waiting for a handler.
func requireHandlerDetection(t *testing.T) {
	t.Helper()
	if child.Portable {
		t.Skip("the portable supervisor cannot see whether a command handles a signal")
	}
}

// TestOnContentionFlagSignalsCommandWhenAnotherClientWaits checks that a command receives the --on-contention signal when others wait
// for the lock, and then gives the lock up.
func TestOnContentionFlagSignalsCommandWhenAnotherClientWaits(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster, and waits for signals")
	c := startCluster(t)
	for _, command := range []string{"lock", "elect"} {
		t.Run(command, func(t *testing.T) {
			dir := t.TempDir()
			first := make(chan commandResult, 1)
			go func() {
				first <- c.runCommand(command, "busy", "--on-contention", "usr1", "--", "sh", "-c", `
trap 'echo > `+dir+`/gaveway; exit 3' USR1
echo > `+dir+`/runs
while :; do sleep 0.05; done`)
			}()
			waitUntil(t, "the first holder's command runs", func() bool { return fileExists(dir, "runs") })
			c.mustRun(command, "busy", "--", "true")
			checkExit(t, "the first holder", <-first, 3)
			if !fileExists(dir, "gaveway") {
				t.Error("the first holder's SIGUSR1 handler did not run, want it to run when another client waits")
			}
		})
	}
}

func fileExists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// TestOnContentionWarnsIfServerDoesNotSupportIt checks that conch warns once if the node cannot report contention, and that the command
// keeps running.
func TestOnContentionWarnsIfServerDoesNotSupportIt(t *testing.T) {
	c, said := clitest.NewCell(t), filepath.Join(t.TempDir(), "said")
	memcell.Fail[*api.WatchContentionRequest](c, memcell.Reject(api.Code_NOT_ENABLED, "upgrade it"))
	a, _, errs := newTestApp(c, nil, nil)
	a.Err = afterEachWrite(errs, func(string) { _ = os.WriteFile(said, nil, 0o600) })
	code := runCommandLine(a,
		[]string{"lock", "x", "--on-contention", "TERM", "--", "sh", "-c", `until [ -e "$0" ]; do sleep 0.01; done`, said})
	if code != 0 || errs.String() != `conch: lock x: --on-contention has no effect: watch contention "x": upgrade it`+"\n" {
		t.Errorf("lock: got exit code %d and stderr %q, want exit code 0 and stderr %q",
			code, errs, `conch: lock x: --on-contention has no effect: watch contention "x": upgrade it`+"\n")
	}
}

// TestCommandLosesLockWhenWatchedFileStopsChanging checks that a command loses its lock if its watched file does not change, even
// though conch renews the session.
func TestCommandLosesLockWhenWatchedFileStopsChanging(t *testing.T) {
	tier.Require(t, tier.CI, "waits for a file to become stale")
	c := startCluster(t)
	const stale = 1500 * time.Millisecond
	file := filepath.Join(t.TempDir(), "progress")
	began := time.Now()
	got := c.runCommand("lock", "hangs", "--watch-file", file, "--stale", stale.String(), "--", "sh", "-c",
		fmt.Sprintf(`for i in 1 2 3 4 5 6 7 8; do echo $i >> %s; sleep 0.2; done; exec sleep 1000`, file))
	want := fmt.Sprintf("lost lock hangs: %s was not modified for %v; stopped sh", file, stale)
	if got.code != 70 || !strings.Contains(got.err, want) {
		t.Errorf("lock --watch-file: got %v, want exit code 70 and %q in stderr", got, want)
	}
	if took := time.Since(began); took < 7*200*time.Millisecond+stale/2 { // the last change is 1.4 s after the start
		t.Errorf("the command was stopped after %v, want at least %v because it modifies the file for 1.4s",
			took, 7*200*time.Millisecond+stale/2)
	}
	c.mustRun("lock", "hangs", "--", "true")
}

// TestLockLossMessageSaysThatWatchedFileIsMissing checks that the messages distinguish a missing file from an unchanged file, both before
// and when the lock is lost.
func TestLockLossMessageSaysThatWatchedFileIsMissing(t *testing.T) {
	tier.Require(t, tier.CI, "waits for a file to become stale")
	c := startCluster(t)
	dir := t.TempDir()
	absent := filepath.Join(dir, "jbo.log") + " does not exist"
	// The file exists from the start, because the early warning does not wait until the command has started.
	if err := os.WriteFile(filepath.Join(dir, "plain"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		file, script string
		warned       bool
	}{
		"misspelt":              {"jbo.log", `while :; do echo >> job.log; sleep 0.1; done`, true},
		"removed while it runs": {"jbo.log", `echo > jbo.log; sleep 1; rm jbo.log; exec sleep 1000`, false},
		"below a file":          {"plain/jbo.log", `exec sleep 1000`, true},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := c.newCommand("lock", "hangs", "--watch-file", tt.file, "--stale", "2s", "--", "sh", "-c", tt.script)
			cmd.Dir = dir
			got, absent := runToExit(t, cmd), absent
			if tt.file != "jbo.log" {
				absent = "cannot access " + filepath.Join(dir, tt.file) + ": not a directory"
			}
			want := "lost lock hangs: " + absent + ", but must be modified every 2s; stopped sh"
			if got.code != 70 || !strings.Contains(got.err, want) {
				t.Errorf("lock --watch-file: got %v, want exit code 70 and %q in stderr", got, want)
			}
			if want := "--watch-file: " + absent + "; giving up lock hangs unless the file is modified within 2s"; tt.warned &&
				!strings.Contains(got.err, want) {
				t.Errorf("lock --watch-file: stderr is %q, want the early warning %q in it", got.err, want)
			}
		})
	}
}

// TestContentionSignalIsDelayedUntilCommandInstallsHandler checks that the signal is sent only once the command has installed its
// handler, however long others have waited by then. The signal must not kill the command's child processes.
func TestContentionSignalIsDelayedUntilCommandInstallsHandler(t *testing.T) {
	requireHandlerDetection(t)
	c := startCluster(t)
	dir := t.TempDir()
	first := make(chan commandResult, 1)
	go func() {
		cmd := c.newCommand("lock", "busy", "--on-contention", "USR1", "--", "sh", "-c", `
echo > runs
sleep 1.5 # as the imports of a program
trap 'echo > gaveway' USR1
while [ ! -e gaveway ]; do
	sh -c 'sleep 0.3' || echo > disturbed
done`)
		cmd.Dir = dir
		first <- runToExit(t, cmd)
	}()
	waitUntil(t, "the first holder's command runs", func() bool { return fileExists(dir, "runs") })
	c.mustRun("lock", "busy", "--", "true")
	got := <-first
	checkExit(t, "the first holder", got, 0)
	if !fileExists(dir, "gaveway") {
		t.Error("the first holder's SIGUSR1 handler did not run, want it to run when another client waits")
	}
	if fileExists(dir, "disturbed") {
		t.Error("a child process of the first holder's command was killed, want SIGUSR1 sent only to the command itself")
	}
}

// TestUnhandledContentionSignalTerminatesCommand checks that a command without a handler for the signal gets some time to work, and is
// then terminated together with its child processes.
func TestUnhandledContentionSignalTerminatesCommand(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster, and waits for signals")
	requireHandlerDetection(t)
	c := startCluster(t)
	dir := t.TempDir()
	first := make(chan commandResult, 1)
	go func() {
		first <- c.runCommand("lock", "busy", "--on-contention", "TERM", "--", "sh",
			"-c", `echo > "$0/runs"; sleep 1.5; echo > "$0/worked"; sleep 1000; :`, dir)
	}()
	waitUntil(t, "the first holder's command runs", func() bool { return fileExists(dir, "runs") })
	c.mustRun("lock", "busy", "--", "true")
	checkExit(t, "the first holder", <-first, 128+15)
	if !fileExists(dir, "worked") {
		t.Error("the first holder's command was terminated within its first 1.5s, want it to get that long to work")
	}
}

// TestSecondOnceOfSameJobDoesNotTriggerContentionSignal checks that other calls of conch once for the same job do not count as
// contention, but that a conch lock queued behind them does.
func TestSecondOnceOfSameJobDoesNotTriggerContentionSignal(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster, and waits for signals")
	c := startCluster(t)
	dir := t.TempDir()
	calls := make(chan commandResult, 2)
	call := func() {
		calls <- c.runCommand("once", "job", "--every", "24h", "--retry", "--on-contention", "TERM", "--", "sh", "-c", `
trap 'echo > "$0/gaveway"; exit 0' TERM
echo >> "$0/begun"
sleep 2.5 & wait
echo > "$0/undisturbed"
while :; do sleep 0.05; done`, dir)
	}
	go call()
	waitUntil(t, "the job runs", func() bool { return fileExists(dir, "begun") })
	go call()
	waitUntil(t, "the job has slept or got SIGTERM", func() bool { return fileExists(dir, "undisturbed") || fileExists(dir, "gaveway") })
	if fileExists(dir, "gaveway") {
		t.Fatal("the job got the --on-contention signal when a second conch once of the same job waited, want no signal")
	}
	c.mustRun("lock", "job", "--", "true")
	for range 2 {
		if got := <-calls; got.code != 0 {
			t.Errorf("once: got %v, want exit code 0", got)
		}
	}
	if begun, _ := os.ReadFile(filepath.Join(dir, "begun")); string(begun) != "\n" {
		t.Errorf("the job started %d times, want 1", len(begun))
	}
	if !fileExists(dir, "gaveway") {
		t.Error("the job's SIGTERM handler did not run, want it to run when conch lock waits")
	}
}
