package cli

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestQuietHidesLockOutcomesButPrintsUsageAndClusterErrors checks that with --quiet, only the exit code reports conch's outcome. Problems
// that would otherwise recur unnoticed on every run are still printed.
func TestQuietHidesLockOutcomesButPrintsUsageAndClusterErrors(t *testing.T) {
	taken := func(c *memcell.Node) {
		c.Claim("x")
		c.Campaign(&api.CampaignRequest{Name: "y"})
	}
	unreleased := func(c *memcell.Node) {
		memcell.Fail[*api.ReleaseRequest](c, memcell.Reject(api.Code_INTERNAL, "out of order"))
	}
	lost := func(c *memcell.Node) { // --on-contention starts to watch the queue once the lock is held.
		breakOnce := sync.OnceFunc(func() { c.Break("x") })
		memcell.On(c, func(*api.WatchContentionRequest) memcell.Fault {
			breakOnce()
			return memcell.Fault{Lose: true}
		})
	}
	cutOff := func(c *memcell.Node) { memcell.Fail[*api.KeepAliveRequest](c, memcell.Fault{Lose: true}) }
	cutOffInQueue := func(c *memcell.Node) { memcell.Fail[*api.AcquireRequest](c, memcell.Fault{Lose: true}) }
	cutOffBeforeRecord := func(c *memcell.Node) {
		cutOff(c)
		memcell.Fail[*api.TxnRequest](c, memcell.Fault{Lose: true})
	}
	fullAfterStart := func(c *memcell.Node) {
		var writes atomic.Int32
		memcell.On(c, func(*api.TxnRequest) memcell.Fault {
			if writes.Add(1) == 1 {
				return memcell.Fault{}
			}
			return memcell.Reject(api.Code_NO_SPACE, "the storage quota is exhausted")
		})
	}
	// These cases start no command. In virtual time, their short timeouts cannot expire before the cell has responded.
	usesVirtualTime := map[string]bool{"no leader": true, "unreachable before the run": true, "unreachable during the wait": true}
	for _, tt := range []struct {
		name, args string
		prepare    func(*memcell.Node)
		code       int
		says       string
	}{
		{"held", "lock x --try -E 0 -- true", taken, 0, ""},
		{"held, as JSON", "lock x --try -o json -- true", taken, 75, ""},
		{"led", "elect y --try -- true", taken, 75, ""},
		{"no leader", "lock x --timeout 10ms -- true", makeLeaderless, 69, "leader"},
		{"not released", "lock x -- true", unreleased, 0, ""},
		{"left behind", "lock x -- sh -c sleep${IFS}1000&exit${IFS}2", nil, 2, ""},
		{"lost", "lock x --on-contention USR1 -- sleep 1000", lost, 70, ""},

		{"unreachable during the run", "once x --every 1h --ttl 500ms -- sleep 1000", cutOff, 70, "no response from the cluster"},
		{"unreachable before the run", "once x --every 1h --ttl 500ms -- true", cutOffBeforeRecord, 70, "no response from the cluster"},
		{"unreachable during the wait", "lock x --wait 1ms -E 0 -- true", cutOffInQueue, 69, "the cluster was unreachable"},
		{"result not recorded", "once x --every 1h -- true", fullAfterStart, 0, "could not be recorded"},

		{"wrong flag", "lock x --tty 1s -- true", nil, 64, "unknown flag: --tty"},
		{"wrong value", "lock x --ttl 1ms -- true", nil, 64, "--ttl must be between"},
		{"rejected as invalid", "lock x -- true", rejectClaims(api.Code_INVALID_ARGUMENT, "not like this"), 64, "not like this"},
		{"no --", "lock x df -h", nil, 64, "put -- before the command"},
		{"no such program", "lock x -- no-such-command-of-conch", nil, 127, "cannot run no-such-command-of-conch"},
	} {
		check := func(t *testing.T, c *memcell.Node) {
			args := strings.Fields(tt.args)
			if tt.prepare != nil {
				tt.prepare(c)
			}
			got := execute(c, append([]string{args[0], "--quiet"}, args[1:]...)...)
			checkExit(t, tt.args, got, tt.code, tt.says)
			if tt.says == "" && got.err != "" {
				t.Errorf("%s with --quiet: stderr is %q, want none", tt.args, got.err)
			}
		}
		t.Run(tt.name, func(t *testing.T) {
			if usesVirtualTime[tt.name] {
				clitest.AtNoon(t, check)
			} else {
				check(t, clitest.NewCell(t))
			}
		})
	}
}

// TestSessionLabelsIncludeCommandArgumentsOnlyWithShowArgs checks that the session's labels show the program's name, and show its
// arguments only on request.
func TestSessionLabelsIncludeCommandArgumentsOnlyWithShowArgs(t *testing.T) {
	cmd := []string{"/opt/job/run.sh", "--password", "secret"}
	if got := app.ProcessLabels(cmd, false)["cmd"]; got != "run.sh" {
		t.Errorf("the label cmd is %q, want run.sh", got)
	}
	if got := app.ProcessLabels(cmd, true)["cmd"]; got != "/opt/job/run.sh --password secret" {
		t.Errorf("with --show-args, the label cmd is %q, want the whole command line %q", got, cmd)
	}
	for _, word := range cmd[1:] {
		for k, v := range app.ProcessLabels(cmd, false) {
			if strings.Contains(v, word) {
				t.Errorf("without --show-args, the label %s is %q, want it not to contain the argument %q", k, v, word)
			}
		}
	}
}

