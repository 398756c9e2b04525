package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestTimeoutAppliesToEachRequestOfListing delays each request, so that only a whole listing takes longer than --timeout.
func TestTimeoutAppliesToEachRequestOfListing(t *testing.T) {
	for _, tc := range []struct {
		line  string
		delay time.Duration
		code  int
		want  string
	}{
		{"jobs ls --check", 4 * time.Second, app.ExitFailed, "job c lost its lock"},
		{"jobs ls --check", 6 * time.Second, app.ExitNoCluster, "no response within 5s"},
		{"jobs resume --prefix c", 4 * time.Second, 0, "c2 is not paused"},
		{"locks keys", 4 * time.Second, 0, "etcd-c"},
		{"kv get --prefix etcd- --descending", 4 * time.Second, 0, "etcd-c"},
		{"auth enable", 4 * time.Second, app.ExitFailed, "3 sessions open"},
	} {
		t.Run(fmt.Sprint(tc.line, " ", tc.delay), func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				run := nightlyRun(1, 0)
				run.Ended, run.Exit, run.Token = nil, nil, 4711
				lost, _ := json.Marshal(once.Record{EveryMillis: 24 * 3600 * 1000, Runs: []once.Run{run}})
				for _, name := range []string{"a", "c", "c2"} {
					c.Put(once.Key(name), string(lost), 0)
					session := c.Session(nil)
					c.Put(fmt.Sprintf("etcd-%s/%x", name, session), "", session)
				}
				c.Set(&api.StatusResponse{Level: 5})
				memcell.On(c, func(q *api.RangeRequest) memcell.Fault {
					if len(q.GetRangeEnd()) == 0 {
						return memcell.Fault{}
					}
					q.Limit = 1
					return memcell.Fault{Delay: tc.delay}
				})
				memcell.On(c, func(q *api.ListSessionsRequest) memcell.Fault {
					q.Limit = 1
					return memcell.Fault{Delay: tc.delay}
				})
				if got := execute(c, strings.Fields(tc.line)...); got.code != tc.code || !strings.Contains(got.out+got.err, tc.want) {
					t.Errorf("conch %s: got %v, want exit code %d and %q in the output", tc.line, got, tc.code, tc.want)
				}
			})
		})
	}
}

func TestOnceLsReportsInvalidRecordAndListsOtherJobs(t *testing.T) {
	c := withJobs(t, "z")
	c.Put(once.Key("broken"), `{"every_ms":-1}`, 0)
	c.Put(once.Key("odd-lock"), `{"every_ms":1000,"runs":[{"end":"2999-01-01T00:00:00Z","token":7,"under":"\n"}]}`, 0)
	got := execute(c, "jobs", "ls", "--check")
	if got.code != app.ExitFailed {
		t.Errorf("jobs ls --check with an invalid record: got exit code %d, want %d", got.code, app.ExitFailed)
	}
	for _, want := range []string{
		"job broken has an invalid record (every_ms -1 is not a valid period)", "job odd-lock lost its lock", "\nz ",
	} {
		if !strings.Contains(got.out+got.err, want) {
			t.Errorf("jobs ls --check: got %v, want %q in the output", got, want)
		}
	}
}
