package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestElectRunsCommandWithLeaderVariablesAndReturnsItsExitCode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "env")
	c := clitest.NewCell(t)
	before := c.Campaign(&api.CampaignRequest{Name: "primary", Value: []byte("half done")})
	c.End(before.Session)
	got := executeWith(c, map[string]string{
		"CONCH_ENDPOINTS": "127.0.0.1:1,127.0.0.1:2",
		"CONCH_LOCK":      "of an outer command",
		"CONCH_TOKEN":     "an older one",
	},
		"elect", "primary", "--", "sh", "-c", `env | grep ^CONCH_ | grep -v ^CONCH_UNDER= | sort > "$0"; exit 3`, file)
	led := leaderTenures(c, "primary")
	if got.code != 3 {
		t.Fatalf("elect: got exit code %d, want 3; stderr: %s", got.code, got.err)
	}
	if got.err != "" {
		t.Fatalf("elect: stderr is %q, want none", got.err)
	}
	if describeEndReasons(led) != "ended released" {
		t.Fatalf("elect: the terms ended as %q, want \"ended released\"", describeEndReasons(led))
	}
	env, _ := os.ReadFile(file)
	want := fmt.Sprintf("CONCH_ELECTION=primary\nCONCH_ENDPOINTS=127.0.0.1:1,127.0.0.1:2\nCONCH_PREDECESSOR_ENDED=ended\nCONCH_PREDECESSOR_REASON=a test\n"+
		"CONCH_PREDECESSOR_TOKEN=%d\nCONCH_PREDECESSOR_VALUE=half done\nCONCH_SESSION=%d\nCONCH_TOKEN=%d\n",
		before.Token, led[1].Session, led[1].Token)
	if string(env) != want {
		t.Errorf("the command's environment is\n%swant\n%s", env, want)
	}
	awaitSessions(t, c)
}

// handOver transfers the leadership of x to another candidate, which leaves immediately.
func handOver(c *memcell.Node) {
	other := c.Campaign(&api.CampaignRequest{Name: "x"})
	c.Ask(&api.TransferRequest{Name: "x", Token: c.Election("x").GetToken(), To: other.Session, Reason: "a test"})
	c.End(other.Session)
}

// countRunsScript is a command that appends a line to the file runs. The command then runs until stopped, except in the
// last of n runs.
const countRunsScript = `cd "$0"; trap "exit 0" TERM; echo x >> runs; touch "run$(wc -l < runs | tr -d ' ')"; [ $(wc -l < runs) -lt $1 ] || exit 4; while :; do sleep 0.05; done`

func TestElectCampaignsAgainAfterLeadershipIsTransferred(t *testing.T) {
	dir, c := t.TempDir(), clitest.NewCell(t)
	whenFileExists(t, filepath.Join(dir, "run1"), func() { handOver(c) })
	got := execute(c, "elect", "x", "--kill-after", waitTimeout.String(), "--", "sh", "-c", countRunsScript, dir, "2")
	if got.code != 4 ||
		!strings.HasPrefix(got.err, "conch: lost leadership of x: handed over by an operator: a test; stopped sh; campaigning again\n") {
		t.Errorf("elect: got %v, want exit code 4 and stderr that starts with %q", got,
			"conch: lost leadership of x: handed over by an operator: a test; stopped sh; campaigning again\n")
	}
	led := leaderTenures(c, "x")
	if ended := describeEndReasons(led); !strings.HasPrefix(ended, "transferred") || !strings.HasSuffix(ended, " released") {
		t.Fatalf("the terms ended as %q, want transferred first and released last", ended)
	}
	if slices.ContainsFunc(memcell.Asked[*api.ResignRequest](c), func(q *api.ResignRequest) bool {
		return q.Token == led[0].Token && !q.Ended
	}) {
		t.Errorf("elect sent a ResignRequest without Ended for the transferred leadership (token %d), want no such request", led[0].Token)
	}
}

func TestElectWithOnceFlagExitsAfterLeadershipLoss(t *testing.T) {
	dir, c := t.TempDir(), clitest.NewCell(t)
	whenFileExists(t, filepath.Join(dir, "run1"), func() {
		c.Ask(&api.ResignRequest{Name: "x", Token: c.Election("x").GetToken(), Reason: "a test"})
	})
	got := execute(c, "elect", "x", "--once", "--", "sh", "-c", countRunsScript, dir, "2")
	checkExit(t, "elect --once", got, 70, "conch: lost leadership of x: ")
	if strings.Contains(got.err, "again") {
		t.Errorf("elect --once: stderr is %q, want no %q in it", got.err, "again")
	}
}

