package cli

import (
	"bufio"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

type lockJSON struct {
	Token   uint64
	Holders []struct {
		Session, Token uint64
		Labels         map[string]string
	}
	Waiters []struct{ Session, Position uint64 }
}

func TestHeldLockIsListedExcludesOthersAndEntersHistory(t *testing.T) {
	c := startOneNode(t)
	h := c.holdLock("backup", "--label", "job=nightly")
	var lock lockJSON
	c.mustRunJSON(&lock, "locks", "show", "backup")
	if len(lock.Holders) != 1 {
		t.Errorf("locks show lists the holders %+v, want 1", lock.Holders)
	} else {
		labels := lock.Holders[0].Labels
		if labels["job"] != "nightly" {
			t.Errorf("the holder's label job is %q, want nightly", labels["job"])
		}
		if labels["pid"] != strconv.Itoa(h.cmd.Process.Pid) {
			t.Errorf("the holder's label pid is %q, want %d", labels["pid"], h.cmd.Process.Pid)
		}
	}
	token := strconv.FormatUint(lock.Token, 10)
	if got := c.runCommand("token", "check", "backup", token); got.code != 0 {
		t.Errorf("token check of the current token: got %v, want exit code 0", got)
	}
	if got := c.runCommand("token", "check", "backup", "999999"); got.code != 1 {
		t.Errorf("token check of a wrong token: got %v, want exit code 1", got)
	}
	if out := c.mustRun("locks", "ls"); !strings.Contains(out, "backup") {
		t.Errorf("locks ls: got %q, want %q in the output", out, "backup")
	}
	got := c.runCommand("lock", "backup", "--try", "--", "true")
	checkExit(t, "lock --try of a held lock", got, 75, "backup is held by session ", "token "+token+", you would be 1st")
	if got := c.runCommand("lock", "backup", "--wait", "50ms", "-E", "9", "--", "true"); got.code != 9 ||
		!strings.Contains(got.err, "held by session ") {
		t.Errorf("lock --wait of a held lock: got %v, want exit code 9 and %q in stderr", got, "held by session ")
	}
	if err := os.WriteFile(filepath.Join(h.dir, "end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := h.waitForExit(); got.code != 0 || got.err != "" {
		t.Errorf("the holder: got %v, want exit code 0 and empty stderr", got)
	}
	var history struct{ Tenures []struct{ Ended string } }
	c.mustRunJSON(&history, "locks", "history", "backup")
	if len(history.Tenures) != 1 || history.Tenures[0].Ended != "released" {
		t.Errorf("the lock history is %+v, want 1 entry that ended as released", history)
	}
	if got := c.runCommand("token", "check", "backup", token); got.code != 1 {
		t.Errorf("token check after the release: got %v, want exit code 1", got)
	}
}

func TestShowArgsAddsArgumentsToLabelAndQuietSilencesConch(t *testing.T) {
	c := startOneNode(t)
	for flags, want := range map[string]string{"": "sh", "--show-args": "sh -c env | grep ^CONCH_ > env; "} {
		h := c.holdLock("told"+flags, append([]string{"--label", "job=nightly"}, strings.Fields(flags)...)...)
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "told"+flags)
		shown := lock.Holders[0].Labels["cmd"]
		if !strings.HasPrefix(shown, want) {
			t.Errorf("with the flags %q, the label cmd is %q, want the prefix %q", flags, shown, want)
		}
		if flags == "" && shown != want {
			t.Errorf("without --show-args, the label cmd is %q, want %q", shown, want)
		}
		if got := c.runCommand("lock", "told"+flags, "--try", "-E", "0", "--quiet", "--", "true"); got != (commandResult{}) {
			t.Errorf("lock --try -E 0 --quiet of a held lock: got %v, want exit code 0 and no output", got)
		}
		_ = h.cmd.Process.Signal(syscall.SIGTERM)
		h.waitForExit()
	}
	got := c.runCommand("lock", "told", "--quiet", "--", "sh", "-c", "echo out; echo wrong >&2; exit 3")
	if got != (commandResult{3, "out\n", "wrong\n"}) {
		t.Errorf("lock --quiet: got %v, want the wrapped command's %v", got, commandResult{3, "out\n", "wrong\n"})
	}
}

func TestLockReturnsExitCodeOfCommand(t *testing.T) {
	c := startOneNode(t)
	for script, want := range map[string]int{"exit 3": 3, "kill -KILL $$": 137} {
		if got := c.runCommand("lock", "x", "--", "sh", "-c", script); got.code != want {
			t.Errorf("lock with the command %q: got %v, want exit code %d", script, got, want)
		}
	}
}

func TestLockTryExitsWith75IfStderrIsClosedPipe(t *testing.T) {
	c := startOneNode(t)
	h := c.holdLock("unread")
	defer func() {
		_ = h.cmd.Process.Signal(syscall.SIGTERM)
		h.waitForExit()
	}()
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	read.Close()
	defer write.Close()
	cmd := c.newCommand("lock", "unread", "--try", "--", "true")
	cmd.Stderr = write
	_ = cmd.Run()
	if code := codeOfProcess(cmd); code != 75 {
		t.Errorf("lock --try of a held lock: got exit code %d, want 75", code)
	}
}

func TestBrokenLockStopsCommand(t *testing.T) {
	c := startOneNode(t)
	h := c.holdLock("broken")
	var lock lockJSON
	c.mustRunJSON(&lock, "locks", "show", "broken")
	got := c.runCommand("locks", "break", "broken", "--token", "999999", "--reason", "test")
	if got.code != 1 {
		t.Errorf("locks break with a wrong token: got %v, want exit code 1", got)
	}
	if !h.isAlive() {
		t.Error("the holder's command has exited after locks break with a wrong token, want it still running")
	}
	c.mustRun("locks", "break", "broken", "--token", strconv.FormatUint(lock.Token, 10), "--reason", "test")
	got = h.waitForExit()
	checkExit(t, "the holder of the broken lock", got, 70, "lost lock broken")
	if h.isAlive() {
		t.Error("the wrapped command is still running after its lock was broken, want it stopped")
	}
}

func TestEndedSessionStopsCommand(t *testing.T) {
	c := startOneNode(t)
	h := c.holdLock("ended")
	var lock lockJSON
	c.mustRunJSON(&lock, "locks", "show", "ended")
	c.mustRun("sessions", "end", strconv.FormatUint(lock.Holders[0].Session, 10), "--reason", "test")
	got := h.waitForExit()
	checkExit(t, "the holder of the ended session", got, 70)
	if h.isAlive() {
		t.Error("the wrapped command is still running after its session was ended, want it stopped")
	}
	if !regexp.MustCompile(`: session \d+ was ended by an operator \(\S+@\S+\): test; `).MatchString(got.err) {
		t.Errorf("the holder of the ended session: stderr is %q, want the session, the operator and the reason in it", got.err)
	}
}

func TestInterruptedWaiterLeavesQueue(t *testing.T) {
	c := startOneNode(t)
	h := c.holdLock("busy")
	waiter := c.newCommand("lock", "busy", "--", "true")
	if err := waiter.Start(); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the waiter is in the queue", func() bool {
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "busy")
		return len(lock.Waiters) == 1
	})
	_ = waiter.Process.Signal(syscall.SIGINT)
	_ = waiter.Wait()
	if code := codeOfProcess(waiter); code != 130 {
		t.Errorf("the interrupted waiter: got exit code %d, want 130", code)
	}
	var lock lockJSON
	c.mustRunJSON(&lock, "locks", "show", "busy")
	if len(lock.Waiters) != 0 {
		t.Errorf("after the waiter was interrupted, the waiters are %+v, want none", lock.Waiters)
	}
	if !h.isAlive() {
		t.Error("the holder's command has exited after the waiter was interrupted, want it still running")
	}
}

