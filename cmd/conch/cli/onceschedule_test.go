package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk/once"
)

func TestOnceComputesPeriodFromScheduleAndTimeZone(t *testing.T) {
	type env = map[string]string
	weekdays := []string{"--cron", "30 2 * * 1-5"} // The tests run on a Saturday.
	for name, c := range map[string]struct {
		flags []string
		env   env
		want  string
	}{
		"an empty TZ":         {weekdays, env{"TZ": ""}, "2026-03-13T02:30:00Z"},
		"TZ":                  {weekdays, env{"TZ": ":Asia/Tokyo"}, "2026-03-13T02:30:00+09:00"},
		"CRON_TZ":             {weekdays, env{"TZ": "Asia/Tokyo", "CRON_TZ": "Europe/Rome"}, "2026-03-13T02:30:00+01:00"},
		"--tz":                {[]string{"--cron=@monthly", "--tz", "Asia/Dubai"}, env{"CRON_TZ": "UTC"}, "2026-03-01T00:00:00+04:00"},
		"--tz with --every":   {[]string{"--every", "24h", "--tz", "Asia/Tokyo"}, nil, "2026-03-14T00:00:00+09:00"},
		"CRON_TZ and --every": {[]string{"--every", "24h"}, env{"CRON_TZ": "Asia/Tokyo", "CONCH_CRON": "@yearly"}, "2026-03-14T00:00:00Z"},
		"CONCH_EVERY":         {weekdays, env{"TZ": "UTC", "CONCH_EVERY": "1h"}, "2026-03-13T02:30:00Z"},
	} {
		t.Run(name, func(t *testing.T) {
			cell, file := clitest.NewCell(t), filepath.Join(t.TempDir(), "periods")
			command := []string{"--", "sh", "-c", `echo "$CONCH_PERIOD" >> "$0"`, file}
			for range 2 { // The job has the name of a subcommand of conch jobs.
				if got := executeWith(cell, c.env, slices.Concat([]string{"once", "pause"}, c.flags, command)...); got.code != 0 {
					t.Fatalf("once: got %v, want exit code 0", got)
				}
			}
			want := c.want + "\n"
			if c.flags[0] != "--every" { // A manual run gets the schedule and the zone from the record.
				execute(cell, slices.Concat([]string{"once", "run", "pause"}, command)...)
				want += want
			}
			if got, _ := os.ReadFile(file); string(got) != want {
				t.Errorf("the command ran for the periods %q, want %q", got, want)
			}
		})
	}
}

func TestOnceRejectsInvalidSchedules(t *testing.T) {
	call := func(flags string) commandResult {
		args := slices.Concat([]string{"once", "backup"}, strings.Split(flags, "|"), []string{"--", "true"})
		return executeWith(clitest.NewCell(t), map[string]string{"TZ": "UTC"}, args...)
	}
	if got := call("--cron|0 0 29 2 *|--tz|Europe/Rome|--grace|1s"); got.code != 0 {
		t.Fatalf("once with a valid schedule: got %v, want exit code 0", got)
	}
	for flags, want := range map[string]string{
		"--cron|0 0 30 2 *":              `invalid --cron "0 0 30 2 *": never due`,
		"--cron|":                        "must have 5 fields",
		"--cron|30":                      "put all 5 fields in quotes",
		"--cron|30|2|a.txt|b.txt":        "put all 5 fields in quotes",
		"--cron|@daily|--every|24h":      "remove --every and --at",
		"--cron|@daily|--at|00:00":       "remove --every and --at",
		"--cron|@daily|--tz|Local":       `--tz: the time zone "Local" differs between machines`,
		"--cron|@daily|--tz|Europe/Room": `--tz: unknown time zone "Europe/Room"`,
		"--every|24h|--tz|":              `--tz: unknown time zone ""`,
		"--cron|@daily|--grace|0s":       "--grace must be between 1s and 366d",
	} {
		if got := call(flags); got.code != app.ExitUsage || !strings.Contains(got.err, want) {
			t.Errorf("once with %s: got %v, want exit code %d and %q in stderr", flags, got, app.ExitUsage, want)
		}
	}
}

func TestOnceLsCheckFailsForLateOrUnknownJob(t *testing.T) {
	run := nightlyRun(1, 0)
	run.Cron, run.Zone = "@daily", "UTC"
	check := func(grace time.Duration, args ...string) commandResult {
		run.GraceMillis = grace.Milliseconds()
		return execute(cellWithRuns(t, run), append([]string{"jobs"}, args...)...)
	}
	if got := check(13*time.Hour, "ls", "--check", "back"); got.code != 0 || !strings.Contains(got.out, "@daily (UTC)") {
		t.Errorf("jobs ls --check within the grace time: got %v, want exit code 0 and %q in stdout", got, "@daily (UTC)")
	}
	got := check(time.Hour, "ls", "--check")
	if got.code != app.ExitFailed || !strings.Contains(got.err, "job backup is late for its run of 2026-03-14 00:00:00 UTC") {
		t.Errorf("jobs ls --check after the grace time: got %v, want exit code %d and %q in stderr",
			got, app.ExitFailed, "job backup is late for its run of 2026-03-14 00:00:00 UTC")
	}
	if got := check(time.Hour, "ls", "-o", "json"); got.code != 0 || !strings.Contains(got.out, `"late":true`) {
		t.Errorf("jobs ls -o json after the grace time: got %v, want exit code 0 and %q in stdout", got, `"late":true`)
	}
	if got := check(time.Hour, "status", "backup"); !strings.Contains(got.out, "backup: @daily (UTC)\nlate: a run was due at 00:00:00") {
		t.Errorf("jobs status after the grace time: got %v, want %q in stdout",
			got, "backup: @daily (UTC)\nlate: a run was due at 00:00:00")
	}
	if got := check(13*time.Hour, "ls", "--check", "bakup"); got.code != app.ExitFailed ||
		!strings.Contains(got.err, `starts with "bakup"`) {
		t.Errorf("jobs ls --check with a misspelled name: got %v, want exit code %d and %q in stderr",
			got, app.ExitFailed, `starts with "bakup"`)
	}
	foreign := clitest.NewCell(t)
	foreign.Put(once.Key("backup"), "not a record", 0)
	named, all := execute(foreign, "jobs", "ls", "--check", "backup"), execute(foreign, "jobs", "ls", "--check")
	if named.code != 1 || all.code != 1 {
		t.Errorf("jobs ls --check with an invalid record: got %v with a name and %v without, want exit code 1 for both", named, all)
	}
	if got := execute(clitest.NewCell(t), "jobs", "ls", "--check"); got.code != 0 {
		t.Errorf("jobs ls --check without any job: got %v, want exit code 0", got)
	}
}
