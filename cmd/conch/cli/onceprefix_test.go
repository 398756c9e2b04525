package cli

import (
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/memcell"
)

// withJobs returns a cell in which the named jobs ran yesterday.
func withJobs(t *testing.T, names ...string) *memcell.Node {
	c := clitest.NewCell(t)
	c.StopWallClock()
	c.Set(&api.StatusResponse{Level: 5})
	record, _ := json.Marshal(once.Record{EveryMillis: 24 * 3600 * 1000, Runs: []once.Run{nightlyRun(1, 0)}})
	for _, name := range names {
		c.Put(once.Key(name), string(record), 0)
	}
	return c
}

func TestOncePausesAndResumesJobsByPrefix(t *testing.T) {
	c := withJobs(t, "db/dump", "db/old", "db/vacuum", "mail")
	c.Put(once.Key("db/foreign"), "not a job", 0)
	for _, step := range []struct {
		line   string
		code   int
		output string
	}{
		{"jobs pause db/old --reason retired", 0, "paused db/old"},
		{"jobs pause --prefix db/ --for 2h --reason window", 0,
			"paused db/dump until 14:00:00\npaused db/old until it is resumed\npaused db/vacuum until 14:00:00\n"},
		{"once db/vacuum --every 24h -- false", 0, "until 14:00:00: window"},
		{"once db/old --every 24h -- false", 0, "until it is resumed: retired"},
		{"once mail --every 24h -- false", 1, ""},
		{"audit", 0, "pause keys once/db/vacuum: window (for 2h)"},
		{"jobs pause --prefix db/d --for 3h", 0, "paused db/dump until 15:00:00"},
		{"jobs resume --prefix db/v -o json", 0, `{"jobs":[{"name":"db/vacuum","paused":false}]}`},
		{"jobs resume --prefix db/", 0, "resumed db/dump\nresumed db/old\ndb/vacuum is not paused\n"},
		{"once db/dump --every 24h -- false", 1, ""},
		{"jobs pause --prefix web/", app.ExitFailed, `no job's name starts with "web/"`},
		{"jobs pause --prefix", app.ExitUsage, "NAME is missing"},
		{"jobs rm --prefix db/", app.ExitUsage, "unknown flag: --prefix"},
	} {
		if got := execute(c, strings.Fields(step.line)...); got.code != step.code || !strings.Contains(got.out+got.err, step.output) {
			t.Errorf("conch %s: got %v, want exit code %d and %q in the output", step.line, got, step.code, step.output)
		}
	}
	if got := execute(c, "jobs", "pause", "--prefix", ""); got.code != 0 || strings.Count(got.out, "paused") != 4 {
		t.Errorf("jobs pause with an empty prefix: got %v, want exit code 0 and all 4 jobs paused", got)
	}
	if got := execute(c, "jobs", "pause", ""); got.code != app.ExitUsage || !strings.Contains(got.err, "invalid NAME") {
		t.Errorf("jobs pause with an empty name: got %v, want exit code %d and %q in stderr", got, app.ExitUsage, "invalid NAME")
	}
}

func TestOncePauseByPrefixContinuesAfterOneJobIsDenied(t *testing.T) {
	c := withJobs(t, "a", "b", "c")
	var writes atomic.Int32
	memcell.On(c, func(*api.TxnRequest) memcell.Fault {
		if writes.Add(1) == 2 {
			return memcell.Reject(api.Code_PERMISSION_DENIED, "no permission")
		}
		return memcell.Fault{}
	})
	got := execute(c, "jobs", "pause", "--prefix", "")
	checkExit(t, "jobs pause --prefix", got, app.ExitFailed, "cannot pause 1 of 3 jobs", `job "b"`)
	if got.out != "paused a until it is resumed\npaused c until it is resumed\n" {
		t.Errorf("jobs pause --prefix: stdout is %q, want %q", got.out, "paused a until it is resumed\npaused c until it is resumed\n")
	}
}