func TestLockWithAndHoldsBothLocks(t *testing.T) {
	c := startOneNode(t)
	h := c.holdLock("left", "--and", "right")
	for _, name := range []string{"left", "right"} {
		if got := c.runCommand("lock", name, "--try", "--", "true"); got.code != 75 {
			t.Errorf("lock --try of the held lock %s: got %v, want exit code 75", name, got)
		}
	}
	_ = h.cmd.Process.Signal(syscall.SIGTERM)
	if got := h.waitForExit(); got.code != 143 {
		t.Errorf("the holder after SIGTERM: got %v, want exit code 143", got)
	}
}

func TestSharedLockAdmitsOnlySharedRequests(t *testing.T) {
	c := startOneNode(t)
	c.holdLock("doc", "--shared")
	if got := c.runCommand("lock", "doc", "--shared", "--try", "--", "true"); got.code != 0 {
		t.Errorf("a shared request for a shared lock: got %v, want exit code 0", got)
	}
	if got := c.runCommand("lock", "doc", "--try", "--", "true"); got.code != 75 {
		t.Errorf("an exclusive request for a shared lock: got %v, want exit code 75", got)
	}
}

func TestContendingCommandsLoseNoUpdate(t *testing.T) {
	c := startOneNode(t)
	file := filepath.Join(t.TempDir(), "count")
	if err := os.WriteFile(file, []byte("0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 10 {
		all.Go(func() {
			got := runToExit(t, c.newCommand("lock", "count", "--", "sh",
				"-c", `n=$(cat "$0"); sleep 0.01; echo $((n+1)) > "$0"; echo $CONCH_TOKEN >> "$0.tokens"`, file))
			if got.code != 0 {
				t.Errorf("an increment under the lock: got %v, want exit code 0", got)
			}
		})
	}
	all.Wait()
	if got, _ := os.ReadFile(file); string(got) != "10\n" {
		t.Errorf("after 10 increments under the lock, the counter file contains %q, want %q", got, "10\n")
	}
	tokens, _ := os.ReadFile(file + ".tokens")
	last := 0
	for word := range strings.FieldsSeq(string(tokens)) {
		token, err := strconv.Atoi(word)
		if err != nil || token <= last {
			t.Errorf("the fencing tokens of successive holders are %q, want strictly increasing numbers", tokens)
			break
		}
		last = token
	}
}

func TestLocksWatchPrintsGrantAndRelease(t *testing.T) {
	c := startOneNode(t)
	watch := c.newCommand("locks", "watch", "seen", "--from-revision", "1")
	out, err := watch.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	c.mustRun("lock", "seen", "--", "true")
	lines := bufio.NewScanner(out)
	for _, want := range []string{"granted exclusive to session ", "released by session "} {
		if !lines.Scan() || !strings.Contains(lines.Text(), want) {
			t.Errorf("locks watch printed %q, want a line with %q", lines.Text(), want)
		}
	}
	_ = watch.Process.Signal(syscall.SIGINT)
	if err := watch.Wait(); err != nil {
		t.Errorf("locks watch ended with %v after SIGINT, want exit code 0", err)
	}
}
