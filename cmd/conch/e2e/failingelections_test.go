//go:build linux

package e2e

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestStatusOfThisAndReleasedCLINamesFailingElectionsAndPassesCheck(t *testing.T) {
	tier.Require(t, tier.CI, "it builds a release, and starts a node")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	elections := []struct{ name, args, cause string }{
		{"exits", "-- false", "exit code 1"},
		{"overruns", "--once --lock-delay 0s --at-most 300ms -- sleep 600", "the maximum time as leader expired"},
		{"stalls", "--once --lock-delay 0s --watch-file missing --stale 1s -- sleep 600", "no progress was reported for 1s"},
	}
	for range 4 {
		for _, e := range elections {
			t.Log(runConch(t.Context(), g.dir, g.env, strings.Fields("elect "+e.name+" "+e.args)...).errors)
		}
		g.conch("elect healthy-once --once -- true")
		runConch(t.Context(), g.dir, g.env, "elect", "healthy-yield", "--on-contention", "TERM", "--", "sh", "-c", "exit 143")
		deployed := exec.Command(binary, "elect", "healthy-stop", "--", "sh", "-c", "echo; exec sleep 600")
		deployed.Env = append(os.Environ(), g.env...)
		output, err := deployed.StdoutPipe()
		must(t, err)
		must(t, deployed.Start())
		_, err = output.Read(make([]byte, 1))
		must(t, err)
		must(t, deployed.Process.Signal(syscall.SIGTERM))
		_ = deployed.Wait() // The signal ends conch too.
	}
	checkStatus := func(t *testing.T, program string) {
		status := func(args ...string) string {
			cmd := exec.Command(program, append([]string{"status"}, args...)...)
			cmd.Env = append(os.Environ(), g.env...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v ended with %v, want exit code 0:\n%s", cmd.Args, err, out)
			}
			return strings.Join(strings.Fields(string(out)), " ") // Long warnings are wrapped.
		}
		status("--check")
		got := status()
		for _, e := range elections {
			if !strings.Contains(got, "election "+e.name+" has failed 4 times") || !strings.Contains(got, e.cause) {
				t.Errorf("%s status printed:\n%s\nwant a warning about %s with the cause %q", program, got, e.name, e.cause)
			}
		}
		if strings.Contains(got, "healthy-") {
			t.Errorf("%s status printed:\n%s\nwant no warning about the healthy elections", program, got)
		}
	}
	checkStatus(t, binary)
	checkStatus(t, released.Newest().NeedProgram(t))
	if got := g.conch("elect exits -- env"); strings.Contains(got, "CONCH_PREDECESSOR_REASON") {
		t.Error("the successor of a failed leader has CONCH_PREDECESSOR_REASON, want it only after an operator's action")
	}
	if got := g.conch("status"); strings.Contains(got, "election exits") {
		t.Errorf("after a success, conch status printed:\n%s\nwant no warning about the election", got)
	}
}

func TestStatusNamesElectionWhoseLastLeaderFailedUntilItHasAnotherOrIsRemoved(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	status := func() string { return strings.Join(strings.Fields(g.conch("status --check")), " ") } // The exit code must be 0.
	for _, remedy := range []string{"elect outbox -- true", "elections rm outbox"} {
		runConch(t.Context(), g.dir, g.env, "elect", "outbox", "--lock-delay", "0s", "--", "false")
		const want = "election outbox has no leader and no candidates: its last leader failed (exit code 1)"
		if got := status(); !strings.Contains(got, want) {
			t.Errorf("after one failure, conch status printed:\n%s\nwant the warning %q", got, want)
		}
		g.conch(remedy)
		if got := status(); strings.Contains(got, "outbox") {
			t.Errorf("after conch %s, conch status printed:\n%s\nwant no warning about the election", remedy, got)
		}
	}
}

func TestReleasedWorkerWithOtherCountWaitsForCommandsOfCutOffWorker(t *testing.T) {
	tier.Require(t, tier.Upgrades, "it waits for a session to expire, and for a lock delay")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	old := released.Newest().NeedProgram(t)
	g.touch("stubborn")
	cutOff := g.startWorker("new", 2, "--ttl", "4s")
	g.awaitOwners("new", "new")
	g.program = old
	g.script = `for file in running.0 running.1; do read _ pid _ <$file; kill -0 $pid && echo $pid >>overlap; done; echo >started; sleep 600`
	g.startWorker("old", 3)
	g.awaitLog("old", "a number of shards other than 3")
	must(t, cutOff.Process.Signal(syscall.SIGSTOP)) // The cluster hears nothing more, while the commands keep running.
	waitFor(t, "the released worker to start a command", func() bool { return g.read("started") != "" })
	if got := g.read("overlap"); got != "" {
		t.Errorf("the released worker started while the processes %q were running, want none", got)
	}
}

func TestElectionsThatKeepFailingDoNotDisplaceWarningAboutAbandonedElection(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	fail := func(name string) {
		runConch(t.Context(), g.dir, g.env, "elect", name, "--lock-delay", "0s", "--", "false")
	}
	fail("abandoned")
	const maxWarningsPerKind, failuresUntilWarning = 20, 4
	for i := range maxWarningsPerKind * failuresUntilWarning {
		fail("failing-" + strconv.Itoa(i%maxWarningsPerKind))
	}
	got := strings.Join(strings.Fields(g.conch("status")), " ")
	for _, name := range []string{"abandoned", "failing-0"} {
		if want := "election " + name + " has no leader and no candidates"; !strings.Contains(got, want) {
			t.Errorf("conch status printed:\n%s\nwant the warning %q", got, want)
		}
	}
}