// TestNestedTryReportsThatEnclosingCommandHoldsTheLock checks that conch reports, even with --quiet, that an outer command holds the
// lock, because --try would then fail every time.
func TestNestedTryReportsThatEnclosingCommandHoldsTheLock(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		for _, tt := range []struct {
			command, name, is string
			outer             memcell.Claim
		}{{"lock", "x", "held", c.Claim("x")}, {"elect", "y", "led", c.Campaign(&api.CampaignRequest{Name: "y"})}} {
			got := executeWith(c, map[string]string{"CONCH_SESSION": fmt.Sprint(tt.outer.Session)},
				tt.command, tt.name, "--try", "-E", "0", "--quiet", "--", "true")
			if got.code != 0 || got.err != "conch: "+tt.name+" is "+tt.is+" "+describeHolder(tt.outer)+
				", you would be 1st in line: this command already runs under that holder\n" {
				t.Errorf("%s --try: got %v, want exit code 0 and a message that the command already runs under the holder", tt.command, got)
			}
		}
	})
}

// TestCommandThatLostItsLockIsKilledBeforeNextHolderStarts checks that a command that ignores SIGTERM is killed before the next holder
// starts, however the lock was lost.
// lossCase is a way in which the command of a holder, which ignores SIGTERM, loses its lock.
type lossCase struct {
	command, flags string
	lose           func(h *holderProcess, lock lockJSON)
}

func TestCommandThatLostItsLockIsKilledBeforeNextHolderStarts(t *testing.T) {
	tier.Require(t, tier.CI, "waits for commands to be killed")
	c := startCluster(t, "--nodes", "1")
	// A holder that cannot scan the process table in time confirms no stop, so its TTL must be shorter than the next holder's wait.
	const flags = "--kill-after 1s --ttl 1m"
	checkNextHolderRunsAlone(t, c, map[string]lossCase{
		"broken": {"lock", flags, func(_ *holderProcess, lock lockJSON) {
			c.mustRun("locks", "break", "broken", "--token", strconv.FormatUint(lock.Token, 10), "--reason", "test")
		}},
		"ended": {"lock", flags, func(_ *holderProcess, lock lockJSON) {
			c.mustRun("sessions", "end", strconv.FormatUint(lock.Holders[0].Session, 10), "--reason", "test")
		}},
		"pre-empted": {"elect", flags + " --once", func(*holderProcess, lockJSON) {}},
		"resigned": {"elect", flags + " --once", func(*holderProcess, lockJSON) {
			c.mustRun("elections", "resign", "resigned", "--reason", "test")
		}},
	})
}

func TestCommandOfExpiredHolderIsKilledBeforeNextHolderStarts(t *testing.T) {
	tier.Require(t, tier.Commands, "waits for sessions to expire")
	testenv.RequireIdle(t, "a command must be killed within the lock delay")
	stopped := func(h *holderProcess, _ lockJSON) { _ = h.cmd.Process.Signal(syscall.SIGSTOP) }
	checkNextHolderRunsAlone(t, startCluster(t, "--nodes", "1"), map[string]lossCase{
		"expired":                 {"lock", "--kill-after 1s --ttl 2s", stopped},
		"expired, no delay":       {"lock", "--kill-after 1m --ttl 8s --lock-delay 0s", stopped},
		"expired, of an election": {"elect", "--kill-after 1s --ttl 2s --once", stopped},
	})
}

func checkNextHolderRunsAlone(t *testing.T, c *testCluster, cases map[string]lossCase) {
	for name, tt := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := c.newCommand(append(append([]string{tt.command, name}, strings.Fields(tt.flags)...), "--",
				"sh", "-c", `trap "" TERM; echo $$ > pid.new; mv pid.new pid; while :; do sleep 0.01; done`)...)
			h := &holderProcess{t: t, cmd: first, dir: t.TempDir()}
			first.Dir = h.dir
			if err := first.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				_ = first.Process.Kill()
				_ = first.Wait()
			}()
			h.waitForCommand()
			var lock lockJSON
			if tt.command == "lock" {
				c.mustRunJSON(&lock, "locks", "show", name)
			}
			tt.lose(h, lock)
			next := []string{tt.command, name, "--wait", "3m"}
			if name == "pre-empted" {
				next = append(next, "--priority", "1", "--preempt")
			}
			got := c.runCommand(append(next, "--", "sh", "-c", `if kill -0 "$0" 2>/dev/null; then echo both run; fi`,
				strconv.Itoa(h.pid))...)
			if got.code != 0 || got.out != "" {
				t.Errorf("the next holder: got %v, want exit code 0 and empty stdout (\"both run\" means that the old command is alive)",
					got)
			}
		})
	}
}