// TestElectDoesNotCampaignAgainIfSessionEndsAfterSIGTERM checks that a SIGTERM that was forwarded to the command still takes effect if
// the leadership is lost before the command exits.
func TestElectDoesNotCampaignAgainIfSessionEndsAfterSIGTERM(t *testing.T) {
	dir, c := t.TempDir(), clitest.NewCell(t)
	whenFileExists(t, filepath.Join(dir, "runs"), signalOnce(syscall.SIGTERM))
	whenFileExists(t, filepath.Join(dir, "told"), func() { c.End(c.Sessions()...) })
	got := execute(c, "elect", "x", "--kill-after", "1h", "--lock-delay", "0s", "--", "sh", "-c",
		`cd "$0"; trap "touch told" TERM; echo x >> runs; while :; do sleep 0.01; done`, dir)
	checkExit(t, "elect", got, 70)
	if !strings.HasPrefix(got.err, "conch: lost leadership of x: ") {
		t.Errorf("elect: stderr is %q, want text that starts with %q", got.err, "conch: lost leadership of x: ")
	}
	if strings.Contains(got.err, "again") {
		t.Errorf("elect: stderr is %q, want no %q in it", got.err, "again")
	}
}

// TestElectOpensNewSessionAfterItsSessionIsEnded checks that conch campaigns in a new session after losing its session, even if opening the
// new session takes a while.
func TestElectOpensNewSessionAfterItsSessionIsEnded(t *testing.T) {
	dir, c := t.TempDir(), clitest.NewCell(t)
	var refused atomic.Bool
	whenFileExists(t, filepath.Join(dir, "run1"), func() {
		memcell.On(c, func(*api.OpenSessionRequest) memcell.Fault {
			if refused.Swap(true) {
				return memcell.Fault{}
			}
			return memcell.Reject(api.Code_NO_LEADER, "")
		})
		c.End(c.Sessions()...)
	})
	got := execute(c, "elect", "x", "--lock-delay", "0s", "--", "sh", "-c", countRunsScript, dir, "2")
	ended := describeEndReasons(leaderTenures(c, "x"))
	checkExit(t, "elect", got, 4)
	if !refused.Load() {
		t.Error("elect sent no OpenSessionRequest after its session was ended, want it to open a new session")
	}
	if ended != "ended released" {
		t.Errorf("elect: the terms ended as %q, want \"ended released\"", ended)
	}
	if strings.Count(got.err, "campaigning again") != 1 {
		t.Errorf("elect: stderr is %q, want \"campaigning again\" once", got.err)
	}
}

func TestElectReportsEachFailureWithItsExitCodeAndMessage(t *testing.T) {
	for _, tt := range []struct {
		name  string
		fault func(*memcell.Node)
		args  string
		code  int
		says  string
	}{
		{"led", nil, "x --try -- true", 75, "conch: x is led by session $S (host=a) since 12:00:00, token $T"},
		{"led, as success", nil, "x --try -E 0 -- true", 0, "is led by"},
		{"wait timed out", nil, "x --wait 1s -- true", 75, "x: timed out waiting for the leadership: led by session $S"},
		{"wait timed out, without a leader", rejectClaims(api.Code_WAIT_TIMED_OUT, ""), "y --wait 1s -- true", 75, "timed out"},
		{
			"different aging interval", func(c *memcell.Node) { c.Campaign(&api.CampaignRequest{Name: "y", AgingMs: 60_000}) },
			"y --aging 2m -- true", 1, "aging",
		},
		{"unknown command", nil, "x -- no-such-command-of-conch", 127, "no-such-command-of-conch"},
		{"unreachable", func(c *memcell.Node) { c.Down(true) }, "x --once -- true", 69, "set CONCH_URL, --endpoints or CONCH_ENDPOINTS"},
		{"no session", makeLeaderless, "x --timeout 5s -- true", 69, "no leader"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				leader := c.Campaign(&api.CampaignRequest{Name: "x", Labels: map[string]string{"host": "a"}})
				if tt.fault != nil {
					tt.fault(c)
				}
				got, says := execute(c, strings.Fields("elect "+tt.args)...), expandClaim(leader, tt.says)
				checkExit(t, "elect "+tt.args, got, tt.code, says)
				if got.out != "" {
					t.Errorf("elect %s: stdout is %q, want none", tt.args, got.out)
				}
			})
		})
	}
}

