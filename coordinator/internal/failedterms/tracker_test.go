package failedterms

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/internal/termreason"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

var termEnds = map[string]locks.Tenure{
	"fail":      {Ended: locks.Released, Note: &locks.Note{Reason: "failed: exit code 1"}},
	"stall":     {Ended: locks.Closed, Note: &locks.Note{Reason: "failed: no progress"}},
	"unhealthy": {Ended: locks.Released, Note: &locks.Note{Unhealthy: true}},
	"succeed":   {Ended: locks.Released},
	"close":     {Ended: locks.Closed},
	"stop":      {Ended: locks.Released, Note: &locks.Note{Reason: "stopped"}},
	"remove":    {Ended: locks.Released, Note: &locks.Note{Reason: termreason.Removed}},
	"crash":     {Ended: locks.Expired},
	"preempt":   {Ended: locks.Transferred},
	"break":     {Ended: locks.Broken, Note: &locks.Note{Reason: "failed: says an operator"}},
}

// replicas is the number of processes that campaign when a script starts.
const replicas = 20

// play applies a script to one election, and returns the time at its end. Each step is one of these:
//   - a duration, or "outage" for 20 s in which the cluster time stands still;
//   - "lead", which starts a term of the next replica, or "restarted", which starts a term of a new session;
//   - a key of termEnds, which ends the current term, or else a new term of the next replica.
func play(tracker *Tracker, name, script string) (nowMillis int64) {
	nowMillis = 1
	cell := Cell{NewestSession: replicas}
	var record elections.Record
	var previous store.Record
	write := func() {
		current := store.Record{Key: name, Value: string(record.Append(nil))}
		tracker.Apply([]store.Event{{Space: store.Elections, Record: current, Prev: previous, Millis: nowMillis}}, cell)
		previous = current
	}
	var session sessions.ID
	for step := range strings.FieldsSeq(script) {
		if d, err := time.ParseDuration(step); err == nil {
			nowMillis += d.Milliseconds()
			cell.Now += sessions.Time(d.Microseconds())
			continue
		}
		if record.Leader == nil {
			record.Term++
			record.Token++
			session = sessions.ID(record.Term%replicas + 1)
			if step == "restarted" {
				cell.NewestSession++
				session = cell.NewestSession
			}
			record.Leader = &elections.Leader{Since: nowMillis, ElectedAt: cell.Now, Aging: sessions.Second}
			record.Ended = false
			write()
		}
		if step == "outage" {
			nowMillis += 20_000
		}
		if end, ok := termEnds[step]; ok {
			end.Token, end.Session = record.Token, session
			record.Leader, record.Last, record.Ended = nil, end, true
			write()
		}
	}
	return nowMillis
}

func TestElectionIsFailingFromFourthFailureUntilSuccessOrLongTerm(t *testing.T) {
	for script, want := range map[string]int{
		"fail fail fail":                               0,
		"fail fail fail fail":                          4,
		"fail stall unhealthy fail fail":               5,
		"fail stop fail crash fail preempt fail break": 5,
		"stop crash preempt break fail fail fail":      0,
		"fail fail succeed fail fail":                  0,
		"fail fail fail fail succeed":                  0,
		"fail fail fail fail close":                    0,
		"fail fail fail fail lead 59s":                 4,
		"fail fail fail fail lead 60s":                 0,
		"fail fail fail fail lead 60s crash":           0,
		"fail fail lead 1h fail fail fail fail":        4,
		"fail fail fail fail 23h":                      4,
		"fail fail fail fail 24h":                      0,

		strings.Repeat("lead 64s unhealthy ", 4) + "lead 100s": 4,
		strings.Repeat("lead 64s unhealthy ", 4) + "lead 128s": 0,
		strings.Repeat("lead 1h unhealthy ", 9):                0,

		strings.Repeat("lead 10s crash ", replicas):                         0, // a deploy
		strings.Repeat("lead 10s crash ", replicas) + "restarted 10s crash": replicas + 1,
		strings.Repeat("restarted 10s crash ", 3):                           0,
		strings.Repeat("restarted 10s crash ", 4):                           4,
		strings.Repeat("restarted 10s crash lead 5s preempt ", 4):           4,
		strings.Repeat("restarted 10s crash ", 4) + "lead 60s":              0,
		strings.Repeat("restarted 60s crash ", 9):                           0,
		strings.Repeat("restarted outage 10s crash ", 9):                    0,
		"fail fail restarted 10s crash restarted 10s crash":                 4,
	} {
		var tracker Tracker
		got := 0
		for _, e := range tracker.Report(play(&tracker, "mailer", script)).Failing {
			got = e.Failures
		}
		if got != want {
			t.Errorf("after %q the tracker reports %d failures, want %d", script, got, want)
		}
	}
}

func TestFullTrackerSaysSoAndRecovers(t *testing.T) {
	var tracker Tracker
	for i := range MaxElections {
		play(&tracker, fmt.Sprint(i), "fail")
	}
	if r := tracker.Report(play(&tracker, "mailer", "fail fail fail fail")); !r.IsFull || len(r.Failing) != 0 {
		t.Errorf("at the limit the report is %+v, want a full tracker without a failing election", r)
	}
	if r := tracker.Report(play(&tracker, "mailer", "24h fail fail fail fail")); r.IsFull || len(r.Failing) != 1 {
		t.Errorf("a day later the report is %+v, want only one failing election", r)
	}
}

func TestRemovalEndsFailuresAndIsReportedForAnHourOrUntilTheNextTerm(t *testing.T) {
	for script, want := range map[string]int{
		"fail fail fail fail remove":     1,
		"fail fail fail fail remove 59m": 1,
		"remove 1h":                      0,
		"remove lead":                    0,
	} {
		var tracker Tracker
		report := tracker.Report(play(&tracker, "e", script))
		if len(report.Removed) != want || len(report.Failing) != 0 {
			t.Errorf("after %q, the report is %+v, want %d removed elections and no failing one", script, report, want)
		}
	}
}
