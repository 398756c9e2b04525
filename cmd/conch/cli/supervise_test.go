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
	"github.com/conch-lock/conch/internal/testing/memcell"
)

// requireHandlerDetection skips the test if the supervisor sends the --on-contention signal without waiting for a handler.
func requireHandlerDetection(t *testing.T) {
	t.Helper()
	if child.Portable {
		t.Skip("the portable supervisor cannot see whether a command handles a signal")
	}
}

// A command is sent the signal of --on-contention when others wait, and gives way.
func TestOnContention(t *testing.T) {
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
			waitUntil(t, "the first one runs", func() bool { return fileExists(dir, "runs") })
			c.mustRun(command, "busy", "--", "true")
			if got := <-first; got.code != 3 || !fileExists(dir, "gaveway") {
				t.Errorf("the first one: exit status %d: %s", got.code, got.err)
			}
		})
	}
}

func fileExists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// A node that cannot tell who waits is named, once, and the command runs on.
func TestContentionIsNotTold(t *testing.T) {
	c, said := clitest.NewCell(t), filepath.Join(t.TempDir(), "said")
	memcell.Fail[*api.WatchContentionRequest](c, memcell.Refuse(api.Code_NOT_ENABLED, "upgrade it"))
	a, _, errs := newTestApp(c, nil, nil)
	a.Err = afterEachWrite(errs, func(string) { _ = os.WriteFile(said, nil, 0o600) })
	code := runCommandLine(a,
		[]string{"lock", "x", "--on-contention", "TERM", "--", "sh", "-c", `until [ -e "$0" ]; do sleep 0.01; done`, said})
	if code != 0 || errs.String() != `conch: lock x: --on-contention has no effect: watch contention "x": upgrade it`+"\n" {
		t.Errorf("exit status %d: %s", code, errs)
	}
}

// A command whose file does not change loses its lock, although conch renews the session.
func TestWatchFile(t *testing.T) {
	c := startCluster(t)
	const stale = 1500 * time.Millisecond
	file := filepath.Join(t.TempDir(), "progress")
	began := time.Now()
	got := c.runCommand("lock", "hangs", "--watch-file", file, "--stale", stale.String(), "--", "sh", "-c",
		fmt.Sprintf(`for i in 1 2 3 4 5 6 7 8; do echo $i >> %s; sleep 0.2; done; exec sleep 1000`, file))
	want := fmt.Sprintf("lost lock hangs: %s was not modified for %v; stopped sh", file, stale)
	if got.code != 70 || !strings.Contains(got.err, want) {
		t.Errorf("exit status %d: %s; want %s", got.code, got.err, want)
	}
	if took := time.Since(began); took < 7*200*time.Millisecond+stale/2 { // the last change is 1.4 s after the start
		t.Errorf("it was stopped after %v, while it made progress", took)
	}
	c.mustRun("lock", "hangs", "--", "true")
}

// A file that is not there is told from one that does not change, before the lock is lost and then.
func TestWatchFileThatIsNotThere(t *testing.T) {
	c := startCluster(t)
	dir := t.TempDir()
	absent := filepath.Join(dir, "jbo.log") + " does not exist"
	for name, tt := range map[string]struct {
		file, script string
		warned       bool
	}{
		"misspelt":              {"jbo.log", `while :; do echo >> job.log; sleep 0.1; done`, true},
		"removed while it runs": {"jbo.log", `echo > jbo.log; sleep 1; rm jbo.log; exec sleep 1000`, false},
		"below a file":          {"plain/jbo.log", `echo > plain; exec sleep 1000`, true},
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
				t.Errorf("exit status %d: %s; want %s", got.code, got.err, want)
			}
			if want := "--watch-file: " + absent + "; giving up lock hangs unless the file is modified within 2s"; tt.warned &&
				!strings.Contains(got.err, want) {
				t.Errorf("it did not warn before: %s; want %s", got.err, want)
			}
		})
	}
}

// The signal comes when the command handles it, however long others have waited then, and ends no
// step at which the command works.
func TestContentionFromTheStart(t *testing.T) {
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
	waitUntil(t, "the first one runs", func() bool { return fileExists(dir, "runs") })
	c.mustRun("lock", "busy", "--", "true")
	if got := <-first; got.code != 0 || !fileExists(dir, "gaveway") || fileExists(dir, "disturbed") {
		t.Errorf("exit status %d, gave way: %v, a step was ended: %v: %s",
			got.code, fileExists(dir, "gaveway"), fileExists(dir, "disturbed"), got.err)
	}
}

// A command that does not handle the signal gets some time to work, and then ends with all its steps.
func TestContentionThatIsNotHandled(t *testing.T) {
	requireHandlerDetection(t)
	c := startCluster(t)
	dir := t.TempDir()
	first := make(chan commandResult, 1)
	go func() {
		first <- c.runCommand("lock", "busy", "--on-contention", "TERM", "--", "sh",
			"-c", `echo > "$0/runs"; sleep 1.5; echo > "$0/worked"; sleep 1000; :`, dir)
	}()
	waitUntil(t, "the first one runs", func() bool { return fileExists(dir, "runs") })
	c.mustRun("lock", "busy", "--", "true")
	if got := <-first; got.code != 128+15 || !fileExists(dir, "worked") {
		t.Errorf("exit status %d, worked: %v: %s", got.code, fileExists(dir, "worked"), got.err)
	}
}

// Calls of conch once for the same job are no contention, but a conch lock behind them is.
func TestContentionAmongCalls(t *testing.T) {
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
	waitUntil(t, "the job has gone on for a while", func() bool { return fileExists(dir, "undisturbed") || fileExists(dir, "gaveway") })
	if fileExists(dir, "gaveway") {
		t.Fatal("the job gave way to another call for it")
	}
	c.mustRun("lock", "job", "--", "true")
	for range 2 {
		if got := <-calls; got.code != 0 {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	}
	if begun, _ := os.ReadFile(filepath.Join(dir, "begun")); string(begun) != "\n" || !fileExists(dir, "gaveway") {
		t.Errorf("begun %d times, gave way: %v", len(begun), fileExists(dir, "gaveway"))
	}
}
