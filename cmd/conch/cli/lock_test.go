package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestLockRunsCommandWithLockVariablesAndReturnsItsExitCode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "env")
	c := clitest.NewCell(t)
	before := c.Claim("backup")
	c.Ask(&api.BreakLockRequest{Name: "backup", ForceToken: before.Token, Reason: "host b\tis \"gone\"", By: "root@a"})
	got := executeWith(c, map[string]string{"CONCH_ENDPOINTS": "127.0.0.1:1,127.0.0.1:2", "CONCH_TOKEN": "an older one"},
		"lock", "backup", "--", "sh", "-c", `env | grep ^CONCH_ | sed 's/^CONCH_UNDER=.* /CONCH_UNDER=/' | sort > "$0"; exit 3`, file)
	held := lockTenures(c, "backup")
	if got.code != 3 {
		t.Fatalf("lock: got exit code %d, want 3; stderr: %s", got.code, got.err)
	}
	if got.err != "" {
		t.Fatalf("lock: stderr is %q, want none", got.err)
	}
	if describeEndReasons(held) != "broken released" {
		t.Fatalf("lock: the grants ended as %q, want \"broken released\"", describeEndReasons(held))
	}
	env, _ := os.ReadFile(file)
	want := fmt.Sprintf(
		"CONCH_ENDPOINTS=127.0.0.1:1,127.0.0.1:2\nCONCH_LOCK=backup\nCONCH_PREDECESSOR_BY=root@a\nCONCH_PREDECESSOR_ENDED=broken\n"+
			"CONCH_PREDECESSOR_REASON=host b\tis \"gone\"\nCONCH_PREDECESSOR_TOKEN=%d\nCONCH_SESSION=%d\nCONCH_TOKEN=%d\nCONCH_UNDER=%[3]d\n",
		before.Token, held[1].Session, held[1].Token)
	if string(env) != want {
		t.Errorf("the command's environment is\n%swant\n%s", env, want)
	}
	awaitSessions(t, c, before.Session)
}

// TestNestedCommandReceivesSessionsOfEnclosingLocks checks that a command knows all sessions that it runs under, so that it can detect
// that it is waiting for itself.
func TestNestedCommandReceivesSessionsOfEnclosingLocks(t *testing.T) {
	for _, tt := range []struct {
		env  map[string]string
		want string
	}{
		{nil, "-"}, {map[string]string{"CONCH_SESSION": "55"}, "55"},
		{map[string]string{"CONCH_SESSION": "55", "CONCH_OUTER_SESSIONS": "53 54"}, "53 54 55"},
	} {
		for command, own := range map[string]func(*memcell.Node) uint64{
			"lock":  func(c *memcell.Node) uint64 { return lockTenures(c, "x")[0].Session },
			"elect": func(c *memcell.Node) uint64 { return leaderTenures(c, "x")[0].Session },
		} {
			file, c := filepath.Join(t.TempDir(), "env"), clitest.NewCell(t)
			got := executeWith(c, tt.env, command, "x", "--", "sh", "-c", `echo "$CONCH_SESSION ${CONCH_OUTER_SESSIONS--}" > "$0"`, file)
			if seen, _ := os.ReadFile(file); got.code != 0 || string(seen) != fmt.Sprintln(own(c), tt.want) {
				t.Errorf("conch %s with %v: got %v, and the command saw the sessions %q; want exit code 0, its own session and then %q",
					command, tt.env, got, seen, tt.want)
			}
		}
	}
}

// describeHolder returns how messages name a client without labels that has held a grant since noon.
func describeHolder(holder memcell.Claim) string {
	return fmt.Sprintf("by session %d since 12:00:00, token %d", holder.Session, holder.Token)
}

