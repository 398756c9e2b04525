//go:build linux

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// The sessions of these tests have a TTL of minutes. So a lock that passes on was handed over, and no test measures a time.

// withSurvivors are the settings in which a process can outlive conch.
var withSurvivors = []commandSetting{plainSetting, atTerminal, inService}

func TestGuardHandsOverOnlyAfterAllWorkHasEnded(t *testing.T) {
	lockOnly, plainOnly := []string{"lock"}, []commandSetting{plainSetting}
	runCommandCases(t, tier.Commands, []commandCase{
		{name: "killed conch", check: checkGuardHandsOver, settings: withSurvivors, sample: withSurvivors},
		{name: "command with threads", check: checkGuardAwaitsThreads, verbs: lockOnly, settings: plainOnly},
		{name: "explicit lock delay", check: checkGuardKeepsLockDelay, verbs: lockOnly, settings: plainOnly},
		{name: "client of a daemon", check: checkGuardWithDaemonClient, verbs: lockOnly, settings: withSurvivors},
		{name: "work of a daemon", check: checkGuardWithDaemonWork, verbs: lockOnly, settings: plainOnly},
	})
}

// kill kills a process of the call, and waits until conch and all its descendants have exited. A guard exits after its handover.
func (c *commandCall) kill(pid int) {
	pids := c.processes()
	must(c.t, syscall.Kill(pid, syscall.SIGKILL))
	c.awaitDeath(pids)
}

// expectHandover checks that the next holder starts, and learns of a crash.
func (r *commandRig) expectHandover() {
	r.t.Helper()
	args := []string{"lock", r.name}
	if r.verb == "elect" {
		args = []string{"elect", r.name, "--once"}
	}
	r.startConch(append(args, "--", "sh", "-c", "echo $CONCH_PREDECESSOR_ENDED > ended")...).expectExit(0)
	if got := fileText(r.dir, "ended"); got != "expired\n" {
		r.t.Errorf("the next holder was told that its predecessor ended as %q, want expired", got)
	}
}

// expectHolder checks whether a living session still holds the lock. In both cases, the lock must not be free.
func (r *commandRig) expectHolder(want bool) {
	r.t.Helper()
	c := r.startConch("lock", r.name, "--try", "--", "true")
	c.expectExit(75)
	if got := fileText(c.stderr); strings.Contains(got, "held by") != want {
		r.t.Errorf("conch lock --try printed %q, want a holder: %v", got, want)
	}
}

// fakeDocker returns the path of a script whose process has the name of a daemon's client.
func (r *commandRig) fakeDocker() string {
	path := filepath.Join(r.dir, "docker")
	must(r.t, os.WriteFile(path, []byte("#!/bin/sh\n: > ready; sleep 1000; exit\n"), 0o700))
	return path
}

// startDaemonWork starts a process with the environment in the file "env", which is no descendant of conch.
func (r *commandRig) startDaemonWork() {
	work := exec.Command("sleep", "1000")
	work.Env = strings.Split(strings.TrimSuffix(fileText(r.dir, "env"), "\x00"), "\x00")
	must(r.t, work.Start())
	r.t.Cleanup(func() {
		_ = work.Process.Kill()
		_ = work.Wait()
	})
}

func checkGuardHandsOver(_ *testing.T, r *commandRig) {
	c := r.start("--kill-after=5m", "--", "sh", "-c", stubbornScript) // The lock delay follows --kill-after.
	c.awaitFile("ready")
	c.kill(c.processes()[0])
	r.expectHandover()
}

// checkGuardAwaitsThreads has processes that look like zombies while their last thread frees their memory.
func checkGuardAwaitsThreads(t *testing.T, r *commandRig) {
	programs.Require(t, "python3")
	const program = `
import sys, threading, time
memory = b"x" * (64 << 20)
for _ in range(16): threading.Thread(target=time.sleep, args=(1000,)).start()
open(sys.argv[1], "w")`
	c := r.start("--", "sh", "-c", `python3 -c "$0" a & python3 -c "$0" b & wait`, program)
	c.awaitFile("a")
	c.awaitFile("b")
	c.kill(c.processes()[0])
	r.expectHandover()
}

func checkGuardKeepsLockDelay(_ *testing.T, r *commandRig) {
	c := r.start("--lock-delay=5m", "--", "sh", "-c", stubbornScript)
	c.awaitFile("ready")
	c.kill(c.processes()[0])
	r.expectHolder(false)
}

func checkGuardWithDaemonClient(_ *testing.T, r *commandRig) {
	c := r.start("--", "sh", "-c", `"$0"; exit`, r.fakeDocker())
	c.awaitFile("ready")
	c.kill(c.processes()[0])
	r.expectHolder(true)
}

func checkGuardWithDaemonWork(_ *testing.T, r *commandRig) {
	c := r.start("--", "sh", "-c", "cat /proc/$$/environ > env; : > ready; exec sleep 1000")
	c.awaitFile("ready")
	r.startDaemonWork()
	c.kill(c.processes()[0])
	r.expectHolder(true)
}

