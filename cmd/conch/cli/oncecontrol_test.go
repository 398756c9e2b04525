package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk/once"
)

// TestOncePauseResumeAndRmTakeEffectAndAreAudited follows one job through a failure, a pause and its removal.
func TestOncePauseResumeAndRmTakeEffectAndAreAudited(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(1, 3))
	c.StopWallClock()
	c.Set(&api.StatusResponse{Level: 5})
	for _, step := range []struct {
		line   string
		code   int
		output string
	}{
		{"jobs ls", 0, "exit code 3"},
		{"jobs ls --check", 1, "conch: job backup failed with exit code 3"},
		{"jobs ls --check -o json", 1, `"problem":"failed with exit code 3"`},
		{"jobs ls --check other", 1, `no job whose name starts with "other"`},
		{"jobs pause bakup", 1, `job "bakup" not found`},
		{"jobs pause backup --for 0s", 64, "--for must be between 1s and 366d"},
		{"once pause backup --every 1h -- true", 64, "did you mean conch jobs pause?"},
		{"jobs resume backup", 0, "backup is not paused"},
		{"jobs pause backup --for 2h --reason migration", 0, "paused backup until 14:00:00"},
		{"once backup --every 24h -E 7 -- false", 7, "until 14:00:00: migration"},
		{"jobs ls", 0, "paused until 14:00:00"},
		{"jobs pause backup -o json", 0, `"until":null`},
		{"jobs status backup", 0, "until it is resumed"},
		{"jobs resume backup", 0, "resumed backup"},
		{"once backup --every 24h -- true", 0, ""},
		{"jobs ls --check", 0, "succeeded"},
		{"jobs rm backup", 0, "removed backup"},
		{"jobs rm backup", 1, "not found"},
		{"audit", 0, "pause keys once/backup: migration (for 2h)"},
		{"audit", 0, "resume keys once/backup"},
		{"audit", 0, "remove keys once/backup"},
	} {
		if got := execute(c, strings.Fields(step.line)...); got.code != step.code || !strings.Contains(got.out+got.err, step.output) {
			t.Errorf("conch %s: got %v, want exit code %d and %q in the output", step.line, got, step.code, step.output)
		}
	}
}

func TestStatusCheckPassesDespiteFailedJob(t *testing.T) {
	c := clitest.NewCell(t)
	c.Set(&api.StatusResponse{
		Leader:      "n1",
		Looked:      true,
		JobWarnings: []*api.Look{{What: "job", Name: "backup", Text: "job backup failed"}},
	})
	if got := execute(c, "status", "--check"); got.code != 0 || !strings.Contains(got.out, "job backup failed") {
		t.Errorf("status --check with a failed job: got %v, want exit code 0 and %q in stdout", got, "job backup failed")
	}
}

// TestOnceRmRemovesAnEmptyRecord checks that rm removes every job that ls lists.
func TestOnceRmRemovesAnEmptyRecord(t *testing.T) {
	c := cellWithRuns(t)
	c.Set(&api.StatusResponse{Level: 5})
	if got := execute(c, "jobs", "rm", "backup"); got.code != 0 {
		t.Errorf("jobs rm: got %v, want exit code 0", got)
	} else if list := execute(c, "jobs", "ls").out; strings.Contains(list, "backup") {
		t.Errorf("after jobs rm, jobs ls printed %q, want no job backup in it", list)
	}
}

// TestOnceRmDeletesLastRunKeyOnlyIfWrittenByGocron checks that rm deletes the key NAME/last if sdk/gocron has written it, and never a
// user's key.
func TestOnceRmDeletesLastRunKeyOnlyIfWrittenByGocron(t *testing.T) {
	for name, tt := range map[string]struct {
		at      *int64
		value   string
		removed bool
	}{
		"gocron":            {nil, "2026-01-02T00:00:00Z", true},
		"another time":      {nil, "2026-01-02T00:05:00Z", false},
		"another value":     {nil, "done", false},
		"job of conch once": {new(int64), "2026-01-02T00:00:00Z", false},
	} {
		c := clitest.NewCell(t)
		c.Set(&api.StatusResponse{Level: 5})
		record, _ := json.Marshal(once.Record{EveryMillis: 24 * 3600 * 1000, AtMillis: tt.at, Runs: []once.Run{nightlyRun(1, 0)}})
		c.Put(once.Key("backup"), string(record), 0)
		c.Put("backup/last", tt.value, 0)
		got := execute(c, "jobs", "rm", "backup")
		removed := execute(c, "kv", "get", "backup/last").code != 0
		checkExit(t, name, got, 0)
		if got.err != "" {
			t.Errorf("%s: stderr is %q, want none", name, got.err)
		}
		if removed != tt.removed {
			t.Errorf("%s: jobs rm %s the key backup/last, want it %s", name, map[bool]string{true: "deleted", false: "kept"}[removed],
				map[bool]string{true: "deleted", false: "kept"}[tt.removed])
		}
	}
}
