//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// recordAlerts stores failed runs, and the alerts that conch jobs notify has sent.
func recordAlerts(r *recording) any {
	n, u := startSingleNode(r.t, r.newCluster(1))
	u.failFirstAttempt("retrying", "--keep-stderr")
	u.runCommand("once team/loud --cron @yearly --attempts 1 --keep-output -- sh -c", "echo broken; exit 3")
	u.expectAlert("job team/loud failed")
	reports := recordReports(r.t, n, "", "jobs status retrying", "jobs status team/loud")
	reports.requireTexts(r.t, `"retry_delay_ms":3600000`, `"keeps":"stderr"`, `"keeps":"output"`, `"state":"retrying"`)
	must(r.t, n.Kill())
	return reports
}

// TestJobStatesAndSentAlertsOfReleaseSurviveUpgrade checks that no alert of a release is repeated after a crash and an upgrade, and that
// a recovery is reported. The same must hold after a rollback to the newest release.
func TestJobStatesAndSentAlertsOfReleaseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node on the data of each release")
	t.Parallel()
	requireShell(t)
	forEachStoredRelease(t, "alerts", func(s *storedData, reports storedReports) {
		t, c := s.t, s.newCluster(1)
		if s.isNewest() { // The node is rolled back below.
			c.Nodes()[0].Env = []string{fmt.Sprint("CONCH_MAX_LEVEL=", s.release.Level)}
		}
		n, u := startSingleNode(t, c)
		reports.moveJobsToPresent(t, dialCluster(t, c))
		reports.check(t, "after the upgrade", n, reports.commands()...)
		u.expectAlert("")
		u.runCommand("once run team/loud -- true")
		u.expectAlert("job team/loud has recovered")
		u.runCommand("once run team/loud -- false")
		u.expectAlert("job team/loud failed")

		if !s.isNewest() {
			return
		}
		old := s.release.NeedProgram(t)
		must(t, n.Kill())
		n.Binary, u.program = old, old
		startAll(t, c)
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
