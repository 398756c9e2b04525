package browser

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

const failingJob = "billing/europe/invoices-and-credit-notes/nightly-consolidation"

// sampleJobs returns the conch once records of the demo cluster: jobs that succeeded, failed, are running, were lost or
// missed periods.
func sampleJobs(now time.Time, runningToken uint64) map[string]once.Record {
	all := map[string]once.Record{}
	add := func(name, host string, every time.Duration, exits ...int) {
		r := once.Record{EveryMillis: every.Milliseconds()}
		for i, exit := range exits {
			begin := now.Truncate(every).Add(-time.Duration(len(exits)-1-i) * every)
			ended := begin.Add(every / 100)
			run := once.Run{
				Begin: begin, End: begin.Add(every),
				Attempt: 1,
				Token:   uint64(i + 1),
				Host:    host,
				User:    "batch",
				Started: begin.Add(time.Second),
			}
			switch exit {
			case running:
				run.Token = runningToken
			case lost:
			default:
				run.Ended, run.Exit = &ended, &exit
			}
			r.Runs = append(r.Runs, run)
		}
		all[name] = r
	}
	add("backup/main-db", "db-main-2", 24*time.Hour, 0, 0, 0)
	add(failingJob, "worker-with-a-long-name-01.eu-central-1.internal", 24*time.Hour, 0, 3, 137)
	failed := &all[failingJob].Runs[2]
	failed.Cron, failed.Zone, failed.GraceMillis, failed.Attempt, failed.MaxAttempts = "0 0 * * *", "UTC", 600_000, 3, 3
	failed.Stderr = "consolidate: reading /srv/billing/europe/invoices-and-credit-notes/all-subsidiaries-and-branches.csv\n\tKilled\n"
	add("catalogue/import", "batch-03", 15*time.Minute, 0, 1, 0, running)
	add("etl/clickstream", "etl-04", time.Hour, 0, lost)
	add("reports/weekly", "batch-01", 7*24*time.Hour, 0)
	all["reports/weekly"].Runs[0].Missed = 2
	return all
}

// running and lost are placeholders for the exit code of an unfinished run. The token of a running job is still valid, and
// the token of a lost job is not.
const running, lost = -1, -2

// storeJobs writes the records of the sample jobs.
func (s *demoCluster) storeJobs(now time.Time) {
	s.t.Helper()
	var txn store.Txn
	for name, record := range sampleJobs(now, uint64(s.m.Locks().Get("catalogue/import").Holder().Token)) {
		value, err := record.Encode()
		if err != nil {
			s.t.Fatal(err)
		}
		txn.Success = append(txn.Success, store.Op{Put: &store.PutOp{Key: once.Key(name), Value: value}})
	}
	s.applyEntry(now, 0, &machine.Txn{Txn: txn})
}