func TestSIGTERMStopsWaitingElectionCandidate(t *testing.T) {
	c, terminate := clitest.NewCell(t), signalOnce(syscall.SIGTERM)
	leader := c.Campaign(&api.CampaignRequest{Name: "x"})
	memcell.On(c, func(*api.CampaignRequest) memcell.Fault {
		terminate()
		return memcell.Fault{}
	})
	got := execute(c, "elect", "x", "--", "true")
	if got.code != 143 || !strings.Contains(got.err, "leadership of x: stopped waiting: terminated") {
		t.Errorf("a waiting candidate after SIGTERM: got %v, want exit code 143 and %q in stderr",
			got, "leadership of x: stopped waiting: terminated")
	}
	awaitSessions(t, c, leader.Session)
}

// TestElectWithoutCommandPrintsStateChanges checks that conch elect without a command prints each change of its state.
func TestElectWithoutCommandPrintsStateChanges(t *testing.T) {
	for format, want := range map[string][2]string{
		"text": {
			"x candidate\nx leader $T\nx lost $T campaign \"x\": handed over by an operator: a test\n",
			"x candidate\nx leader $T\nx resigned $T\n",
		},
		"json": {
			`{"name":"x","standing":"candidate","session":$S,"value":"v"}` + "\n" +
				`{"name":"x","standing":"leader","session":$S,"value":"v","token":$T,"term":1}` + "\n" +
				`{"name":"x","standing":"lost","session":$S,"value":"v","token":$T,"term":1,"reason":"campaign \"x\": handed over by an operator: a test"}` +
				"\n",
			`{"name":"x","standing":"candidate","session":$S,"value":"v"}` + "\n" +
				`{"name":"x","standing":"leader","session":$S,"value":"v","token":$T,"term":2}` + "\n" +
				`{"name":"x","standing":"resigned","session":$S,"value":"v","token":$T,"term":2}` + "\n",
		},
	} {
		c := clitest.NewCell(t)
		a, out, _ := newTestApp(c, nil, nil)
		var led []memcell.Claim
		a.Out = afterEachWrite(out, func(line string) {
			if !strings.HasPrefix(line, "x leader") && !strings.Contains(line, `"leader"`) {
				return
			}
			l := c.Election("x").GetLeader()
			led = append(led, memcell.Claim{Session: l.GetSession(), Token: l.GetToken()})
			if len(led) == 1 {
				handOver(c)
			} else {
				signalOnce(syscall.SIGINT)()
			}
		})
		code := runCommandLine(a, []string{"elect", "x", "--value", "v", "--lock-delay", "0s", "-o", format})
		ended := describeEndReasons(leaderTenures(c, "x"))
		if code != 0 {
			t.Errorf("elect -o %s: got exit code %d, want 0", format, code)
		}
		if ended != "transferred released" {
			t.Fatalf("elect -o %s: the terms ended as %q, want \"transferred released\"; stdout:\n%s", format, ended, out)
		}
		if want := expandClaim(led[0], want[0]) + expandClaim(led[1], want[1]); out.String() != want {
			t.Errorf("elect -o %s: stdout is\n%swant\n%s", format, out, want)
		}
	}
}

