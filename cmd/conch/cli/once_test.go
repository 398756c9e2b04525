package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/memcell"
)

// cellWithRuns returns a cell with a record of the given runs of the job backup.
func cellWithRuns(t *testing.T, runs ...once.Run) *memcell.Node {
	t.Helper()
	value, err := json.Marshal(once.Record{EveryMillis: 24 * 3600 * 1000, Runs: runs})
	if err != nil {
		t.Fatal(err)
	}
	c := clitest.NewCell(t)
	c.Put(once.Key("backup"), string(value), 0)
	return c
}

// nightlyRun returns the run of the day that begins at midnight, daysAgo days before the tests' time.
func nightlyRun(daysAgo, exit int) once.Run {
	begin := clitest.Noon.Add(-12*time.Hour).AddDate(0, 0, -daysAgo)
	r := once.Run{
		Begin: begin, End: begin.AddDate(0, 0, 1),
		Attempt: 1,
		Token:   80,
		Host:    "a",
		User:    "ann",
		Started: begin.Add(time.Second),
	}
	if exit >= 0 {
		ended := begin.Add(5 * time.Minute)
		r.Ended, r.Exit = &ended, &exit
	}
	return r
}

func TestOnceRunsCommandOnlyIfPeriodHasNoRunYet(t *testing.T) {
	for _, tt := range []struct {
		name  string
		run   once.Run
		flags string
		code  int
		ran   bool
		says  string
	}{
		{"yesterday's run does not count", nightlyRun(1, 0), "", 3, true, ""},
		{"today's run counts", nightlyRun(0, 0), "", 0, false, "backup: skipped, already ran on a at 00:00:01"},
		{"-E sets the exit code of a skipped run", nightlyRun(0, 0), "-E 7 --quiet", 7, false, ""},
		{"a failed run counts", nightlyRun(0, 1), "", 0, false, "and failed with exit code 1"},
		{"a lost run counts", nightlyRun(0, -1), "", 0, false, "skipped, already started"},
		{"a day begins at --at", nightlyRun(0, 0), "--at 11:30", 0, false, "skipped, already ran"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "ran")
			c := cellWithRuns(t, tt.run)
			args := append(strings.Fields("once backup --every 24h "+tt.flags), "--", "sh",
				"-c", `echo "$CONCH_LOCK $CONCH_TOKEN $CONCH_PERIOD" > "$0"; exit 3`, file)
			got := execute(c, args...)
			ran, _ := os.ReadFile(file)
			checkExit(t, "once", got, tt.code, tt.says)
			if (len(ran) > 0) != tt.ran {
				t.Errorf("once: the command %s, want it %s", map[bool]string{true: "ran", false: "did not run"}[len(ran) > 0],
					map[bool]string{true: "to run", false: "skipped"}[tt.ran])
			}
			if tt.says == "" && got.err != "" {
				t.Errorf("once: stderr is %q, want none", got.err)
			}
			held := lockTenures(c, "backup")
			if describeEndReasons(held) != "released" {
				t.Fatalf("once: the history of the lock backup has the end reasons %q, want \"released\"", describeEndReasons(held))
			}
			if tt.ran && string(ran) != fmt.Sprintf("backup %d 2026-03-14T00:00:00Z\n", held[0].Token) {
				t.Errorf("the command saw %q, want the lock backup, token %d and the period 2026-03-14T00:00:00Z", ran, held[0].Token)
			}
		})
	}
}

// TestOnceDoesNotStartCommandAfterLosingLock checks that the command does not start if the lock is lost before the run is recorded.
func TestOnceDoesNotStartCommandAfterLosingLock(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ran")
	c := cellWithRuns(t, nightlyRun(1, 0))
	breakOnce := sync.OnceFunc(func() { c.Break("backup") })
	memcell.On(c, func(*api.TxnRequest) memcell.Fault {
		breakOnce()
		return memcell.Fault{}
	})
	got := execute(c, "once", "backup", "--every", "24h", "--", "touch", file)
	_, err := os.Stat(file)
	checkExit(t, "once", got, run.ExitLost, "the lock was lost")
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("once: Stat of the command's file returned %v, want ErrNotExist: the command must not start", err)
	}
}

