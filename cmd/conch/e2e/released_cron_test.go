package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestReleasedAndCurrentOnceCommandsRunSharedJobOncePerPeriod has a released conch once with --every and today's with --cron call the
// same jobs, on the released server and on today's.
func TestReleasedAndCurrentOnceCommandsRunSharedJobOncePerPeriod(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs released commands and servers")
	t.Parallel()
	old := released.Newest().NeedProgram(t)
	for name, server := range map[string]string{"released server": old, "today's server": binary} {
		t.Run(name, func(t *testing.T) {
			f := newMixedVersionCallers(t, server, old)
			f.checkEveryOrder()
			f.checkDaysWithoutADueTime()
			f.checkOldManualRun()
			f.checkOldPause()
		})
	}
}

// mixedVersionCallers calls nightly jobs that were due an hour ago. The job records are moved into the past, instead of
// waiting for the next night.
type mixedVersionCallers struct {
	t         *testing.T
	endpoints string
	client    *sdk.Client
	old       string // the released binary
	due       time.Time
	weekdays  string // the last field of the cron expression
}

func newMixedVersionCallers(t *testing.T, server, old string) *mixedVersionCallers {
	c, err := cluster.New(cluster.Config{Binary: server, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	return &mixedVersionCallers{
		t:         t,
		endpoints: endpointsFlag(c),
		client:    dialCluster(t, c),
		old:       old,
		due:       time.Now().UTC().Add(-time.Hour),
		weekdays:  "*",
	}
}

// runProgram runs a conch binary, which must succeed, and returns the output. The method is safe for concurrent use.
func (f *mixedVersionCallers) runProgram(program string, args ...string) string {
	cmd := exec.CommandContext(timeoutContext(f.t, time.Minute), program, append([]string{f.endpoints}, args...)...)
	cmd.Env = append(os.Environ(), "TZ=UTC")
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.t.Errorf("%s %v failed: %v: %s", program, args, err, out)
	}
	return string(out)
}

// callJob makes a program's scheduled call, and returns 1 if the job ran.
func (f *mixedVersionCallers) callJob(program, job string) int {
	schedule := []string{"--every", "24h", "--at", f.due.Format("15:04")}
	if program == binary {
		schedule = []string{"--cron", fmt.Sprintf("%d %d * * %s", f.due.Minute(), f.due.Hour(), f.weekdays), "--tz", "UTC"}
	}
	return strings.Count(f.runProgram(program, slices.Concat([]string{"once", job}, schedule, []string{"--", "echo", "STARTED"})...),
		"STARTED")
}

// expectOneRun makes one call after the other, and checks that only the first ran the job.
func (f *mixedVersionCallers) expectOneRun(job, when string, programs ...string) {
	f.t.Helper()
	for i, program := range programs {
		if ran := f.callJob(program, job) == 1; ran != (i == 0) {
			f.t.Errorf("%s: call %d by %s %s, want it to %s", when, i+1, program,
				choose(ran, "ran the job", "did not run the job exactly once"), choose(i == 0, "run the job once", "skip the job"))
		}
	}
}

// moveBack moves the times in a job's record into the past. It preserves the record's other fields, and adds none.
func (f *mixedVersionCallers) moveBack(job string, by time.Duration) {
	ctx := timeoutContext(f.t, time.Minute)
	found, err := f.client.Range(ctx, sdk.One(once.Key(job)))
	must(f.t, err)
	var record map[string]any
	must(f.t, json.Unmarshal(found.KVs[0].Value, &record))
	for _, entry := range record["runs"].([]any) {
		for field, value := range entry.(map[string]any) {
			if at, err := time.Parse(time.RFC3339, fmt.Sprint(value)); err == nil {
				entry.(map[string]any)[field] = at.Add(-by)
			}
		}
	}
	value, err := json.Marshal(record)
	must(f.t, err)
	_, err = f.client.Txn(ctx, sdk.Txn{Then: []sdk.Op{sdk.PutOp(once.Key(job), value)}})
	must(f.t, err)
}

// checkEveryOrder lets each version follow each version, in one night and from one night to the next, and then lets them race.
func (f *mixedVersionCallers) checkEveryOrder() {
	for night, first := range []string{binary, binary, f.old, f.old, binary} {
		f.expectOneRun("backup", fmt.Sprint("night ", night), first, f.old, binary)
		f.moveBack("backup", 24*time.Hour)
	}
	var calls sync.WaitGroup
	runs := make([]int, 4)
	for i, program := range []string{binary, f.old, binary, f.old} {
		calls.Go(func() { runs[i] = f.callJob(program, "backup") })
	}
	calls.Wait()
	slices.Sort(runs)
	if !slices.Equal(runs, []int{0, 0, 0, 1}) {
		f.t.Errorf("the run counts of four concurrent calls are %v, want one run in total", runs)
	}
	for _, program := range []string{binary, f.old} {
		listed := f.runProgram(program, "jobs", "ls", "-o", "json")
		var got struct{ Jobs []map[string]any }
		must(f.t, json.Unmarshal([]byte(listed), &got))
		if len(got.Jobs) != 1 {
			f.t.Fatalf("%s jobs ls printed %s, want one job", program, listed)
		}
		if got.Jobs[0]["failed"] != 0.0 || got.Jobs[0]["missed"] != 0.0 {
			f.t.Errorf("%s jobs ls printed %s, want 0 for both \"failed\" and \"missed\"", program, listed)
		}
	}
}

// checkDaysWithoutADueTime has the released version call on the day after a run, which the cron expression leaves out.
func (f *mixedVersionCallers) checkDaysWithoutADueTime() {
	f.weekdays = fmt.Sprintf("%d,%d", f.due.AddDate(0, 0, -1).Weekday(), f.due.Weekday())
	f.expectOneRun("weekdays", "on the last due day", binary)
	f.weekdays = "*"
	f.moveBack("weekdays", 24*time.Hour)
	if f.callJob(f.old, "weekdays") != 0 {
		f.t.Error("the released version ran the job again within its cron period, want it skipped")
	}
}

// checkOldManualRun has the released version make up for a missed night.
func (f *mixedVersionCallers) checkOldManualRun() {
	f.expectOneRun("manual", "the first night", binary)
	f.moveBack("manual", 24*time.Hour)
	f.runProgram(f.old, "once", "run", "manual", "--", "true")
	if f.callJob(binary, "manual") != 0 {
		f.t.Error("the job ran again after a manual run, want it skipped")
	}
	f.moveBack("manual", 24*time.Hour)
	f.expectOneRun("manual", "the night after a manual run", binary, f.old, binary)
}

// checkOldPause has the released version pause and resume a job.
func (f *mixedVersionCallers) checkOldPause() {
	f.expectOneRun("paused", "the first night", binary)
	f.runProgram(f.old, "jobs", "pause", "paused")
	f.runProgram(f.old, "jobs", "resume", "paused")
	if f.callJob(binary, "paused") != 0 {
		f.t.Error("the job ran again in the same period after a pause and a resume, want it skipped")
	}
	f.moveBack("paused", 24*time.Hour)
	f.runProgram(f.old, "jobs", "pause", "paused")
	if f.callJob(binary, "paused") != 0 {
		f.t.Error("the paused job ran, want it skipped")
	}
	f.runProgram(f.old, "jobs", "resume", "paused")
	f.expectOneRun("paused", "the night of the pause", binary, f.old, binary)
}
