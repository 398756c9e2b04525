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

// play applies a script to one election, and returns the time at its end. Each step is a duration, a key of termEnds, or "lead".
func play(tracker *Tracker, name, script string) (nowMillis int64) {
	nowMillis = 1
	var record elections.Record
	var previous store.Record
	write := func() {
		current := store.Record{Key: name, Value: string(record.Append(nil))}
		change := store.Event{Space: store.Elections, Record: current, Prev: previous, Millis: nowMillis}
		tracker.Apply([]store.Event{change}, sessions.Time(nowMillis*1000))
		previous = current
	}
	for step := range strings.FieldsSeq(script) {
		if d, err := time.ParseDuration(step); err == nil {
			nowMillis += d.Milliseconds()
			continue
		}
		if record.Leader == nil {
			record.Term++
			record.Token++
			record.Leader, record.Ended = &elections.Leader{Since: nowMillis, Terms: elections.Terms{Aging: sessions.Second}}, false
			write()
		}
		if end, ok := termEnds[step]; ok {
			end.Token, end.Session = record.Token, 1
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
		"fail stop fail crash fail preempt fail break": 4,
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
