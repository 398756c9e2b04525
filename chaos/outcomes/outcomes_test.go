package outcomes

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/postgres"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	// faultTime covers two due times of a crontab, and six late failures.
	faultTime        = 150 * time.Second
	databaseDownTime = 20 * time.Second
	// healthyTimeout covers a backoff of one minute, and the term of one minute that ends an election's signal.
	healthyTimeout = 150 * time.Second
	// startInterval spreads the starts of the rows, which need more CPU than the rest of the test.
	startInterval = 400 * time.Millisecond
)

func TestMain(m *testing.M) {
	testenv.Reset()
	os.Exit(m.Run())
}

func TestWorkGetsDoneOrSomebodyIsTold(t *testing.T) {
	tier.Require(t, tier.Rules, "it waits for about five minutes")
	testenv.RequireSpareCPU(t, "a node that stalls does not count crashes")
	bed := startTestbed(t)
	var rows sync.WaitGroup // The rows mostly wait, so they do not use t.Parallel, which would run only a few at a time.
	for i, r := range table {
		rows.Go(func() {
			t.Run(r.String(), func(t *testing.T) {
				time.Sleep(time.Duration(i) * startInterval)
				found := startTrial(t, bed, r).run()
				if err := compareWithKnown(found, knownFailures[r]); err != nil {
					t.Errorf("%v\n%s", err, timeline(bed.recorders[r].history()))
				} else if len(found) > 0 {
					t.Logf("known failure: %v: %s", found, knownFailures[r].cause)
				}
			})
		})
	}
	rows.Wait()
}

// A trial is a running row.
type trial struct {
	row
	t        *testing.T
	recorder *recorder
	resource *resource
	database *postgres.Server // nil without --fence
	machines []*machine
}

func startTrial(t *testing.T, bed *testbed, r row) *trial {
	tr := &trial{row: r, t: t, recorder: bed.recorders[r]}
	tr.resource = startResource(t, r, tr.recorder)
	var env []string
	if r.needsDatabase() {
		tr.database = bed.startDatabase(t, r)
		env = []string{"CONCH_FENCE_URL=" + tr.database.DSN("conch", "postgres"), "WORK_DATABASE=" + tr.database.DSN("conch", "postgres")}
	}
	for i := range machineCount {
		tr.machines = append(tr.machines, startMachine(t, bed, tr.resource, i, env))
	}
	return tr
}

func (tr *trial) run() []violation {
	if found := tr.awaitHealthy(time.Now()); found != nil {
		tr.t.Fatalf("before the fault: %v\n%s", found, timeline(tr.recorder.history()))
	}
	var found []violation
	if lines := tr.recorder.history().of(logged); tr.client != cli && len(lines) > 0 {
		found = violated(noisyClient, "a healthy program logged %q", lines[0].text)
	}
	var o outcome
	if tr.fault == databaseDown {
		o = tr.interruptDatabase()
	} else {
		o = tr.breakMachines()
	}
	o.row, o.events = tr.row, tr.recorder.history()
	tr.t.Logf("the fault lasted from %s to %s", o.start.Format(time.TimeOnly), o.end.Format(time.TimeOnly))
	found = append(found, o.check()...)
	if remaining := tr.awaitHealthy(o.end); remaining != nil {
		found = append(found, violated(noRecovery, "%v", remaining)...)
	}
	return found
}

// awaitHealthy waits until checkHealthy passes, and returns its violations after healthyTimeout.
func (tr *trial) awaitHealthy(since time.Time) []violation {
	for {
		found := checkHealthy(tr.row, tr.recorder.history(), since, time.Now())
		if found == nil || time.Since(since) > healthyTimeout {
			return found
		}
		time.Sleep(time.Second)
	}
}

func (tr *trial) breakMachines() (o outcome) {
	faulty := tr.chooseFaultyMachines()
	for _, i := range faulty {
		end := tr.machines[i].startFault()
		defer end()
	}
	o.start = time.Now()
	tr.resource.startFault(faulty)
	time.Sleep(faultTime)
	o.end = time.Now()
	o.faulty = tr.resource.endFault()
	return o
}

// chooseFaultyMachines returns no machine if the resource must choose, because nobody knows which machine will run a job next.
func (tr *trial) chooseFaultyMachines() []int {
	switch {
	case tr.scope == onAll:
		return []int{0, 1}
	case tr.preempts:
		return []int{0}
	case tr.isJob() && tr.fault.breaksWork():
		return nil
	}
	progress := tr.recorder.history().of(progressed)
	return []int{progress[len(progress)-1].machine}
}

func (tr *trial) interruptDatabase() (o outcome) {
	if tr.isJob() { // A due time falls into the middle of the outage.
		due := time.Now().Add(databaseDownTime / 2).Truncate(tr.period).Add(tr.period)
		time.Sleep(time.Until(due) - databaseDownTime/2)
	}
	o.start = time.Now()
	must(tr.t, tr.database.Restart(databaseDownTime))
	o.end = time.Now()
	time.Sleep(maxResumeTime)
	return o
}

// timeline formats a history for a failed row. It shows only the first event of an unbroken series of equal events.
func timeline(events history) string {
	var out strings.Builder
	lastSeen := map[event]time.Time{}
	for _, e := range events {
		at := e.at
		e.at = time.Time{}
		isRepeated := at.Sub(lastSeen[e]) <= maxUnitGap
		lastSeen[e] = at
		switch clock := at.Format(time.TimeOnly); {
		case isRepeated:
		case e.kind == sampled:
			fmt.Fprintf(&out, "%s warning %q, alerting metric: %t\n", clock, e.text, e.alerting)
		case e.kind == logged:
			fmt.Fprintf(&out, "%s machine %d logged: %s\n", clock, e.machine, e.text)
		default:
			fmt.Fprintf(&out, "%s machine %d %s in shard %d\n", clock, e.machine, e.kind, e.shard)
		}
	}
	return out.String()
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