// TestElectionsCommandsUseInheritedTokenOnlyForSameElection checks that commands that run under conch elect act on their own
// leadership, and that other commands act on the current leadership.
func TestElectionsCommandsUseInheritedTokenOnlyForSameElection(t *testing.T) {
	// $S and $T are the session and token of the leader, and 60 is another token. The candidates have the values b, c, d and d.
	const own, stale, other = "CONCH_ELECTION=primary CONCH_TOKEN=$T", "CONCH_ELECTION=primary CONCH_TOKEN=60",
		"CONCH_ELECTION=another CONCH_TOKEN=60"
	for _, tt := range []struct {
		env, args string
		code      int
		then      string // the leader's value afterwards, and how the terms ended
		says      string
	}{
		{"", "proclaim primary v", 0, "v: none", ""},
		{own, "proclaim primary v", 0, "v: none", ""},
		{stale, "proclaim primary v", 1, "a: none", "60"},
		{other, "proclaim primary v", 0, "v: none", ""},
		{stale, "resign primary --token $T --reason r", 0, "b: broken none r", ""},
		{own + " CONCH_SESSION=$S", "resign primary --reason r", 0, "b: released none r", ""},
		{"CONCH_ELECTION=another CONCH_TOKEN=$T CONCH_SESSION=$S", "resign primary --reason r", 0, "b: broken none r", ""},
		{stale + " CONCH_SESSION=$S", "resign primary --token $T --reason r", 0, "b: broken none r", ""},
		{"CONCH_LEADER_TOKEN=60", "resign primary --reason r", 1, "a: none", "60"},
		{"", "transfer primary --to c --reason r", 0, "c: transferred none r", ""},
		{"", "transfer primary --to LAST --reason r", 0, "d: transferred none r", ""},
		{"", "transfer primary --to d", 1, "a: none", `2 candidates have the value "d"`},
		{"CONCH_ELECTION=primary CONCH_TOKEN=x", "resign primary", 64, "a: none", `CONCH_TOKEN must be a positive integer, got "x"`},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			var all []memcell.Claim
			for _, value := range "abcdd" {
				all = append(all, c.Campaign(&api.CampaignRequest{Name: "primary", Value: []byte{byte(value)}}))
			}
			env := map[string]string{}
			for variable := range strings.FieldsSeq(expandClaim(all[0], tt.env)) {
				name, value, _ := strings.Cut(variable, "=")
				env[name] = value
			}
			args := strings.ReplaceAll(expandClaim(all[0], tt.args), "LAST", fmt.Sprint(all[4].Session))
			got, led := executeWith(c, env, strings.Fields("elections "+args)...), leaderTenures(c, "primary")
			if c.Election("primary").GetStopping() != nil {
				c.Ask(&api.ResignRequest{Name: "primary", Session: all[0].Session, Sequence: 2, Token: all[0].Token, Ended: true})
				led = leaderTenures(c, "primary")
			}
			then := strings.TrimSpace(fmt.Sprintf("%s: %s %s",
				c.Election("primary").GetLeader().GetValue(), describeEndReasons(led), led[0].Reason))
			checkExit(t, fmt.Sprintf("%s with %q", tt.args, tt.env), got, tt.code, tt.says)
			if then != tt.then {
				t.Errorf("%s with %q: the leader's value and the end reasons are %q, want %q", tt.args, tt.env, then, tt.then)
			}
		})
	}
}

func TestElectionsCommandsFailOnCompactedRevisionOrNoRaftLeader(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		c.Campaign(&api.CampaignRequest{Name: "x"})
		c.Ask(&api.CompactRequest{Revision: c.Put("k", "", 0)})
		got := execute(c, "elections", "observe", "x", "--from-revision", "1")
		if got.code != 1 || !strings.Contains(got.err, "compacted") {
			t.Errorf("elections observe from a compacted revision: got %v, want exit code 1 and %q in stderr", got, "compacted")
		}
		makeLeaderless(c)
		if got := execute(c, "elections", "ls"); got.code != 69 {
			t.Errorf("elections ls without a Raft leader: got %v, want exit code 69", got)
		}
	})
}

// TestObserveWaitsForUnknownElectionUnlessMustExistIsSet checks that observe reports an election that never had a leader as unknown and
// waits for it, or fails with --must-exist.
func TestObserveWaitsForUnknownElectionUnlessMustExistIsSet(t *testing.T) {
	got := execute(clitest.NewCell(t), "elections", "observe", "nobody", "--must-exist")
	checkExit(t, "observe --must-exist", got, 1)
	if got.out != "" {
		t.Errorf("observe --must-exist: stdout is %q, want none", got.out)
	}
	if !strings.HasPrefix(got.err, `conch: observe "nobody": `) {
		t.Errorf("observe --must-exist: stderr is %q, want text that starts with %q", got.err, `conch: observe "nobody": `)
	}
	got = executeAndFollow(clitest.NewCell(t), 1, "elections", "observe", "nobody")
	checkExit(t, "observe", got, 0, `observe "nobody": `, "waiting for its first leader")
	if got := execute(clitest.NewCell(t), "elections", "observe", "x", "--prefix", "--must-exist"); got.code != 64 {
		t.Errorf("observe --prefix --must-exist: got %v, want exit code 64", got)
	}
}