// TestMultiLockErrorNamesTheHeldLock checks that the error for a request of several locks names the lock that is held.
func TestMultiLockErrorNamesTheHeldLock(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		y, z := c.Claim("y"), c.Claim("z")
		for said, want := range map[uint64]string{0: "y is held " + describeHolder(y), z.Session: "z is held " + describeHolder(z)} {
			memcell.Fail[*api.AcquireRequest](c, memcell.Answer(&api.Error{Code: api.Code_HELD, Definite: true, Holder: said, Position: 1}))
			got := execute(c, "lock", "x", "--and", "y", "--and", "z", "--try", "--", "true")
			if got.code != 75 || got.err != "conch: "+want+", you would be 1st in line\n" {
				t.Errorf("lock --try of three locks: got %v, want exit code 75 and stderr %q",
					got, "conch: "+want+", you would be 1st in line\n")
			}
		}
	})
}

func TestLockReportsEachFailureWithItsExitCodeAndMessage(t *testing.T) {
	const held = "held by session $S (host=a pid=123) since 12:00:00, token $T"
	for _, tt := range []struct {
		name  string
		fault func(*memcell.Node)
		args  string
		code  int
		says  string
	}{
		{"held", nil, "--try -- true", 75, "conch: backup is " + held + ", you would be 3rd in line\n"},
		{"held, custom exit code", nil, "--try -E 9 -- true", 9, "is held by"},
		{"held, as success", nil, "--try -E 0 -- true", 0, "is held by"},
		{"held, as JSON", nil, "--try -o json -- true", 75, `{"code":"HELD","message":"backup is ` + held + `, you would be 3rd in line",` +
			`"definite":true,"holder":$S,"token":$T,"since":"2026-03-14T12:00:00Z","position":3}` + "\n"},
		{"wait timed out", nil, "--wait 1s -- true", 75, "conch: backup: timed out waiting for the lock: " + held + "\n"},
		{"wait timed out, with position", func(c *memcell.Node) {
			memcell.Fail[*api.AcquireRequest](c, memcell.Answer(&api.Error{Code: api.Code_WAIT_TIMED_OUT, Definite: true, Position: 3}))
		}, "--wait 1s -- true", 75, "conch: backup: timed out waiting for the lock: " + held + ", you were 3rd in line\n"},
		{"no leader", makeLeaderless, "-- true", 69, "no leader"},
		{
			"rejected by the server", rejectClaims(api.Code_INVALID_ARGUMENT, "permits: not yet"),
			"--permits 1 --capacity 2 -- true", 64, "permits: not yet",
		},
		{"a limit", rejectClaims(api.Code_LIMIT_REACHED, "too much"), "-- true", 1, "too much"},
		{"overloaded", rejectClaims(api.Code_OVERLOADED, "too much"), "--try -- true", 69, "too much"},
		{"unknown command", nil, "-- no-such-command-of-conch", 127, "no-such-command-of-conch"},
		{"unknown command, as JSON", nil, "-o json -- no-such-command-of-conch", 127, `"definite":true}`},
		{"not executable", nil, "-- /etc/passwd", 126, "/etc/passwd"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				holder := c.Acquire(&api.AcquireRequest{
					Items:  []*api.ClaimItem{{Name: "backup"}},
					Labels: map[string]string{"pid": "123", "host": "a"},
				})
				c.Claim("backup")
				c.Claim("backup")
				if tt.fault != nil {
					tt.fault(c)
				}
				got, says := execute(c, strings.Fields("lock backup "+tt.args)...), expandClaim(holder, tt.says)
				checkExit(t, "lock backup "+tt.args, got, tt.code, says)
				if got.out != "" {
					t.Errorf("lock backup %s: stdout is %q, want none", tt.args, got.out)
				}
				for _, q := range memcell.Asked[*api.AcquireRequest](c) {
					if want := strings.HasPrefix(tt.args, "--try"); q.Try != want {
						t.Errorf("lock backup %s: the AcquireRequest has Try = %t, want %t", tt.args, q.Try, want)
					}
				}
			})
		})
	}
}

// expandClaim replaces $S in a text with the claim's session, and $T with the claim's token.
func expandClaim(c memcell.Claim, text string) string {
	return strings.NewReplacer("$S", fmt.Sprint(c.Session), "$T", fmt.Sprint(c.Token)).Replace(text)
}

// makeLeaderless makes a node reject every request with NO_LEADER.
func makeLeaderless(c *memcell.Node) { c.FailAll(memcell.Reject(api.Code_NO_LEADER, "")) }