// storeDeclaredAndRepeatedJobs writes the job invoices, which has never run, and the job repeated, whose run has replaced a failure.
func storeDeclaredAndRepeatedJobs(t *testing.T, client *sdk.Client) {
	monthly, err := once.ParseCron("0 6 1 * *", nil)
	if err != nil {
		t.Fatal(err)
	}
	var declared once.Record
	jobrecord.Declare(&declared, monthly, time.Now().AddDate(0, -4, 0))
	repeated := sampleJobs(time.Now(), 0)[failingJob]
	run := *repeated.Last()
	run.Attempt, run.Host, run.Exit, run.Stderr = run.Attempt+1, "worker-02", new(0), ""
	repeated.Put(once.Schedule{Every: 24 * time.Hour}, run)
	for name, record := range map[string]once.Record{"invoices": declared, "repeated": repeated} {
		value, err := record.Encode()
		if err == nil {
			_, err = client.Txn(t.Context(), sdk.Txn{Then: []sdk.Op{sdk.PutOp(once.Key(name), value)}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestJobListSortsFiltersAndSearchesAcrossPages checks that problems come first although their names are last, and that an invalid
// record has a row. It also checks the views of a job that has never run, and of a run that has replaced a failure.
func TestJobListSortsFiltersAndSearchesAcrossPages(t *testing.T) {
	w := newUIHarness(t)
	record := sampleJobs(time.Now(), 0)["backup/main-db"]
	value, err := record.Encode()
	if err != nil {
		t.Fatal(err)
	}
	ops := []sdk.Op{sdk.PutOp(once.Key("odd"), []byte("42"))}
	for i := range 600 {
		ops = append(ops, sdk.PutOp(once.Key(fmt.Sprintf("job/%03d", i)), value))
	}
	for chunk := range slices.Chunk(ops, 100) {
		if _, err := w.client.Txn(t.Context(), sdk.Txn{Then: chunk}); err != nil {
			t.Fatal(err)
		}
	}
	tab := w.openTab(0, "#/jobs", desktop)
	w.runSteps(
		waitForText(tab, "1 to 100 of 601"), waitForRows(tab, "odd,job/000,.*,job/098"), waitForText(tab, "has an invalid record"),
		followLink(tab, "Last"), waitForRows(tab, "job/599"),
		visitView(tab, "#/jobs?q=job/599"), waitForRows(tab, "job/599"),
		visitView(tab, "#/job/odd"), waitForText(tab, "The job cannot run until its key once/odd is deleted."),
	)
	storeDeclaredAndRepeatedJobs(t, w.client)
	if err := w.runConch("once", "zip", "--every", "24h", "--", "false"); err == nil {
		t.Fatal("conch once succeeded, want the failure of its command")
	}
	w.runSteps(
		func() error { return w.runConch("jobs", "pause", "job/300") },
		visitView(tab, "#/jobs"), waitForText(tab, "Paused 1"),
		click(tab, "footer span", "Conch"), // Going back has focused a row, and the rows then keep their order.
		waitForRows(tab, "odd,zip,invoices,job/300,job/000,.*"),
		followLink(tab, "Needs attention 3"), waitForRows(tab, "odd,zip,invoices"),
		followLink(tab, "Paused 1"), waitForRows(tab, "job/300"),
		followLink(tab, "OK 600"), waitForText(tab, "1 to 100 of 600"), followLink(tab, "Next"), waitForText(tab, "101 to 200 of 600"),
		followLink(tab, "Never run 1"), waitForRows(tab, "invoices"), waitForText(tab, "0 6 1 * *"),
		waitUntil(tab, "Number(document.querySelector('[data-label=missed]').innerText) >= 2"),
	)
	tab = w.openTab(1, "#/locks", phone)
	w.runSteps(
		waitForText(tab, "Jobs 3"), visitView(tab, "#/job/zip"),
		waitForText(tab, "Last failure Result exit code 1"), waitForText(tab, "--keep-output"), waitForText(tab, " zip -- CMD"),
		visitView(tab, "#/job/invoices"), waitForText(tab, "This job is late for its run of"), waitForText(tab, "Scheduled since"),
		waitUntil(tab, "!document.querySelector('p.warning').innerText.includes('UTC')"), // The footer names the zone of all times.
		waitForText(tab, "This job has never run."), waitUntil(tab, "!document.body.innerText.includes('conch once run')"),
		visitView(tab, "#/job/repeated"), waitForText(tab, "exit code 137 worker-with-a-long-name-01"), waitForText(tab, "Killed"),
		waitUntil(tab, "document.querySelectorAll('.plot rect').length === 4"),
	)
}

func TestFailedJobOffersNoManualRunWhileRunIsInProgress(t *testing.T) {
	w := newUIHarness(t)
	session, err := w.client.NewSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lock, err := session.Lock(t.Context(), "import")
	if err != nil {
		t.Fatal(err)
	}
	record := sampleJobs(time.Now(), uint64(lock.Token()))["catalogue/import"]
	record.Runs[2].Exit = new(1)
	value, err := record.Encode()
	if err == nil {
		_, err = w.client.Txn(t.Context(), sdk.Txn{Then: []sdk.Op{sdk.PutOp(once.Key("import"), value)}})
	}
	if err != nil {
		t.Fatal(err)
	}
	tab := w.openTab(0, "#/job/import", desktop)
	w.runSteps(
		waitForText(tab, "A run is in progress on batch-03"), waitUntil(tab, "!document.body.innerText.includes('conch once run')"),
		func() error { return session.Close(t.Context()) }, waitForText(tab, " import -- CMD"),
	)
}
