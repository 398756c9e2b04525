package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestMetricsReportFailedMissedAndLostJobRuns checks that job records appear in the metrics. A value that conch did not write is
// reported as invalid.
func TestMetricsReportFailedMissedAndLostJobRuns(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		a.mustPut("once/nightly/backup", `{"every_ms":86400000,"at_ms":0,"runs":[`+
			`{"begin":"2026-03-10T00:00:00Z","end":"2026-03-11T00:00:00Z","missed":0,"started":"2026-03-10T00:00:01Z","ended":null,"exit":null},`+
			`{"begin":"2026-03-13T00:00:00Z","end":"2026-03-14T00:00:00Z","missed":2,"started":"2026-03-13T00:00:01.5Z","ended":"2026-03-13T00:05:00Z","exit":3}]}`)
		a.mustPut("once/other", "no record")
		a.mustPut("once/\xff", `{"every_ms":1000,"runs":[{"end":"2026-03-14T00:00:00Z"}]}`)
		_, body := node.httpGet("/metrics")
		for _, line := range []string{
			`conch_job_period_seconds{name="nightly/backup"} 86400`,
			`conch_job_next_period_timestamp_seconds{name="nightly/backup"} 1.7734464e+09`,
			`conch_job_last_run_timestamp_seconds{name="nightly/backup"} 1.7733600015e+09`,
			`conch_job_last_run_failed{name="nightly/backup"} 1`,
			`conch_job_failed_runs{name="nightly/backup"} 2`,
			`conch_job_missed_periods{name="nightly/backup"} 2`,
			`conch_job_record_invalid{name="other"} 1`,
			`conch_job_monitoring_incomplete 0`,
		} {
			if !strings.Contains(body, line+"\n") {
				t.Errorf("the metrics lack %s", line)
			}
		}
		if n := strings.Count(body, "conch_job_period_seconds{"); n != 1 {
			t.Errorf("the metrics have conch_job_period_seconds for %d jobs, want 1", n)
		}
		a.mustPut("once/nightly/backup",
			`{"every_ms":86400000,"runs":[{"end":"2026-03-15T00:00:00Z","started":"2026-03-14T00:00:00Z","exit":0}]}`)
		if _, body := node.httpGet("/metrics"); !strings.Contains(body, `conch_job_last_run_failed{name="nightly/backup"} 0`) {
			t.Error("after a successful run was recorded, the metrics lack conch_job_last_run_failed 0")
		}
		// The machine that ran the job has died: the run has no end time, and its fencing token is no longer valid.
		a.mustPut("once/nightly/backup",
			`{"every_ms":86400000,"runs":[{"end":"2026-03-16T00:00:00Z","started":"2026-03-15T00:00:00Z","token":7}]}`)
		_, body = node.httpGet("/metrics")
		if !strings.Contains(body, `conch_job_last_run_failed{name="nightly/backup"} 1`) {
			t.Error("after a lost run, the metrics lack conch_job_last_run_failed 1")
		}
		if !strings.Contains(body, `conch_job_failed_runs{name="nightly/backup"} 1`) {
			t.Error("after a lost run, the metrics lack conch_job_failed_runs 1")
		}
	})
}

func TestLateJobIsInMetricsAndStatus(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		due := time.Now().UTC().Add(-time.Hour).Truncate(time.Minute)
		record := func(grace time.Duration) string {
			return fmt.Sprintf(`{"version":2,"every_ms":86400000,"runs":[{"begin":%[1]q,"started":%[1]q,"end":%q,"exit":0,`+
				`"cron":"%d %d * * *","tz":"UTC","grace_ms":%d}]}`,
				due.AddDate(0, 0, -1).Format(time.RFC3339), due.Format(time.RFC3339), due.Minute(), due.Hour(), grace.Milliseconds())
		}
		a.mustPut("once/strict", record(10*time.Minute))
		a.mustPut("once/tolerant", record(3*time.Hour))
		_, body := node.httpGet("/metrics")
		for _, line := range []string{`conch_job_late{name="strict"} 1`, `conch_job_late{name="tolerant"} 0`} {
			if !strings.Contains(body, line+"\n") {
				t.Errorf("the metrics lack %s", line)
			}
		}
		status := a.callAndWait(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{Look: true}}}).GetStatus()
		want := "job strict is late for its run of " + due.Format(time.DateTime) + " UTC"
		if list := status.GetJobWarnings(); len(list) != 1 || !strings.HasPrefix(list[0].GetText(), want) {
			t.Errorf("the job warnings are %v, want only %q", list, want)
		}
	})
}