// holderScript holds the lock with the Go library, and writes its process ID to the file "pid". conch lock without a command has no guard.
const holderScript = `echo $$ > pid; echo $CONCH_SUPERVISOR > socket; exec conch lock $NAME --lock-delay=0 > granted`

// superviseHolder runs a script under conch supervise, and waits until holderScript, which is the script's $0, has the lock.
func (r *commandRig) superviseHolder(script string, flags ...string) (c *commandCall, holder int) {
	c = r.startConch(slices.Concat([]string{"supervise"}, flags, []string{"--", "sh", "-c", script, holderScript})...)
	c.await("the program has the lock", func() bool { return fileText(r.dir, "granted") != "" })
	holder, err := strconv.Atoi(strings.TrimSpace(fileText(r.dir, "pid")))
	must(r.t, err)
	if r.setting == asProcess1 { // The program's ID differs outside its namespace.
		pids := c.processes()
		holder = pids[slices.IndexFunc(pids[1:], func(pid int) bool { return processName(pid) == "conch" })+1]
	}
	return c, holder
}

func TestSupervisorHandsOverOnlyAfterAllWorkHasEnded(t *testing.T) {
	plainOnly := []commandSetting{plainSetting}
	cases := []commandCase{
		{name: "killed program", check: checkKilledProgram, sample: commandSettings},
		{name: "killed supervisor", check: checkKilledSupervisor, settings: withSurvivors},
		{name: "surviving child", check: checkSurvivingChild, settings: plainOnly},
		{name: "client of a daemon", check: checkSupervisedDaemonClient, settings: plainOnly},
		{name: "guarded client of a daemon", check: checkSupervisedGuard, settings: plainOnly},
		{name: "work of a daemon", check: checkSupervisedDaemonWork, settings: plainOnly},
		{name: "copied environment", check: checkCopiedEnvironment, settings: plainOnly},
		{name: "killed worker", check: checkKilledWorker, settings: []commandSetting{inService}, sample: commandSettings},
		{name: "killed worker with an orphan", check: checkKilledWorkerWithOrphan, settings: []commandSetting{inService}},
		{name: "unknown cell", check: checkWarningAtFirstSession, settings: plainOnly},
	}
	for i := range cases {
		cases[i].verbs = []string{"lock"}
	}
	runCommandCases(t, tier.Commands, cases)
}

func checkKilledProgram(_ *testing.T, r *commandRig) {
	c, holder := r.superviseHolder(`eval "$0"`)
	c.kill(holder)
	c.expectExit(137)
	r.expectHandover()
}

func checkKilledSupervisor(t *testing.T, r *commandRig) {
	c, _ := r.superviseHolder(`trap "" HUP; eval "$0"`) // At a terminal's hangup, the holder could otherwise release its lock first.
	// The guard gets the will in the background, which takes far less time than this command.
	r.startConch("locks", "show", r.name).expectExit(0)
	c.kill(c.processes()[0])
	r.expectHandover()
	if _, err := os.Stat(strings.TrimSpace(fileText(r.dir, "socket"))); !os.IsNotExist(err) {
		t.Errorf("the supervisor's socket is still there (%v), want the guard to remove it", err)
	}
}

func checkSurvivingChild(t *testing.T, r *commandRig) {
	c, holder := r.superviseHolder(
		`setsid sh -c 'trap "conch lock $NAME --try --quiet -- true; echo \$? > tried; exit" TERM; : > ready; sleep 1000 & wait' & eval "$0"`)
	c.awaitFile("ready")
	c.kill(holder)
	if got := fileText(r.dir, "tried"); got != "75\n" {
		t.Errorf("while a child was stopping, conch lock --try exited with %q, want 75", got)
	}
	r.expectHandover()
}

func checkSupervisedDaemonClient(_ *testing.T, r *commandRig) {
	c, holder := r.superviseHolder(r.fakeDocker() + ` & eval "$0"`)
	c.awaitFile("ready")
	c.kill(holder)
	r.expectHolder(true)
}

func checkSupervisedGuard(_ *testing.T, r *commandRig) {
	// The script outlasts the inner guard, so the supervisor cannot see the client.
	const script = `conch lock $NAME --lock-delay=0 -- "$0"; until test -e checked; do sleep 0.02; done`
	c := r.startConch("supervise", "--", "sh", "-c", script, r.fakeDocker())
	c.awaitFile("ready")
	inner := c.processes()[3:]
	signalEach(inner[:1], syscall.SIGKILL)
	c.awaitDeath(inner)
	must(r.t, os.WriteFile(filepath.Join(r.dir, "checked"), nil, 0o600))
	c.expectExit(0)
	r.expectHolder(true)
}

