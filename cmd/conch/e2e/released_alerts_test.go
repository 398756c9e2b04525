package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
)

// TestJobStatesAndSentAlertsOfReleaseSurviveUpgrade has a release record failed runs, and the alerts that conch jobs notify has sent.
// After a crash and an upgrade, no alert may be repeated, and a recovery must be reported. The same must hold after a rollback to
// the newest release.
func TestJobStatesAndSentAlertsOfReleaseSurviveUpgrade(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since("1.5.0") {
		t.Run(r.Commit, func(t *testing.T) {
			old := r.NeedProgram(t)
			requireShell(t)
			c, err := cluster.New(cluster.Config{Binary: old, Dir: t.TempDir(), Nodes: 1})
			must(t, err)
			closeAtCleanup(t, c)
			startAll(t, c)
			u := &scriptUser{t: t, program: old, endpoint: c.Nodes()[0].Endpoint}
			if r == released.Newest() { // The node is rolled back below.
				c.Nodes()[0].Env = []string{fmt.Sprint("CONCH_MAX_LEVEL=", r.Level)}
			}
			restartWith := func(program string) {
				must(t, c.KillAll())
				c.Nodes()[0].Binary, u.program = program, program
				startAll(t, c)
			}
			u.failFirstAttempt("retrying", "--keep-stderr")
			u.runCommand("once team/loud --cron @yearly --attempts 1 --keep-output -- sh -c", "echo broken; exit 3")
			u.expectAlert("job team/loud failed")
			before := u.readJobStates()
			for _, want := range []string{`"retry_delay_ms":3600000`, `"keeps":"stderr"`, `"keeps":"output"`, `"state":"retrying"`} {
				if all := string(toJSON(before)); !strings.Contains(all, want) {
					t.Fatalf("the reports of the release lack %s, want every kind of data in them: %s", want, all)
				}
			}

			restartWith(binary)
			for _, d := range findDifferencesExcept(readPosition, "", before, u.readJobStates()) {
				t.Errorf("after the upgrade, the status of the jobs differs from the release: %s", d)
			}
			u.expectAlert("")
			u.runCommand("once run team/loud -- true")
			u.expectAlert("job team/loud has recovered")
			u.runCommand("once run team/loud -- false")
			u.expectAlert("job team/loud failed")

			if r != released.Newest() {
				return
			}
			restartWith(old)
			u.expectAlert("")

			// Both versions take turns, also with a record that has a first failure and a manual run.
			for _, program := range []string{binary, old, binary} {
				u.program = program
				u.runCommand("once run team/loud --keep-output -- sh -c", "echo again; exit 1")
				u.expectAlert("")
			}
			u.program = old
			u.runCommand("once run team/loud -- true")
			u.expectAlert("job team/loud has recovered")
			u.program = binary
			u.expectAlert("")
		})
	}
}

func (u *scriptUser) readJobStates() (states []any) {
	u.t.Helper()
	for _, job := range []string{"retrying", "team/loud"} {
		out, err := u.newCommand(u.program, "jobs status "+job).Output()
		must(u.t, err)
		states = append(states, parseJSONLines(out)...)
	}
	return states
}

// expectAlert runs conch jobs notify as two senders, whose keys differ in every part. Each must send one message that begins with
// want, or no message if want is empty.
func (u *scriptUser) expectAlert(want string) {
	u.t.Helper()
	for prefix, sender := range map[string]string{"": "", "team/": "team/notify"} {
		u.expectMessage(want, "jobs notify "+prefix+" -- cat", "CONCH_LOCK="+sender)
	}
}

// expectMessage runs a command, which must print one line that begins with want, or nothing if want is empty.
func (u *scriptUser) expectMessage(want, words string, env ...string) {
	u.t.Helper()
	cmd := u.newCommand(u.program, words)
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		u.t.Fatalf("%v failed: %v\n%s", cmd, err, out)
	}
	if got, count := string(out), min(len(want), 1); !strings.HasPrefix(got, want) || strings.Count(got, "\n") != count {
		u.t.Errorf("%v sent %q, want %d messages that begin with %q", cmd, got, count, want)
	}
}
