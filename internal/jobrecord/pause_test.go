package jobrecord

import (
	"encoding/json"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// callOldVersion does what a caller of version 1.0 does to a stored record: it takes a pause entry for a run, and drops the fields
// that it does not know. It returns the new record, or nil if it skips the job.
func callOldVersion(t *rapid.T, value []byte, s Schedule, now time.Time) []byte {
	var r Record
	if err := json.Unmarshal(value, &r); err != nil {
		t.Fatal(err)
	}
	run, due := r.Next(s, now, false)
	if !due {
		return nil
	}
	run.Started = now
	r.Put(s, run)
	value, _ = json.Marshal(r)
	return value
}

func TestResumedPauseOfVersion180KeepsItsEnd(t *testing.T) {
	r, err := Parse([]byte(`{"every_ms":3600000,"at_ms":0,"runs":[{"begin":"2026-01-01T00:00:00Z","end":"2026-01-01T01:00:00Z"},
		{"begin":"2026-01-01T01:00:00Z","end":"2026-01-01T01:00:00Z","started":"2026-01-01T00:30:00Z","ended":"2026-01-01T05:30:00Z"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	want := time.Date(2026, time.January, 1, 5, 30, 0, 0, time.UTC)
	for _, r := range []Record{r, reparse(t, r)} {
		if !r.Pause.Until.Equal(want) {
			t.Errorf("the pause ends at %v, want %v", r.Pause.Until, want)
		}
	}
}

// TestPausedJobIsSkippedAndMissesNoPeriod mixes pauses with calls, some of which leave the record as version 1.0 did. No call runs during
// a pause, no period runs twice, and a period counts as missed only if it had neither a run nor a pause.
func TestPausedJobIsSkippedAndMissesNoPeriod(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Schedule{Every: rapid.SampledFrom([]time.Duration{time.Minute, 24 * time.Hour}).Draw(t, "every"), At: 150 * time.Minute}
		now := time.Date(2026, 3, 14, 2, 30, 1, 0, time.UTC)
		value := callOldVersion(t, []byte("{}"), s, now)
		first, pausedUntil := s.periodIndex(now), now
		ran, paused := map[int64]bool{first: true}, map[int64]bool{}
		onlyCurrentVersion := rapid.Bool().Draw(t, "onlyCurrentVersion")
		for range 40 {
			for range rapid.IntRange(1, 7).Draw(t, "thirds") {
				now = now.Add(s.Every / 3)
				if s.Period(now).Begin.Before(pausedUntil) {
					paused[s.periodIndex(now)] = true
				}
			}
			r, err := Parse(value)
			if err != nil {
				t.Fatal(err)
			}
			period, isPaused, runs := s.periodIndex(now), now.Before(pausedUntil), false
			if r.Paused(now) != isPaused {
				t.Fatalf("Paused(%v) = %v, want %v; the record is %s", now, !isPaused, isPaused, value)
			}
			switch action := rapid.SampledFrom([]string{"pause", "resume", "call", "old call"}).Draw(t, "action"); {
			case action == "pause":
				d := time.Duration(rapid.IntRange(0, 5).Draw(t, "halves")) * s.Every / 2
				StartPause(&r, now, d, "ann", "")
				pausedUntil, paused[period] = r.Pause.Until, true
			case action == "resume" && isPaused:
				EndPause(&r, now, false)
				pausedUntil = now
			case action == "call" && !isPaused:
				var run Run
				run, runs = r.Next(s, now, false)
				if runs == ran[period] {
					t.Fatalf("Next at %v returned due = %t, want %t; the record is %s", now, runs, !runs, value)
				} else if runs {
					run.Started = now
					r.Put(s, run)
				}
			case action == "old call" && !onlyCurrentVersion:
				if written := callOldVersion(t, value, s, now); written != nil {
					runs = true
					r, _ = Parse(written)
				}
			}
			if runs && isPaused {
				t.Fatalf("the job ran at %v during a pause, want the call skipped; the record is %s", now, value)
			}
			if runs && ran[period] {
				t.Fatalf("the job ran at %v for the second time in its period, want one run; the record is %s", now, value)
			}
			ran[period] = ran[period] || runs
			value, _ = r.Encode()

			want := 0
			for p := first; p < period; p++ {
				if !ran[p] && !paused[p] {
					want++
				}
			}
			summary, _ := Summarize(r)
			_, sinceLastRun := r.Missed(now)
			isExact := onlyCurrentVersion && s.Every <= maxFixedLengthPeriod // Other counts may be too low.
			got := summary.MissedPeriods + sinceLastRun
			if got > want {
				t.Fatalf("at %v, %d periods count as missed, want at most %d; the record is %s", now, got, want, value)
			}
			if isExact && got != want {
				t.Fatalf("at %v, %d periods count as missed, want %d; the record is %s", now, got, want, value)
			}
		}
	})
}

func TestSummaryReportsFailedRunLostLockAndMissedPeriods(t *testing.T) {
	start := time.Date(2026, 3, 14, 0, 0, 0, 0, time.UTC)
	hourly := Schedule{Every: time.Hour}
	for _, tt := range []struct {
		name     string
		schedule Schedule
		exits    []int // of consecutive runs, each after two periods without a run; -1 if the run has no end
		running  bool
		after    time.Duration // since the start of the last run
		want     string
	}{
		{"an earlier failure", hourly, []int{3, 0}, false, 119 * time.Minute, ""},
		{"failed", hourly, []int{0, 3}, false, 0, "failed with exit code 3"},
		{"running", hourly, []int{-1}, true, 0, ""},
		{"lost", hourly, []int{-1}, false, 0, "lost its lock before it finished"},
		{"missed", hourly, []int{0}, false, 2 * time.Hour, "has missed 1 period"},
		{"failed and missed", hourly, []int{1}, false, 3 * time.Hour, "failed with exit code 1, and has missed 2 periods since"},
		{"a regular gap of a floating schedule", Schedule{Every: time.Hour, Floating: true}, []int{0, 0}, false, 3 * time.Hour, ""},
		{"a longer gap", Schedule{Every: time.Hour, Floating: true}, []int{0, 0}, false, 4 * time.Hour, "has missed 3 periods"},
	} {
		var r Record
		for i, exit := range tt.exits {
			at := start.Add(time.Duration(3*i) * time.Hour)
			run, _ := r.Next(tt.schedule, at, false)
			run.Started = at
			r.Put(tt.schedule, run)
			if exit >= 0 {
				EndRun(&r, run, time.Second, &exit)
			}
		}
		s, _ := Summarize(r)
		if got := s.Problem(r.Last().Started.Add(tt.after), tt.running); got != tt.want {
			t.Errorf("%s: Problem = %q, want %q", tt.name, got, tt.want)
		}
	}
}

// TestPauseDoesNotClearMissedPeriods checks that a pause only suspends the warning about periods that were missed before it.
func TestPauseDoesNotClearMissedPeriods(t *testing.T) {
	start, s := time.Date(2026, 3, 14, 0, 0, 0, 0, time.UTC), Schedule{Every: time.Hour}
	var r Record
	exit := 0
	r.Put(s, Run{Period: s.Period(start), Started: start, Ended: &start, Exit: &exit})
	StartPause(&r, start.Add(210*time.Minute), 2*time.Hour, "ann", "")
	summary, _ := Summarize(r)
	for hours, want := range map[time.Duration]string{5: "", 6: "has missed 2 periods", 7: "has missed 3 periods"} {
		if got := summary.Problem(start.Add(hours*time.Hour), false); got != want {
			t.Errorf("after %d hours, Problem = %q, want %q", hours, got, want)
		}
	}
}
