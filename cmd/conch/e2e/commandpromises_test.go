//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestCommandsKeepTheirPromisesInEverySetting covers everything that conch lock, once and elect promise about their command, except
// for the table of signals.
func TestCommandsKeepTheirPromisesInEverySetting(t *testing.T) {
	lockOnly, withProbe := []string{"lock"}, []commandSetting{atTerminal, inService}
	terminalOnly := []commandSetting{atTerminal}
	runCommandCases(t, tier.Commands, []commandCase{
		{name: "exit code", check: checkExitCode(3, "sh", "-c", "exit 3"), sample: []commandSetting{asProcess1}},
		{name: "killed command", check: checkExitCode(137, "sh", "-c", "kill -KILL $$")},
		{name: "missing command", check: checkExitCode(127, "no-such-command")},
		{name: "nested deadlock", check: checkNestedDeadlock, sample: withProbe},
		{name: "deadlock of a leftover", check: checkDeadlockOfLeftover, verbs: lockOnly},
		{name: "crossed locks", check: checkCrossedLocks, verbs: lockOnly},
		{name: "nested shared lock", check: checkNestedSharedLock, verbs: lockOnly},
		{
			name: "nested call in the background", check: checkNestedCallInBackground, verbs: lockOnly,
			settings: []commandSetting{plainSetting, atTerminal, inService}, // A container ends with its first process.
		},
		{name: "lost lock", check: checkLostLock},
		{name: "killed conch", check: checkKilledConch},
		{name: "stopped leftovers", check: checkStoppedLeftovers, sample: []commandSetting{inService}},
		{name: "awaited leftovers", check: checkAwaitedLeftovers},
		{name: "hint", check: checkHint, verbs: []string{"lock", "elect"}}, // A second call of a job is no rival.
		{name: "kill under timeout", check: checkKillUnderTimeout, sample: terminalOnly},
		{name: "suspend under timeout", check: checkSuspendUnderTimeout, settings: terminalOnly},
		{name: "process names", check: checkProcessNames},
	})
}

func checkExitCode(want int, command ...string) func(*testing.T, *commandRig) {
	return func(_ *testing.T, r *commandRig) { r.start(append([]string{"--"}, command...)...).expectExit(want) }
}

func requireDeadlockDetection(t *testing.T) {
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	waits, _ := filepath.Glob("/proc/self/task/*/wchan")
	if len(lists) == 0 || !slices.ContainsFunc(waits, func(file string) bool { return len(fileText(file)) > 1 }) {
		t.Skip("/proc does not show children and wait channels: use a kernel with CONFIG_PROC_CHILDREN and CONFIG_KALLSYMS")
	}
}

func checkNestedDeadlock(t *testing.T, r *commandRig) {
	requireDeadlockDetection(t)
	held := r.name
	if r.verb != "lock" {
		held += "-inner"
	}
	c := r.start("--", "conch", "lock", r.name+"-inner", "--", "sh", "-c", `conch lock "$0" --quiet -- true; exit`, held)
	c.expectExit(75)
	c.expectMessage(`deadlock: "` + held + `" \(held by the caller\)`)
}

func checkDeadlockOfLeftover(t *testing.T, r *commandRig) {
	requireDeadlockDetection(t)
	c := r.start("--leftovers=wait", "--", "sh", "-c", `(while kill -0 $$; do sleep 0.05; done; exec conch lock $NAME -- true) &`)
	c.expectExit(0)
	c.expectMessage("deadlock: ")
}

func checkCrossedLocks(t *testing.T, r *commandRig) {
	requireDeadlockDetection(t)
	first := r.startConch("lock", r.name+"-b", "--label", "job=export", "--", "sh", "-c",
		`touch b; until test -e a; do sleep 0.05; done; conch lock $NAME -- true; exit`)
	first.awaitFile("b")
	second := r.start("--", "sh", "-c", `touch a
		until conch locks show $NAME-b 2>&1 | grep -q "waits for \"$NAME\""; do sleep 0.05; done
		conch lock $NAME-b -- true; exit`)
	second.expectExit(75)
	second.expectMessage(fmt.Sprintf(`deadlock: "%[1]s-b" \(held by session .*job=export.*\) -> "%[1]s" \(held by the caller\)`, r.name))
	first.expectExit(0)
}

func checkNestedSharedLock(_ *testing.T, r *commandRig) {
	r.start("--shared", "--", "conch", "lock", r.name, "--shared", "--", "true").expectExit(0)
}