func checkSupervisedDaemonWork(_ *testing.T, r *commandRig) {
	c, holder := r.superviseHolder(`cat /proc/$$/environ > env; eval "$0"`)
	r.startDaemonWork()
	c.kill(holder)
	r.expectHolder(true)
}

func checkCopiedEnvironment(_ *testing.T, r *commandRig) {
	donor := r.startConch("supervise", "--", "sh", "-c", "echo $CONCH_SUPERVISOR > socket; : > ready; exec sleep 1000")
	donor.awaitFile("ready")
	// The path is spelled differently, so that the holder does not count as the work of a daemon.
	r.env = append(r.env, "CONCH_SUPERVISOR=/"+strings.TrimSpace(fileText(r.dir, "socket")))
	outsider := r.start("--lock-delay=0")
	outsider.await("the outsider has the lock", func() bool {
		return strings.Contains(runConch(r.t.Context(), r.dir, r.env, "locks", "ls").out, r.name+" ")
	})
	donor.kill(donor.processes()[2])
	r.expectHolder(true)
}

func checkKilledWorker(t *testing.T, r *commandRig) {
	c, worker := r.superviseHolder(`sh -c "$0"; exec sleep 1000`)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	r.expectHandover()
	if c.hasExited() {
		t.Errorf("conch supervise exited with its worker, and printed %q", fileText(c.stderr))
	}
}

func checkKilledWorkerWithOrphan(t *testing.T, r *commandRig) {
	_, worker := r.superviseHolder(`sh -c "sleep 1000 & $0"; exec sleep 1000`)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	r.startConch("lock", r.name, "--wait=8s", "--", "true").expectExit(75)
}

func checkWarningAtFirstSession(_ *testing.T, r *commandRig) {
	c, _ := r.superviseHolder(`eval "$0"`, "--cell=other", "--timeout=1s")
	c.await("conch warns", func() bool { return fileText(c.stderr) != "" })
	c.expectMessage("if the program dies, its locks will stay held until they expire: .*other.*; set CONCH_URL")
}

func TestSupervisedProgramRunsAsWithoutSupervisor(t *testing.T) {
	exits := func(want int, args ...string) func(*testing.T, *commandRig) {
		return func(_ *testing.T, r *commandRig) {
			r.startConch(append([]string{"supervise"}, args...)...).expectExit(want)
		}
	}
	plainOnly := []commandSetting{plainSetting}
	cases := []commandCase{
		{name: "exit code", check: exits(3, "--", "sh", "-c", "exit 3")},
		{name: "missing program", check: exits(127, "--", "no-such-command"), settings: plainOnly},
		{name: "invalid setting", check: exits(3, "--timeout=-1s", "--", "sh", "-c", "exit 3"), settings: plainOnly},
		{name: "death by a signal", check: checkSupervisorDiesAsProgram, settings: plainOnly},
		{name: "signals of a server", check: checkServerSignals, settings: []commandSetting{plainSetting, inService, asProcess1}},
	}
	for _, event := range signalEvents {
		cases = append(cases, commandCase{name: event.name, settings: event.settings, check: func(_ *testing.T, r *commandRig) {
			r.startConch("supervise", "--", "perl", "-e", signalLogger, "handler").checkOneSignal(event)
		}})
	}
	for i := range cases {
		cases[i].verbs = []string{"lock"}
	}
	runCommandCases(t, tier.Commands, cases)
}

func checkSupervisorDiesAsProgram(t *testing.T, r *commandRig) {
	for _, want := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		c := r.startConch("supervise", "--", "sh", "-c", "kill -$0 $$", strconv.Itoa(int(want)))
		c.expectExit(128 + int(want))
		if got := c.launcher.ProcessState.Sys().(syscall.WaitStatus); got.Signal() != want {
			t.Errorf("conch ended with %v, want the signal %q", c.launcher.ProcessState, want)
		}
	}
}

// checkServerSignals checks that a server gets the signals that control it, and that its worker gets none.
func checkServerSignals(t *testing.T, r *commandRig) {
	const server = `
my $role = fork ? "server" : "worker";
$SIG{$_} = sub { open my $log, ">>", "heard"; print $log "$role $_[0]\n" } for qw(HUP USR2 WINCH TTIN TTOU ABRT);
open my $ready, ">", $role;
select undef, undef, undef, 0.02 while 1`
	c := r.startConch("supervise", "--", "perl", "-e", server)
	c.awaitFile("server")
	c.awaitFile("worker")
	want := ""
	for _, name := range []string{"HUP", "USR2", "WINCH", "TTIN", "TTOU", "ABRT"} {
		must(t, exec.Command("sh", "-c", "kill -$0 $1", name, strconv.Itoa(c.processes()[0])).Run())
		want += "server " + name + "\n"
		c.await("the server receives SIG"+name, func() bool { return strings.Contains(fileText(r.dir, "heard"), "server "+name) })
	}
	if got := fileText(r.dir, "heard"); got != want {
		t.Errorf("the processes logged %q, want %q", got, want)
	}
}