func TestDeclaredJobThatNeverRanIsReportedLateOnceDue(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		due := time.Now().UTC().Add(-time.Hour).Truncate(time.Minute)
		record := func(since time.Time) string {
			return fmt.Sprintf(`{"version":2,"every_ms":86400000,"runs":[],"declared":{"cron":"%d %d * * *","tz":"UTC","grace_ms":600000,"since":%q}}`,
				due.Minute(), due.Hour(), since.Format(time.RFC3339))
		}
		a.mustPut("once/late", record(due.Add(-time.Minute)))
		a.mustPut("once/new", record(due.Add(time.Minute)))
		_, body := node.httpGet("/metrics")
		for _, line := range []string{
			`conch_job_late{name="late"} 1`, `conch_job_late{name="new"} 0`, `conch_job_last_run_failed{name="late"} 0`,
			`conch_job_period_seconds{name="new"} 86400`,
			fmt.Sprintf(`conch_job_next_period_timestamp_seconds{name="new"} %v`, float64(due.AddDate(0, 0, 1).Unix())),
		} {
			if !strings.Contains(body, line+"\n") {
				t.Errorf("the metrics lack %s", line)
			}
		}
		if strings.Contains(body, "conch_job_last_run_timestamp_seconds{") {
			t.Error("the metrics have conch_job_last_run_timestamp_seconds before any job has run, want the metric to be absent")
		}
		status := a.callAndWait(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{Look: true}}}).GetStatus()
		want := "job late is late for its run of " + due.Format(time.DateTime) + " UTC (it has never run): see conch jobs status late"
		if list := status.GetJobWarnings(); len(list) != 1 || list[0].GetText() != want {
			t.Errorf("the job warnings are %v, want only %q", list, want)
		}
	})
}

func TestJobRunPlanningIsSerializedPerTenant(t *testing.T) {
	planner := &runPlanner{}
	doneA := planner.awaitTurn("team-a")
	doneB := planner.awaitTurn("team-b")
	if planner.queues["team-a"].running.TryLock() {
		t.Error("a second PlanRun of the tenant team-a could start during the first, want it to wait")
	}
	doneA()
	doneB()
	if len(planner.queues) != 0 {
		t.Errorf("the planner keeps %d per-tenant queues after all requests have finished, want 0", len(planner.queues))
	}
}

// TestPlanRunReportsJobAsDueUntilItsRunIsRecorded follows the plan for a job run over the stream, and then repeats the request as a
// unary call.
func TestPlanRunReportsJobAsDueUntilItsRunIsRecorded(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		q := &api.PlanRunRequest{Name: "backup", Cron: "0 0 29 2 *", Token: 7, Host: "a"}
		plan := a.mustCall(&api.Request{Op: &api.Request_PlanRun{PlanRun: q}}).GetPlanRun()
		if plan.GetAction() != api.PlanRunResponse_RUN || plan.GetModRevision() != 0 {
			t.Fatalf("the first PlanRun returned {%v}, want the action RUN and mod_revision 0", plan)
		}
		revision := a.mustPut("once/backup", string(plan.GetRecord()))
		jobs := api.NewDRPCJobsClient(node.dialDRPC())
		plan, err := jobs.PlanRun(t.Context(), q)
		if err != nil {
			t.Fatalf("the second PlanRun failed: %v", err)
		}
		if plan.GetAction() != api.PlanRunResponse_DONE {
			t.Errorf("PlanRun after the run was recorded returned the action %v, want DONE", plan.GetAction())
		}
		if plan.GetModRevision() != revision {
			t.Errorf("PlanRun after the run was recorded returned mod_revision %d, want %d", plan.GetModRevision(), revision)
		}
		if host := plan.GetRun().GetHost(); host != "a" {
			t.Errorf("PlanRun after the run was recorded returned a run on the host %q, want \"a\"", host)
		}
		q.Cron = "0 0 30 2 *"
		e := a.callAndWait(&api.Request{Op: &api.Request_PlanRun{PlanRun: q}}).GetError()
		if e.GetCode() != api.Code_INVALID_ARGUMENT || !strings.Contains(e.GetMessage(), "never due") {
			t.Errorf("PlanRun for February 30 got %v, want INVALID_ARGUMENT with \"never due\"", e)
		}
	})
}