// rejectClaims returns a function that makes a node reject all claims and candidacies.
func rejectClaims(code api.Code, message string) func(*memcell.Node) {
	return func(c *memcell.Node) {
		memcell.Fail[*api.AcquireRequest](c, memcell.Reject(code, message))
		memcell.Fail[*api.CampaignRequest](c, memcell.Reject(code, message))
	}
}

func TestLockFailsIfClusterIsUnreachable(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		c.Down(true)
		if got := execute(c, "lock", "x", "--", "true"); got.code != 69 || !strings.Contains(got.err, "no endpoint") {
			t.Errorf("lock without a reachable node: got %v, want exit code 69 and %q in stderr", got, "no endpoint")
		}
	})
}

func TestLockLossStopsTheCommand(t *testing.T) {
	dir, c := t.TempDir(), clitest.NewCell(t)
	whenFileExists(t, filepath.Join(dir, "runs"), func() { c.Break("x") })
	got := execute(c, "lock", "x", "--kill-after", "1h", "--", "sh", "-c",
		`cd "$0"; trap "touch stopped; exit 0" TERM; touch runs; while :; do sleep 0.01; done`, dir)
	if got.code != 70 || got.err != "conch: lost lock x: broken by an operator: a test; stopped sh\n" {
		t.Errorf("the holder of the broken lock: got %v, want exit code 70 and stderr %q",
			got, "conch: lost lock x: broken by an operator: a test; stopped sh\n")
	}
	if !fileExists(dir, "stopped") {
		t.Error("the command's SIGTERM handler did not run after the lock was broken, want the command stopped with SIGTERM")
	}
	waitUntil(t, "the lock delay of an hour is ended", func() bool {
		return len(c.Ask(&api.ListLocksRequest{}).GetListLocks().GetLocks()) == 0
	})
	asked := memcell.Asked[*api.ReleaseRequest](c)
	if len(asked) == 0 || slices.ContainsFunc(asked, func(q *api.ReleaseRequest) bool { return !q.Ended }) {
		t.Errorf("the release requests are %v, want at least 1, and Ended set in each", asked)
	}
}

// TestTryAndWaitFlagsOverrideEnvironment checks that --try or --wait on the command line overrides the other option in the
// environment.
func TestTryAndWaitFlagsOverrideEnvironment(t *testing.T) {
	for _, tt := range []struct {
		env  map[string]string
		args string
		code int
		says string
	}{
		{map[string]string{"CONCH_WAIT": "1s"}, "--try", 75, "x is held by"},
		{map[string]string{"CONCH_TRY": "1"}, "--wait 1s", 75, "x: timed out waiting for the lock"},
		{map[string]string{"CONCH_TRY": "1", "CONCH_WAIT": "1s"}, "", 64, "--try"},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			c.Claim("x")
			got := executeWith(c, tt.env, strings.Fields("lock x "+tt.args+" -- true")...)
			if got.code != tt.code || !strings.Contains(got.err, tt.says) {
				t.Errorf("lock %s with %v: got %v, want exit code %d and %q in stderr", tt.args, tt.env, got, tt.code, tt.says)
			}
		})
	}
}

func TestLockWarnsAndExitsWith0IfReleaseFails(t *testing.T) {
	c := clitest.NewCell(t)
	memcell.Fail[*api.ReleaseRequest](c, memcell.Reject(api.Code_INTERNAL, "out of order"))
	got := execute(c, "lock", "x", "--", "true")
	if got.code != 0 || !strings.Contains(got.err, "did not confirm the release") {
		t.Errorf("lock with a failing release: got %v, want exit code 0 and %q in stderr", got, "did not confirm the release")
	}
}