// TestOnceDoesNotRetryAfterInterrupt checks that Ctrl-C ends conch once even if the command handles the signal and exits
// with its own code, as rsync does.
func TestOnceDoesNotRetryAfterInterrupt(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(1, 0))
	script := `[ ! -e "$1" ] || exit 0; touch "$1"; trap "exit 20" INT; kill -INT "$0"; while :; do sleep 0.05; done`
	got := execute(c, "once", "backup", "--every", "24h", "--retry", "--", "sh", "-c", script,
		strconv.Itoa(os.Getpid()), filepath.Join(t.TempDir(), "ran"))
	if claims := len(lockTenures(c, "backup")); got.code != 20 || claims != 1 {
		t.Errorf("once after SIGINT: got %v after %d lock acquisitions, want the command's exit code 20 after 1 acquisition", got, claims)
	}
}

// TestOnceRunUsesCurrentPeriodAndRequiresJobRecord checks that a manual run belongs to the current period, and fails unless an earlier
// run has recorded the schedule.
func TestOnceRunUsesCurrentPeriodAndRequiresJobRecord(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ran")
	c := cellWithRuns(t, nightlyRun(0, 1))
	got := execute(c, "once", "run", "backup", "--", "sh", "-c", `echo "$CONCH_LOCK $CONCH_PERIOD" > "$0"`, file)
	if ran, err := os.ReadFile(file); got.code != 0 || string(ran) != "backup 2026-03-14T00:00:00Z\n" {
		t.Errorf("once run: got %v, and the command's file has %q, read error %v; want exit code 0 and %q",
			got, ran, err, "backup 2026-03-14T00:00:00Z\n")
	}
	c.Delete(once.Key("backup"))
	got = execute(c, "once", "run", "backup", "--", "true")
	if got.code != app.ExitFailed || !strings.Contains(got.err, "the job has not run yet: check the name with conch jobs ls") {
		t.Errorf("once run of a job without a record: got %v, want exit code %d and %q in stderr",
			got, app.ExitFailed, "the job has not run yet: check the name with conch jobs ls")
	}
}

func TestOnceReportsFailedAttemptWhenRetrying(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(1, 0))
	got := execute(c, "once", "backup", "--every", "1s", "--retry", "--", "sh", "-c", "exit 3")
	if want := "backup, attempt 1: exit code 3; retrying in this period"; got.code != 3 || !strings.Contains(got.err, want) {
		t.Errorf("once --retry: got %v, want exit code 3 and %q in stderr", got, want)
	}
}

// TestOnceRejectsUnknownTimeZone checks that an unknown time zone is rejected, because Go would silently use UTC instead.
func TestOnceRejectsUnknownTimeZone(t *testing.T) {
	for _, tt := range []struct {
		tz, every string
		code      int
	}{
		{"Europe/Rom", "24h", app.ExitUsage},
		{"CET-1CEST", "24h", app.ExitUsage},
		{"Europe/Rom", "1h", 0}, // Hourly periods are counted in UTC anyway.
		{"UTC", "24h", 0},
		{"", "24h", 0},
	} {
		a, _, errs := newTestApp(cellWithRuns(t, nightlyRun(1, 0)), nil, map[string]string{"TZ": tt.tz})
		code := runCommandLine(a, []string{"once", "backup", "--every", tt.every, "--", "true"})
		if code != tt.code {
			t.Errorf("TZ=%s, --every %s: got exit code %d, want %d; stderr: %s", tt.tz, tt.every, code, tt.code, errs)
		}
		if code != 0 && !strings.Contains(errs.String(), "unknown time zone TZ="+tt.tz) {
			t.Errorf("TZ=%s, --every %s: stderr is %q, want an error that names the unknown time zone", tt.tz, tt.every, errs)
		}
	}
}

func TestOnceStatusMatchesGoldenFileAndRejectsInvalidRecord(t *testing.T) {
	failed := nightlyRun(2, 3)
	failed.Attempt, failed.Missed = 2, 1
	c := cellWithRuns(t, nightlyRun(4, 0), failed, nightlyRun(1, -1), nightlyRun(0, -1))
	c.Set(&api.CheckTokenResponse{Current: true})
	var script strings.Builder
	script.WriteString(execute(c, "jobs", "status", "backup").out)
	script.WriteString(execute(c, "jobs", "status", "backup", "-o", "json").out)
	script.WriteString(execute(c, "jobs", "ls").out)
	script.WriteString(execute(c, "jobs", "ls", "-o", "json").out)
	c = cellWithRuns(t, nightlyRun(4, 0))
	script.WriteString(execute(c, "jobs", "status", "backup").out)
	c = cellWithRuns(t)
	script.WriteString(execute(c, "jobs", "status", "backup").out)
	checkGolden(t, "once.txt", script.String())
	c.Put(once.Key("backup"), "nonsense", 0)
	for _, line := range []string{"jobs status backup", "once backup --every 24h -- true"} {
		got := execute(c, strings.Fields(line)...)
		if got.code != app.ExitFailed || !strings.Contains(got.err, `key "once/backup": not a job record`) {
			t.Errorf("%s with an invalid record: got %v, want exit code %d and %q in stderr",
				line, got, app.ExitFailed, `key "once/backup": not a job record`)
		}
	}
}

