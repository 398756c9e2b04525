package cli

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

type electionJSON struct {
	Token  uint64
	Leader struct {
		Session uint64
		Value   string
	}
	Candidates []struct {
		Session, Position uint64
		Value             string
	}
}

func TestLeadershipMovesOnTransferCrashAndExit(t *testing.T) {
	c := startOneNode(t)
	observe := c.newCommand("elections", "observe", "primary")
	out, err := observe.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := observe.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	next := func(want string) {
		t.Helper()
		if !lines.Scan() || !strings.Contains(lines.Text(), want) {
			t.Errorf("elections observe printed %q, want a line with %q", lines.Text(), want)
		}
	}
	next("no leader")

	// 1. One candidate leads, and two wait.
	a := c.startHolder("elect", "primary", "--value", "a", "--ttl", "30s", "--kill-after", "100ms")
	a.waitForCommand()
	standing := func(n int) electionJSON {
		t.Helper()
		var e electionJSON
		waitUntil(t, fmt.Sprintf("%d candidates are waiting", n), func() bool {
			c.mustRunJSON(&e, "elections", "show", "primary")
			return len(e.Candidates) == n
		})
		return e
	}
	standing(0)
	b := c.startHolder("elect", "primary", "--value", "b", "--quiet", "--kill-after", "100ms")
	standing(1)
	d := c.startHolder("elect", "primary", "--value", "d", "--kill-after", "100ms")
	e := standing(2)
	if e.Leader.Value != "a" {
		t.Errorf("the leader's value is %q, want a", e.Leader.Value)
	}
	a.checkCommandEnv(t, "CONCH_TOKEN", strconv.FormatUint(e.Token, 10))
	a.checkCommandEnv(t, "CONCH_SESSION", strconv.FormatUint(e.Leader.Session, 10))
	a.checkCommandEnv(t, "CONCH_ELECTION", "primary")
	next("  a")
	got := c.runCommand("elect", "primary", "--try", "--", "true")
	if got.code != 75 || !strings.Contains(got.err, "primary is led by session ") {
		t.Errorf("elect --try while another candidate leads: got %v, want exit code 75 and %q in stderr",
			got, "primary is led by session ")
	}
	if got := c.runCommand("elect", "primary", "--wait", "50ms", "-E", "9", "--", "true"); got.code != 9 ||
		!strings.Contains(got.err, "led by session ") {
		t.Errorf("elect --wait while another candidate leads: got %v, want exit code 9 and %q in stderr", got, "led by session ")
	}

	// 2. A command that runs under the leadership sets the leader's value.
	proclaim := c.newCommand("elections", "proclaim", "primary", "a, ready")
	proclaim.Env = append(proclaim.Env, "CONCH_ELECTION=primary", "CONCH_TOKEN="+a.commandEnv("CONCH_TOKEN"))
	if got := runToExit(t, proclaim); got.code != 0 {
		t.Errorf("elections proclaim: got %v, want exit code 0", got)
	}
	next("  a, ready")

	// 3. Invalid operations are reported and change nothing.
	for says, args := range map[string][]string{
		"not the token of the leader": {"elections", "proclaim", "primary", "x", "--token", "999999"},
		"not the token":               {"elections", "resign", "primary", "--token", "999999"},
		"999999":                      {"elections", "transfer", "primary", "--to", "999999"},
		`show election "nobody-ever-led": it never had a leader`: {"elections", "show", "nobody-ever-led"},
		`history "nobody-ever-led": it never had a leader`:       {"elections", "history", "nobody-ever-led"},
		"it was never held": {"locks", "history", "nobody-ever-held"},
	} {
		if got := c.runCommand(args...); got.code != 1 || !strings.Contains(got.err, says) {
			t.Errorf("conch %q: got %v, want exit code 1 and %q in stderr", args, got, says)
		}
	}

	// 4. The leadership is transferred to the last candidate in the queue once the old leader's command has exited.
	// The old leader campaigns again.
	c.mustRun("elections", "transfer", "primary", "--to", "d", "--reason", "test")
	d.waitForCommand()
	next("no leader, the last one transferred")
	next("  d")
	d.checkCommandEnv(t, "CONCH_PREDECESSOR_ENDED", "transferred")
	d.checkCommandEnv(t, "CONCH_PREDECESSOR_VALUE", "a, ready")
	d.checkCommandEnv(t, "CONCH_PREDECESSOR_TOKEN", a.commandEnv("CONCH_TOKEN"))
	waitUntil(t, "the command of a has exited", func() bool { return !a.isAlive() })
	standing(2)

	// 5. The leader is killed, and its guard ends its session. The next candidate leads, and learns how its predecessor's term ended.
	if err := d.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	d.waitForExit()
	b.waitForCommand()
	next("no leader, the last one expired")
	next("  b")
	if b.commandEnv("CONCH_PREDECESSOR_ENDED") != "expired" || b.commandEnv("CONCH_PREDECESSOR_VALUE") != "d" {
		t.Errorf("candidate b has CONCH_PREDECESSOR_ENDED=%q and CONCH_PREDECESSOR_VALUE=%q, want expired and d",
			b.commandEnv("CONCH_PREDECESSOR_ENDED"), b.commandEnv("CONCH_PREDECESSOR_VALUE"))
	}

	// 6. The command of candidate b exits by itself, and candidate a leads again.
	if err := os.WriteFile(filepath.Join(b.dir, "end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := b.waitForExit(); got.code != 0 || got.err != "" {
		t.Errorf("candidate b: got %v, want exit code 0 and empty stderr", got)
	}
	a.waitForCommand()
	next("  a")
	_ = a.cmd.Process.Signal(syscall.SIGTERM)
	got = a.waitForExit()
	checkExit(t, "candidate a after SIGTERM", got, 143, "lost leadership of primary: ", "; campaigning again\n")
	next("no leader, the last one released")
	_ = observe.Process.Signal(syscall.SIGINT)
	if err := observe.Wait(); err != nil {
		t.Errorf("elections observe ended with %v after SIGINT, want exit code 0", err)
	}

	var history struct {
		Tenures []struct {
			Term, Token  uint64
			Value, Ended string
		}
	}
	c.mustRunJSON(&history, "elections", "history", "primary")
	told := ""
	for i, x := range history.Tenures {
		told += x.Value + " " + x.Ended + "; "
		if x.Term != uint64(i+1) {
			t.Errorf("history entry %d has the term %d, want %d", i, x.Term, i+1)
		}
		if i > 0 && x.Token <= history.Tenures[i-1].Token {
			t.Errorf("history entry %d has the token %d, want more than the previous %d", i, x.Token, history.Tenures[i-1].Token)
		}
	}
	if want := "a, ready transferred; d expired; b released; a released; "; told != want {
		t.Errorf("elections history lists the values and end reasons %q, want %q", told, want)
	}
	if out := c.mustRun("elections", "ls", "prim"); !strings.Contains(out, "primary  4 ") {
		t.Errorf("elections ls: got %q, want %q in the output", out, "primary  4 ")
	}
}

func TestElectOnceExitsAfterForcedResignation(t *testing.T) {
	c := startOneNode(t)
	h := c.startHolder("elect", "short", "--once")
	h.waitForCommand()
	c.mustRun("elections", "resign", "short", "--reason", "test")
	got := h.waitForExit()
	checkExit(t, "elect --once after a forced resignation", got, 70, "lost leadership of short")
	if h.isAlive() {
		t.Error("elect --once after a forced resignation: the command is still running, want it stopped")
	}
}

func TestResignationByLeadersCommandCountsAsRelease(t *testing.T) {
	c := startOneNode(t)
	h := c.startHolder("elect", "own", "--once")
	h.waitForCommand()
	cmd := c.newCommand("elections", "resign", "own", "--reason", "enough")
	for _, name := range []string{"CONCH_ELECTION", "CONCH_TOKEN", "CONCH_SESSION"} {
		cmd.Env = append(cmd.Env, name+"="+h.commandEnv(name))
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("elections resign failed: %v: %s", err, out)
	}
	got := h.waitForExit()
	checkExit(t, "elect --once after its own resignation", got, 70, "enough")
	if h.isAlive() {
		t.Error("elect --once after its own resignation: the command is still running, want it stopped")
	}
	var history struct{ Tenures []struct{ Ended string } }
	c.mustRunJSON(&history, "elections", "history", "own")
	if len(history.Tenures) != 1 || history.Tenures[0].Ended != "released" {
		t.Errorf("the election history is %+v, want 1 entry that ended as released", history)
	}
}

func TestHigherPriorityPreemptsLeader(t *testing.T) {
	c := startOneNode(t)
	low := c.startHolder("elect", "ranked", "--value", "low")
	low.waitForCommand()
	high := c.startHolder("elect", "ranked", "--value", "high", "--priority", "5", "--preempt")
	high.waitForCommand()
	waitUntil(t, "the command of the preempted leader has exited", func() bool { return !low.isAlive() })
}

func TestElectWithoutCommandPrintsJSONUntilInterrupted(t *testing.T) {
	c := startOneNode(t)
	stand := c.newCommand("elect", "watched", "-o", "json", "--value", "v")
	out, err := stand.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := stand.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for i, want := range []string{"candidate", "leader", "lost", "candidate", "leader"} {
		if !lines.Scan() || !strings.Contains(lines.Text(), `"standing":"`+want+`"`) {
			t.Errorf("elect printed %q, want the state %s", lines.Text(), want)
		}
		if i == 1 {
			c.mustRun("elections", "resign", "watched")
		}
	}
	_ = stand.Process.Signal(syscall.SIGINT)
	if !lines.Scan() || !strings.Contains(lines.Text(), `"resigned"`) {
		t.Errorf("elect printed %q after SIGINT, want the state resigned", lines.Text())
	}
	if err := stand.Wait(); err != nil {
		t.Errorf("elect ended with %v after SIGINT, want exit code 0", err)
	}
}
