package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk/once"
)

func TestOnceJoinExitsWithOutcomeOfRecordedRun(t *testing.T) {
	for _, tt := range []struct {
		name   string
		run    once.Run
		paused bool
		flags  string
		code   int
		says   string
	}{
		{"success", nightlyRun(0, 0), false, "-E 9", 0, "already ran on a"},
		{"failure", nightlyRun(0, 3), false, "", 3, "failed with exit code 3"},
		{"a code that no process can have", nightlyRun(0, 256), false, "", 1, "failed with exit code 256"},
		{"lost", nightlyRun(0, -1), false, "", run.ExitLost, "and lost its lock"},
		{"no attempt is left", nightlyRun(0, 3), false, "--attempts 1", 3, "failed with exit code 3"},
		{"paused", nightlyRun(0, 0), true, "", app.ExitNotAcquired, "paused by"},
		{"paused with -E", nightlyRun(0, 0), true, "-E 0", 0, "paused by"},
		{"no attempts at all", nightlyRun(0, 0), false, "--attempts 0", app.ExitUsage, "--attempts must be at least 1"},
	} {
		c := cellWithRuns(t, tt.run)
		c.Set(&api.StatusResponse{Level: 5})
		if tt.paused {
			execute(c, "jobs", "pause", "backup")
		}
		got := execute(c, strings.Fields("once backup --every 24h --join "+tt.flags+" -- false")...)
		if got.code != tt.code || !strings.Contains(got.err, tt.says) {
			t.Errorf("once --join (%s): got %v, want exit code %d and %q in stderr", tt.name, got, tt.code, tt.says)
		}
	}
}

func TestOnceAttemptsFlagLimitsRunsOfFailingCommand(t *testing.T) {
	c, file := clitest.NewCell(t), filepath.Join(t.TempDir(), "runs")
	got := execute(c, "once", "backup", "--every", "24h", "--attempts", "2", "--", "sh", "-c", `echo >>"$0"; exit 3`, file)
	runs, _ := os.ReadFile(file)
	checkExit(t, "once --attempts 2", got, 3)
	if len(runs) != 2 {
		t.Errorf("once --attempts 2: the command ran %d times, want 2", len(runs))
	}
	if strings.Count(got.err, "retrying") != 1 {
		t.Errorf("once --attempts 2: stderr is %q, want \"retrying\" once", got.err)
	}
	if status := execute(c, "jobs", "status", "backup"); !strings.Contains(status.out, "exit code 3, 2nd run of 2") {
		t.Errorf("jobs status: got %v, want %q in stdout", status, "exit code 3, 2nd run of 2")
	}
}

func TestOnceStatusEscapesControlCharactersInJobStderr(t *testing.T) {
	failed := nightlyRun(0, 3)
	failed.Stderr = "disk\tfull\r\n\x1b[2Jgone"
	got := execute(cellWithRuns(t, failed), "jobs", "status", "backup")
	if want := "standard error of the run started at 00:00:01:\n  | disk    full\n  | \\x1b[2Jgone\n"; !strings.Contains(got.out, want) {
		t.Errorf("jobs status: got %v, want %q in stdout", got, want)
	}
}