// TestSIGINTEndsWaitForUnansweredLockRelease checks that Ctrl-C after the command has exited ends the wait for an unreachable cluster.
func TestSIGINTEndsWaitForUnansweredLockRelease(t *testing.T) {
	c, interrupt := clitest.NewCell(t), signalOnce(syscall.SIGINT)
	memcell.On(c, func(*api.ReleaseRequest) memcell.Fault {
		interrupt()
		return memcell.Fault{Lose: true}
	})
	began := time.Now()
	got := execute(c, "lock", "x", "--timeout", "1h", "--", "true")
	checkExit(t, "lock after SIGINT", got, 130, "did not confirm the release")
	if took := time.Since(began); took > waitTimeout {
		t.Errorf("lock took %v to exit after SIGINT, want at most %v", took, waitTimeout)
	}
}

func TestLockReportsStoppingLeftoverBackgroundProcesses(t *testing.T) {
	got := execute(clitest.NewCell(t), "lock", "x", "--", "sh", "-c", "sleep 1000 & exit 2")
	checkExit(t, "lock with a background process", got, 2, "stopped the processes that sh left behind: ", "(sleep)")
}

func TestSIGTERMEndsWaitForLock(t *testing.T) {
	c, terminate := clitest.NewCell(t), signalOnce(syscall.SIGTERM)
	holder := c.Claim("x")
	memcell.On(c, func(*api.AcquireRequest) memcell.Fault {
		terminate()
		return memcell.Fault{}
	})
	got := execute(c, "lock", "x", "--", "true")
	if got.code != 143 || !strings.Contains(got.err, "lock x: stopped waiting: terminated") {
		t.Errorf("a waiter after SIGTERM: got %v, want exit code 143 and %q in stderr", got, "lock x: stopped waiting: terminated")
	}
	awaitSessions(t, c, holder.Session)
}

func TestLockWithoutCommandHoldsUntilInterrupted(t *testing.T) {
	for format, want := range map[string]string{"text": "x y $T\n", "json": `{"name":"x","names":["y"],"token":$T,"session":$S}` + "\n"} {
		c, interrupt := clitest.NewCell(t), signalOnce(syscall.SIGINT)
		a, out, _ := newTestApp(c, nil, nil)
		var held memcell.Claim
		a.Out = afterEachWrite(out, func(string) { // Interrupt conch once it has printed that it holds the lock.
			for _, h := range c.Lock("y").GetHolders() {
				held = memcell.Claim{Session: h.Session, Token: h.Token}
			}
			interrupt()
		})
		code := runCommandLine(a, []string{"lock", "x", "--and", "y", "-o", format})
		ended := describeEndReasons(slices.Concat(lockTenures(c, "x"), lockTenures(c, "y")))
		if code != 0 {
			t.Errorf("lock -o %s: got exit code %d, want 0", format, code)
		}
		if want := expandClaim(held, want); out.String() != want {
			t.Errorf("lock -o %s: stdout is %q, want %q", format, out, want)
		}
		if ended != "released released" {
			t.Errorf("lock -o %s: the grants ended as %q, want \"released released\"", format, ended)
		}
	}
}

func TestLockWithoutCommandReportsLockLossInClusterOutage(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		time.AfterFunc(time.Second, func() { c.Down(true) })
		got := execute(c, "lock", "x")
		want := "conch: lost lock x: no response from the cluster for 9s (TTL 10s)\n"
		if got.code != 70 || got.err != want {
			t.Errorf("a disconnected holder: got %v, want exit code 70 and stderr %q", got, want)
		}
	})
}

// TestWaitingLockCommandPrintsQueuePositionAndHolderOnTerminal checks that a user at a terminal soon learns who holds the lock.
func TestWaitingLockCommandPrintsQueuePositionAndHolderOnTerminal(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		holder := c.Claim("x")
		c.Claim("x")
		a, _, errs := newTestApp(c, nil, nil)
		a.ErrTerminal = true
		code := runCommandLine(a, []string{"lock", "x", "--wait", "2s", "--", "true"})
		if code != 75 || !strings.HasPrefix(
			errs.String(), "conch: waiting, 2nd in line: x is held "+describeHolder(holder)+"\nconch: x: timed out waiting for the lock",
		) {
			t.Errorf("lock --wait: got exit code %d and stderr %q, want 75, a line with the position and the holder, then the timeout",
				code, errs)
		}
	})
}
