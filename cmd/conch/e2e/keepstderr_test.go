package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestJobOutputIsForwardedAndRecorded(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	t.Run("both ends of a long standard error", func(t *testing.T) { checkLongStderr(t, c) })
	t.Run("a run that lost its lock", func(t *testing.T) { checkStderrOfLostRun(t, c) })
	t.Run("both streams unless a quota forbids it", func(t *testing.T) { checkBothStreamsAndQuota(t, c) })
}

// checkLongStderr runs a failing command that writes more than a pipe holds, and leaves a process
// behind that keeps the pipe open.
func checkLongStderr(t *testing.T, c *cluster.Cluster) {
	dir := t.TempDir()
	const script = `
(until [ -e go ] || [ ! -e stderr ]; do sleep 0.05; done; echo leftover >&2) >/dev/null &
echo data; head -c 300000 /dev/zero | tr '\0' x >&2; echo ' disk full' >&2; exit 3`
	stderr, err := os.Create(filepath.Join(dir, "stderr"))
	must(t, err)
	defer stderr.Close()
	cmd := exec.CommandContext(timeoutContext(t, time.Minute), binary, "once", "dump", endpointsFlag(c),
		"--every", "8784h",
		"--keep-stderr", "--leftovers", "leave", "--", "sh", "-c", script)
	cmd.Dir, cmd.Stderr = dir, stderr
	if out, err := cmd.Output(); string(out) != "data\n" || cmd.ProcessState.ExitCode() != 3 {
		t.Fatalf("conch once printed %q and ended with exit code %d (error: %v), want %q and exit code 3",
			out, cmd.ProcessState.ExitCode(), err, "data\n")
	}
	written := strings.Repeat("x", 300000) + " disk full\n"
	must(t, os.WriteFile(filepath.Join(dir, "go"), nil, 0o600))
	waitFor(t, "all standard error, also from the leftover process", func() bool {
		text, _ := os.ReadFile(stderr.Name())
		return string(text) == written+"leftover\n"
	})
	var status struct{ Runs []once.Run }
	got := runConch(timeoutContext(t, time.Minute), dir, nil, "jobs", "status", "dump", endpointsFlag(c), "-o", "json")
	must(t, json.Unmarshal([]byte(got.out), &status))
	want := written[:2048] + "\n[bytes omitted: 295915]\n" + written[len(written)-2048:]
	if len(status.Runs) != 1 || status.Runs[0].Stderr != want {
		t.Errorf("conch jobs status printed %s, want one run with only the first and last 2048 bytes of standard error", got.out)
	}
}

// checkStderrOfLostRun ends the lock during the run, as --at-most does, but only after the command has
// written its text.
func checkStderrOfLostRun(t *testing.T, c *cluster.Cluster) {
	dir := t.TempDir()
	const script = `echo 'no response' >&2; "$0" locks break lost --token $CONCH_TOKEN --reason hangs >/dev/null 2>&1; exec sleep 1000`
	got := runConch(timeoutContext(t, time.Minute), dir, nil, "once", "lost", endpointsFlag(c),
		"--every", "8784h", "--keep-stderr",
		"--", "sh", "-c", script, binary)
	if got.code != 70 {
		t.Fatalf("conch once with a broken lock exited with code %d, want 70: %s", got.code, got.errors)
	}
	var status struct{ Runs []once.Run }
	got = runConch(timeoutContext(t, time.Minute), dir, nil, "jobs", "status", "lost", endpointsFlag(c), "-o", "json")
	must(t, json.Unmarshal([]byte(got.out), &status))
	if len(status.Runs) != 1 {
		t.Fatalf("the job has %d runs, want 1: %s", len(status.Runs), got.out)
	}
	if ended := status.Runs[0].Ended; ended != nil {
		t.Errorf("the run that lost its lock has the end time %v, want none", ended)
	}
	if stderr := status.Runs[0].Stderr; !strings.HasPrefix(stderr, "no response\n") {
		t.Errorf("the run that lost its lock has the recorded stderr %q, want the prefix %q", stderr, "no response\n")
	}
}

func checkBothStreamsAndQuota(t *testing.T, c *cluster.Cluster) {
	dir := t.TempDir()
	conch := func(wantCode int, args ...string) string {
		t.Helper()
		got := runConch(timeoutContext(t, time.Minute), dir, nil, append([]string{endpointsFlag(c)}, args...)...)
		if got.code != wantCode {
			t.Fatalf("conch %q exited with code %d, want %d: %s", args, got.code, wantCode, got.errors)
		}
		return got.out
	}
	conch(0, "auth", "quota", "set", "once/small/", "--key-bytes", "2KiB")
	const script = `echo out-first; seq 5000; echo out-last; { echo err-first; seq 5000; echo err-last; } >&2; exit 3`
	for name, wanted := range map[string][]string{
		"large/job": {"| [standard output]\n  | out-first\n", "| out-last\n  | [standard error]\n  | err-first\n", "| err-last\n"},
		"small/job": {"last failure: exit code 3", "omitted because of a quota"},
	} {
		out := conch(3, "once", name, "--every", "8784h", "--keep-output", "--", "sh", "-c", script)
		if lines := strings.Count(out, "\n"); lines != 5002 {
			t.Errorf("the job %s passed on %d lines of standard output, want 5002", name, lines)
		}
		status := conch(0, "jobs", "status", name)
		for _, want := range wanted {
			if !strings.Contains(status, want) {
				t.Errorf("the status of %s lacks %q:\n%s", name, want, status)
			}
		}
	}
}
