package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestOnceSkipsPeriodWhoseRunWasRecordedThroughHTTPAPI records a run in a second cell as a client without a cron parser would. The command
// must then skip that period.
func TestOnceSkipsPeriodWhoseRunWasRecordedThroughHTTPAPI(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node and a second cell")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	run := func(args ...string) commandResult {
		got := runConch(timeoutContext(t, time.Minute), t.TempDir(), nil, append([]string{endpointsFlag(c)}, args...)...)
		must(t, got.err())
		return got
	}
	send := func(method, path, body string) (plan struct{ Action, Record, State string }) {
		q, err := http.NewRequestWithContext(timeoutContext(t, time.Minute), method, "http://"+c.Endpoints()[0]+path,
			strings.NewReader(body))
		must(t, err)
		response, err := http.DefaultClient.Do(q)
		must(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		must(t, err)
		if response.StatusCode != http.StatusOK || json.Unmarshal(text, &plan) != nil {
			t.Fatalf("%s %s returned %s with %s, want 200 with JSON", method, path, response.Status, text)
		}
		return plan
	}
	run("cells", "create", "billing")
	due := time.Now().UTC().Add(-time.Hour)
	expression := fmt.Sprintf("%d %d * * *", due.Minute(), due.Hour())
	route := "/jobs/team%2Fbackup/plan?host=a&token=7&cron=" + strings.ReplaceAll(expression, " ", "+")

	started := send("GET", route+"&cell=billing", "")
	send("PUT", "/keys/once%2Fteam%2Fbackup?cell=billing", started.Record)
	ended := send("POST", "/cells/billing/text/conch.v1.Jobs/PlanRun",
		fmt.Sprintf(`{"name":"team/backup","cron":%q,"token":7,"state":%q,"ended":true,"exitCode":3}`, expression, started.State))
	send("PUT", "/keys/once%2Fteam%2Fbackup?cell=billing", ended.Record)
	if started.Action != "RUN" {
		t.Errorf("PlanRun returned the action %q before the run, want RUN", started.Action)
	}
	if ended.Action != "DONE" {
		t.Errorf("PlanRun returned the action %q after the run, want DONE", ended.Action)
	}
	if other := send("GET", route, ""); other.Action != "RUN" {
		t.Errorf("PlanRun returned the action %q in the default cell, where the job has not run, want RUN", other.Action)
	}
	got := run("--cell", "billing", "once", "team/backup", "--cron", expression, "--tz", "UTC", "--", "false")
	if !strings.Contains(got.errors, "skipped, already ran on a") || !strings.Contains(got.errors, "exit code 3") {
		t.Errorf("conch once printed %q, want \"skipped, already ran on a\" and \"exit code 3\"", got.errors)
	}
}
