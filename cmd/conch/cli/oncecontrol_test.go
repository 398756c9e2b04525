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
		{"once ls", 0, "exit code 3"},
		{"once ls --check", 1, "conch: job backup failed with exit code 3"},
		{"once ls --check -o json", 1, `"problem":"failed with exit code 3"`},
		{"once ls --check other", 1, `no job whose name starts with "other"`},
		{"once pause bakup", 1, `job "bakup" not found`},
		{"once pause backup --for 0s", 64, "--for must be between 1s and 366d"},
		{"once pause backup --every 1h -- true", 64, "takes no schedule and no command"},
		{"once resume backup", 0, "backup is not paused"},
		{"once pause backup --for 2h --reason migration", 0, "paused backup until 14:00:00"},
		{"once backup --every 24h -E 7 -- false", 7, "until 14:00:00: migration"},
		{"once ls", 0, "paused until 14:00:00"},
		{"once pause backup -o json", 0, `"until":null`},
		{"once status backup", 0, "until it is resumed"},
		{"once resume backup", 0, "resumed backup"},
		{"once backup --every 24h -- true", 0, ""},
		{"once ls --check", 0, "succeeded"},
		{"once rm backup", 0, "removed backup"},
		{"once rm backup", 1, "not found"},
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
	if got := execute(c, "once", "rm", "backup"); got.code != 0 {
		t.Errorf("once rm: got %v, want exit code 0", got)
	} else if list := execute(c, "once", "ls").out; strings.Contains(list, "backup") {
		t.Errorf("after once rm, once ls printed %q, want no job backup in it", list)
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
		got := execute(c, "once", "rm", "backup")
		removed := execute(c, "kv", "get", "backup/last").code != 0
		checkExit(t, name, got, 0)
		if got.err != "" {
			t.Errorf("%s: stderr is %q, want none", name, got.err)
		}
		if removed != tt.removed {
			t.Errorf("%s: once rm %s the key backup/last, want it %s", name, map[bool]string{true: "deleted", false: "kept"}[removed],
				map[bool]string{true: "deleted", false: "kept"}[tt.removed])
		}
	}
}
