package jobrecord

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestEachPeriodRunsOnceAfterClockCorrection simulates machines with correct clocks that call for a job while the cell's clock is
// sometimes wrong. From the first call after the cell's clock is corrected, each period gets a run, and a period that already had a
// run gets no second run.
func TestEachPeriodRunsOnceAfterClockCorrection(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		every := rapid.SampledFrom([]time.Duration{time.Minute, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour}).Draw(t, "every")
		s := Schedule{Every: every, At: 150 * time.Minute, Zone: zone(t, rapid.SampledFrom(zones).Draw(t, "zone"))}
		var r Record
		var off, moved time.Duration // the error of the cell's clock, and the sum of its adjustments
		now := drawTime(t).Add(400 * 24 * time.Hour)
		ran := map[time.Time]bool{} // keyed by the true start time of each period
		for range rapid.IntRange(2, 40).Draw(t, "calls") {
			now = now.Add(time.Duration(rapid.Float64Range(0.1, 1.5).Draw(t, "later") * float64(every)))
			if rapid.IntRange(0, 4).Draw(t, "set") == 0 {
				was := off
				if off != 0 {
					off = 0
				} else {
					off = rapid.SampledFrom([]time.Duration{365 * 24 * time.Hour, 3 * time.Hour, -3 * time.Hour,
						90 * time.Second, 26 * time.Hour, -400 * 24 * time.Hour}).Draw(t, "off")
				}
				moved += off - was
				// All nodes restart to set their clocks; a longer downtime would hide the correction.
				if rapid.Bool().Draw(t, "restarted") {
					most := min(2*every, (off-was).Abs()/3)
					away := time.Duration(rapid.Float64Range(0, 1).Draw(t, "away") * float64(most)).Truncate(time.Millisecond)
					now, moved = now.Add(away), moved+away
				}
			}
			p := s.Period(now)
			clock := Clock{now.Add(off), moved}
			told := off != 0 || rapid.Bool().Draw(t, "told")
			if !told { // programs that were written for the released package pass no clock
				clock = Clock{}
			}
			r.Correct(s.Zone, clock)
			run, due := r.Next(s, s.Called(now, clock.Now), false)
			t.Logf("called at %v, the cell is off by %v and was moved by %v, told %t, due %t", now, off, moved, told, due)
			if had := ran[p.Begin]; off == 0 && told && due == had {
				t.Fatalf("a call at %v has due = %t, want %t for the period from %v; the last run is %+v",
					now, due, !had, p.Begin, r.Last())
			}
			if due {
				run.At(now, clock)
				r.Put(s, run)
				ran[p.Begin] = true
			}
		}
	})
}

// TestClockCorrectionMovesRunsToTruePeriods checks that the history shows corrected runs in their true periods, and counts no period
// as missed only because of a wrong clock.
func TestClockCorrectionMovesRunsToTruePeriods(t *testing.T) {
	s := Schedule{Every: 24 * time.Hour, Zone: time.UTC}
	night := time.Date(2031, 6, 1, 0, 0, 1, 0, time.UTC)
	var r Record
	for _, call := range []struct{ at, off time.Duration }{
		{0, 0}, {time.Hour, 365 * 24 * time.Hour}, {24 * time.Hour, 0}, {72 * time.Hour, 0},
	} {
		clock := Clock{night.Add(call.at + call.off), call.off}
		r.Correct(s.Zone, clock)
		run, due := r.Next(s, clock.Now, false)
		if !due {
			t.Fatalf("Next returned due = false for a call %v after the first, want true", call.at)
		}
		run.At(clock.Now, clock)
		r.Put(s, run)
	}
	got := ""
	for _, run := range r.Runs {
		got += fmt.Sprintf("%s, run %d, %d missed before; ", run.Begin.Format(time.DateOnly), run.Attempt, run.Missed)
	}
	if want := "2031-06-01, run 2, 0 missed before; 2031-06-02, run 1, 0 missed before; 2031-06-04, run 1, 1 missed before; "; got != want {
		t.Errorf("after the clock correction, the run history is %q, want %q", got, want)
	}
}

// TestRunRecordedInTheFutureBlocksNoLaterRun checks that a run that was recorded a year ahead does not block the runs of later nights,
// even if no correction is recorded with it.
func TestRunRecordedInTheFutureBlocksNoLaterRun(t *testing.T) {
	const year = 365 * 24 * time.Hour
	s := Schedule{Every: 24 * time.Hour, Zone: time.UTC}
	night := time.Date(2031, 6, 1, 0, 0, 1, 0, time.UTC)
	for name, tt := range map[string]struct {
		called time.Time
		moved  time.Duration // the adjustment of the clock after the run
	}{
		"by a released program, before the cell could correct its clock": {time.Time{}, -year},
		"through a node that had not seen the correction yet":            {night, 0},
	} {
		for later, want := range map[time.Duration]bool{time.Hour: false, 24 * time.Hour: true} {
			var r Record
			r.Put(s, Run{Period: s.Period(night.Add(year)), Attempt: 1, Started: night.Add(year), Called: tt.called})
			r.Correct(s.Zone, Clock{night.Add(later), tt.moved})
			if run, due := r.Next(s, night.Add(later), false); due != want || run.Missed != 0 {
				t.Errorf("after a run was recorded a year ahead (%s), a call %v later has due = %t and %d missed periods, want %t and 0",
					name, later, due, run.Missed, want)
			}
		}
	}
}

// TestRunKeepsItsPeriodAfterClockIsSetBackAndCorrected checks that a run that a released version recorded moves with a clock that is set
// back by mistake, and moves back when the clock is corrected.
func TestRunKeepsItsPeriodAfterClockIsSetBackAndCorrected(t *testing.T) {
	s := Schedule{Every: time.Hour, Zone: time.UTC}
	nine := time.Date(2031, 6, 1, 9, 0, 1, 0, time.UTC)
	var r Record
	r.Put(s, Run{Period: s.Period(nine), Attempt: 1, Started: nine})
	r.Correct(s.Zone, Clock{nine.Add(10*time.Minute - 3*time.Hour), -3 * time.Hour})
	r.Correct(s.Zone, Clock{nine.Add(20 * time.Minute), 0})
	if _, due := r.Next(s, nine.Add(20*time.Minute), false); due || !r.Last().Begin.Equal(s.Period(nine).Begin) {
		t.Errorf("after the clock was corrected, Next returned due = %t and the last run's period begins at %v, want false and %v",
			due, r.Last().Begin, s.Period(nine).Begin)
	}
}