// TestOnceAcceptsSubcommandNameAsJobName checks that with --every, the argument after once is a job name even if it is also the name
// of a subcommand.
func TestOnceAcceptsSubcommandNameAsJobName(t *testing.T) {
	names := append([]string{"help"}, jobsVerbs...)
	a, _, _ := newTestApp(nil, nil, nil)
	once, _, err := newRootCommand(a).Find([]string{"once"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range once.Commands() {
		names = append(names, c.Name())
	}
	for _, name := range names {
		for _, line := range []string{
			"once " + name + " --every 24h", "once --every=24h " + name, "--timeout 9s once --every 24h " + name + " --quiet",
		} {
			file := filepath.Join(t.TempDir(), "ran")
			got := execute(cellWithRuns(t, nightlyRun(1, 0)),
				append(strings.Fields(line), "--", "sh", "-c", `echo "$CONCH_LOCK" > "$0"`, file)...)
			if ran, _ := os.ReadFile(file); got.code != 0 || string(ran) != name+"\n" {
				t.Errorf("conch %s: got %v, and the command saw the lock %q; want exit code 0 and %q", line, got, ran, name)
			}
		}
	}
}

func TestOnceWithScheduleInEnvironmentRunsNoJobNamedLikeJobsSubcommand(t *testing.T) {
	c, env := cellWithRuns(t, nightlyRun(1, 0)), map[string]string{"CONCH_EVERY": "24h"}
	if got := executeWith(c, env, "once", "notify", "--", "true"); got.code != 0 {
		t.Fatalf("conch once notify -- true: got %v, want exit code 0", got)
	}
	for _, verb := range []string{"ls", "status", "pause", "resume", "rm"} {
		got := executeWith(c, env, "once", verb, "--", "true", "--every")
		checkExit(t, "once "+verb, got, app.ExitUsage, "did you mean conch jobs "+verb+"?")
	}
}

// TestOnceRunRejectsScheduleFlags inserts run into a crontab line, and checks that the error says which flags to remove.
func TestOnceRunRejectsScheduleFlags(t *testing.T) {
	for _, line := range []string{"once run backup --every 24h --at 02:30 -- true", "once run --every=24h backup -- true"} {
		got := execute(nil, strings.Fields(line)...)
		if got.code != app.ExitUsage ||
			!strings.Contains(got.err, "conch once run uses the schedule of the job's last run: remove --every") {
			t.Errorf("conch %s: got %v, want exit code %d and %q in stderr",
				line, got, app.ExitUsage, "conch once run uses the schedule of the job's last run: remove --every")
		}
	}
}

// TestOnceRejectsKeyWhoseValueIsNotAJobRecord covers a job's key that another program has written. The key is left out of the list, and
// no run overwrites it.
func TestOnceRejectsKeyWhoseValueIsNotAJobRecord(t *testing.T) {
	for _, value := range []string{`{"owner":"me"}`, `{"at_ms":0,"runs":[{"called":"2026-01-01T00:00:00Z","moved_ms":5000}]}`} {
		for line, want := range map[string]int{
			"jobs ls":                        0,
			"once backup --every 1h -- true": 1,
			"once run backup -- true":        1,
			"jobs status backup":             1,
		} {
			c := cellWithRuns(t)
			c.Put(once.Key("backup"), value, 0)
			got := execute(c, strings.Fields(line)...)
			if got.code != want {
				t.Errorf("%s with %s: got exit code %d, want %d: %s", line, value, got.code, want, got.err)
			}
			if want == 0 {
				if !regexp.MustCompile(`backup[ -]+invalid record`).MatchString(got.out) {
					t.Errorf("%s with %s printed %q, want a row for the invalid record", line, value, got.out)
				}
				continue
			}
			if got.out != "" {
				t.Errorf("%s with %s printed %q, want no output", line, value, got.out)
			}
			if !strings.Contains(got.err, "not a job record") {
				t.Errorf("%s with %s: got the error %q, want \"not a job record\"", line, value, got.err)
			}
		}
	}
}
