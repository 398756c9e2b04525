package jobrecord

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/jobfuzz"
)

// parsed are values of a job's key, and what Parse says about them.
var parsed = map[string]string{
	``:                           "",
	`{}`:                         "",
	`{"every_ms":0,"runs":null}`: "",
	`{"every_ms":1000,"at_ms":0,"runs":[{"called":"2026-01-01T00:00:00Z","moved_ms":5000}],"of_a_later_program":1}`:                "",
	`{"every_ms":86400000,"at_ms":0,"runs":[{"called":"9999-01-01T00:00:00Z","started":"9999-01-01T00:00:00Z","moved_ms":-5000}]}`: "",
	`{"every_ms":1000,"runs":[{"end":"2026-01-01T00:00:00Z"},{"begin":"5000-01-01T00:00:00Z","end":"5000-01-01T00:00:00Z"}]}`:      "",
	`{"every_ms":1000,"runs":[{"begin":"2026-01-01T00:00:00Z","end":"2026-01-01T00:00:00Z"}]}`:                                     "",
	`hello`:          "not a job record",
	`{"owner":"me"}`: "every_ms 0 is not",
	`{"runs":[{}]}`:  "every_ms 0 is not",
	`{"at_ms":0,"runs":[{"called":"2026-01-01T00:00:00Z","moved_ms":5000}]}`: "every_ms 0 is not",
	`{"every_ms":-1,"runs":[{}]}`:                                            "every_ms -1 is not",
	`{"every_ms":288230376151711744,"runs":[{}]}`:                            "not a valid period",
	`{"every_ms":1000,"at_ms":-1,"runs":[{}]}`:                               "not a valid time of day",
}

func TestParseAcceptsOnlyValidRecords(t *testing.T) {
	for value, want := range parsed {
		_, err := Parse([]byte(value))
		if want == "" && err != nil {
			t.Errorf("the valid record %s was rejected: %v", value, err)
		}
		if want != "" && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Parse(%s) returned %v, want an error that contains %q", value, err, want)
		}
	}
}

// FuzzParse checks that no record value makes a call or a listing panic, or take much time or memory, because any client can write the
// key of a job.
func FuzzParse(f *testing.F) {
	for value, problem := range parsed {
		if _, err := Parse([]byte(value)); problem == "" && err != nil {
			f.Fatalf("the valid seed %s was rejected: %v", value, err)
		}
		f.Add([]byte(value))
	}
	for _, value := range jobfuzz.Seeds() {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		jobfuzz.CheckCost(t, func() { useRecord(t, value, Clock{Now: jobfuzz.Now, Moved: jobfuzz.Moved}) })
	})
}

// useRecord does everything with a value that servers and clients do.
func useRecord(t *testing.T, value []byte, clock Clock) {
	now := clock.Now
	r, err := Parse(value)
	if err != nil {
		if n := len(err.Error()); n > 2*maxDecodeErrorBytes {
			t.Errorf("the error message of Parse has %d bytes, want at most %d", n, 2*maxDecodeErrorBytes)
		}
		return
	}
	r.Correct(time.UTC, clock)
	r.Missed(now)
	if s, ok := Summarize(r); ok {
		s.Problem(now, false)
		last := cmp.Or(s.Last(), &Run{})
		if n := len(last.Host + last.User + last.Under + last.Cron + last.Zone + last.Stderr); n > 2<<10 {
			t.Errorf("the summary keeps %d bytes of text, want at most 2 KiB", n)
		}
		if n := len(s.Cron + s.Zone); n > 1<<10 {
			t.Errorf("the summary keeps a schedule of %d bytes, want at most 1 KiB", n)
		}
		if s.declared != nil || last.replaced != nil {
			t.Errorf("the summary has declared = %+v and its last run has replaced = %+v, want nil for both", s.declared, last.replaced)
		}
	}
	if s, ok := ExtraSchedule(&r, Schedule{}); ok {
		ExtraRun(&r, s, now)
	}
	WasScheduled(&r, now)
	declared, hourly := r, cronIn(t, "0 * * * *", "UTC")
	first, second := Declare(&declared, hourly, now), Declare(&declared, hourly, now)
	if first && second && declared.activeDeclaration() != nil {
		t.Error("declaring the same schedule twice changed the record both times, want only the first time")
	}
	for _, s := range []Schedule{{Every: time.Second, Floating: true}, {Every: 24 * time.Hour}} {
		if run, due := r.Next(s, now, true); due && run.Attempt == 1 && !run.End.After(now) {
			t.Errorf("a call at %v starts a first attempt for a period that ends at %v, want an end after the call", now, run.End)
		}
	}
}

func TestResultTimeoutIsGraceTimeWithinPeriod(t *testing.T) {
	for _, tt := range []struct{ period, grace, want time.Duration }{
		{24 * time.Hour, 0, 10 * time.Minute},
		{time.Minute, 0, 30 * time.Second},
		{24 * time.Hour, 12 * time.Hour, 12 * time.Hour},
		{time.Hour, 2 * time.Hour, time.Hour},
	} {
		run := Run{End: time.Time{}.Add(tt.period), GraceMillis: tt.grace.Milliseconds()}
		if got := ResultTimeout(run); got != tt.want {
			t.Errorf("a period of %v with the grace time %v has the timeout %v, want %v", tt.period, tt.grace, got, tt.want)
		}
	}
}
