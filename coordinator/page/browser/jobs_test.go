package browser

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/conch-lock/conch/sdk/once"
)

const failingJob = "billing/europe/invoices-and-credit-notes/nightly-consolidation"

// sampleJobs returns the conch once records of the demo cluster: jobs that succeeded, failed, are running, were lost or
// missed periods.
func sampleJobs(now time.Time) map[string]once.Record {
	all := map[string]once.Record{}
	add := func(name, host string, every time.Duration, exits ...int) {
		r := once.Record{EveryMillis: every.Milliseconds()}
		for i, exit := range exits {
			begin := now.Truncate(every).Add(-time.Duration(len(exits)-1-i) * every)
			ended := begin.Add(every / 100)
			run := once.Run{
				Period:  once.Period{Begin: begin, End: begin.Add(every)},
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
const running, lost, runningToken = -1, -2, 4711

// serveJobs registers handlers for the requests of the jobs view.
func serveJobs(mux *http.ServeMux) {
	answer := func(w http.ResponseWriter, v any) { _ = json.NewEncoder(w).Encode(v) } // fails only if the browser has left
	mux.HandleFunc("POST /conch.v1.Conch/Range", func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Key, RangeEnd []byte }
		err := json.NewDecoder(r.Body).Decode(&q)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var kvs []map[string][]byte
		all := sampleJobs(time.Now())
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if len(q.RangeEnd) == 0 && string(q.Key) != once.Key(name) {
				continue
			}
			value, err := json.Marshal(all[name])
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			kvs = append(kvs, map[string][]byte{"key": []byte(once.Key(name)), "value": value})
		}
		answer(w, map[string]any{"kvs": kvs})
	})
	mux.HandleFunc("POST /conch.v1.Conch/CheckToken", func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Token uint64 }
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		answer(w, map[string]any{"current": q.Token == runningToken})
	})
}
