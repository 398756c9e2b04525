package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestJobPauseAndResumeWorkAcrossLeaderFailover monitors, pauses, resumes and removes jobs, and kills the Raft leader during the pause.
func TestJobPauseAndResumeWorkAcrossLeaderFailover(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for several periods and a failover")
	requireShell(t)
	t.Parallel()
	c, dir := startThreeNodes(t), t.TempDir()
	run := func(line string, command ...string) commandResult {
		args := append([]string{endpointsFlag(c)}, strings.Fields(line)...)
		return runConch(timeoutContext(t, time.Minute), dir, nil, append(args, command...)...)
	}
	expect := func(code int, output, line string, command ...string) {
		t.Helper()
		if got := run(line, command...); got.code != code || !strings.Contains(got.out+got.errors, output) {
			t.Fatalf("conch %s exited with code %d and printed %q, want %d and output that contains %q",
				line, got.code, got.out+got.errors, code, output)
		}
	}
	statusShows := func(text string) func() bool {
		return func() bool { return strings.Contains(run("status").out, text) }
	}

	expect(3, "", "once nightly --every 8760h -- sh -c", "exit 3")
	expect(0, "", "once pause --every 1s -- true") // a job named pause
	waitFor(t, "a warning about the missed job", statusShows("job pause has missed"))
	waitFor(t, "a healthy cluster despite the jobs", func() bool { return run("status --check").code == 0 })
	expect(1, "job nightly failed with exit code 3", "jobs ls --check")

	// The job pauses itself, so the end of its run must preserve the pause.
	expect(0, "the current run on", "once tick --every 1s --", binary, "jobs", "pause", "tick", "--reason", "maintenance")
	leader, err := c.Leader(timeoutContext(t, time.Minute))
	must(t, err)
	must(t, leader.Kill())
	expect(0, "", "once clock --every 2s -- true")
	waitFor(t, "several periods of the paused job", statusShows("job clock has missed"))
	expect(0, "skipped, paused by", "once tick --every 1s -- touch ran")
	if _, err := os.Stat(filepath.Join(dir, "ran")); err == nil {
		t.Error("the paused job ran, want it skipped")
	}
	expect(0, `"missed":0,"pause"`, "jobs ls --check tick -o json")
	expect(0, "job nightly failed with exit code 3", "status")

	expect(0, "resumed tick", "jobs resume tick")
	expect(0, "it ran", "once tick --every 1s -- echo it ran")
	expect(0, "periods paused", "jobs status tick")
	expect(0, "removed nightly", "jobs rm nightly")
	waitFor(t, "the end of the warning", func() bool { return !statusShows("nightly")() })
	for _, event := range []string{"pause keys once/tick: maintenance", "resume keys once/tick", "remove keys once/nightly"} {
		expect(0, event, "audit")
	}
}