func checkNestedCallInBackground(_ *testing.T, r *commandRig) {
	c := r.start("--leftovers=leave", "--", "sh", "-c", `conch lock $NAME -- touch granted &
		until conch locks show $NAME | grep -q waiters; do kill -0 $! || exit 1; sleep 0.05; done`)
	c.expectExit(0)
	c.awaitFile("granted")
}

// stubbornScript has a child in its own session. Both ignore SIGTERM, and the script logs it.
const stubbornScript = `trap 'echo TERM >> heard' TERM; echo $CONCH_SESSION > session
setsid sh -c 'trap "" TERM; : > ready; exec sleep 1000' &
while :; do wait; done`

// awaitDeath waits until each process has exited.
func (c *commandCall) awaitDeath(pids []int) {
	c.t.Helper()
	for _, pid := range pids {
		c.await(fmt.Sprintf("process %d (%s) exits", pid, processName(pid)), func() bool {
			return fileText("/proc", strconv.Itoa(pid), "cmdline") == ""
		})
	}
}

func checkLostLock(t *testing.T, r *commandRig) {
	c := r.start("--kill-after=1s", "--", "sh", "-c", stubbornScript)
	c.awaitFile("ready")
	pids, session := c.processes(), strings.TrimSpace(fileText(r.dir, "session"))
	must(t, runConch(t.Context(), r.dir, r.env, "sessions", "end", session, "--reason=test").err())
	c.expectExit(70)
	c.expectMessage("lost .*; killed sh")
	c.awaitDeath(pids)
	if got := fileText(r.dir, "heard"); got != "TERM\n" {
		t.Errorf("the command received the signals %q, want one SIGTERM", got)
	}
}

func checkKilledConch(t *testing.T, r *commandRig) {
	c := r.start("--", "sh", "-c", stubbornScript)
	c.awaitFile("ready")
	pids := c.processes()
	for _, pid := range slices.Backward(pids) {
		if strings.Contains(processName(pid), "conch") { // as with pkill -9 conch
			must(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	c.awaitDeath(pids)
}

func checkStoppedLeftovers(_ *testing.T, r *commandRig) {
	c := r.start("--", "sh", "-c", `sleep 1000 & until grep -q sleep /proc/$!/comm; do sleep 0.01; done; exit 3`)
	c.expectExit(3)
	c.expectMessage(`(?m)left behind: \d+ \(sleep\)$`)
}

func checkAwaitedLeftovers(t *testing.T, r *commandRig) {
	r.start("--leftovers=wait", "--", "sh", "-c", `(sleep 0.2; : > finished) & exit 3`).expectExit(3)
	if _, err := os.Stat(filepath.Join(r.dir, "finished")); err != nil {
		t.Errorf("conch exited before the background process had finished, want it to wait: %v", err)
	}
}

func checkHint(_ *testing.T, r *commandRig) {
	c := r.start("--on-contention=TERM", "--", "perl", "-e", signalLogger, "handler")
	c.awaitFile("ready")
	pids := c.processes()
	rival := r.start("--", "true")
	c.expectOneSignal(pids, "TERM")
	rival.expectExit(0)
}

// startUnderTimeout runs a command under timeout(1), which makes its own process group.
func startUnderTimeout(r *commandRig) *commandCall {
	c := r.start("--", "timeout", "1000", "sh", "-c", ": > ready; exec sleep 1000")
	c.awaitFile("ready")
	return c
}

func checkKillUnderTimeout(t *testing.T, r *commandRig) {
	c := startUnderTimeout(r)
	must(t, syscall.Kill(c.processes()[0], syscall.SIGTERM))
	c.expectExit(143)
}

func checkSuspendUnderTimeout(_ *testing.T, r *commandRig) {
	c := startUnderTimeout(r)
	pids := c.processes()
	isSuspended := func(pid int) bool { return strings.Contains(fileText("/proc", strconv.Itoa(pid), "stat"), ") T ") }
	c.typeKeys("\x1a")
	c.awaitFile("suspended")
	c.await("conch, timeout and its child are suspended", func() bool {
		return len(slices.DeleteFunc(slices.Clone(pids), isSuspended)) == len(pids)-3
	})
	c.typeKeys("\n")
	c.await("all processes are resumed", func() bool { return !slices.ContainsFunc(pids, isSuspended) })
	c.typeKeys("\x03")
	c.expectExit(130)
}

func checkProcessNames(t *testing.T, r *commandRig) {
	c := r.start("--", "sh", "-c", ": > ready; exec sleep 1000")
	c.awaitFile("ready")
	pids := c.processes()
	if got := processName(pids[0]) + ", " + processName(pids[1]); got != "conch, Conch-guard" {
		t.Errorf("conch and its guard have the names %q, want conch and Conch-guard", got)
	}
}
