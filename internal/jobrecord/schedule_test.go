package jobrecord

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"pgregory.net/rapid"
)

func zone(t interface{ Fatal(...any) }, name string) *time.Location {
	z, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// Lord Howe moves its clock by half an hour, and Apia has left out a day.
var zones = []string{"UTC", "Europe/Berlin", "Europe/London", "America/New_York", "Asia/Kolkata", "Australia/Lord_Howe", "Pacific/Apia"}

func drawSchedule(t *rapid.T, zones []string) Schedule {
	every := rapid.SampledFrom([]time.Duration{
		time.Second, 7 * time.Second, time.Minute, 15 * time.Minute, time.Hour, 90 * time.Minute, 6 * time.Hour, 12 * time.Hour,
		24 * time.Hour, 36 * time.Hour, 7 * 24 * time.Hour, MaxEvery,
	}).Draw(t, "every")
	at := time.Duration(rapid.IntRange(0, 24*60-1).Draw(t, "at")) * time.Minute
	return Schedule{Every: every, At: at, Zone: zone(t, rapid.SampledFrom(zones).Draw(t, "zone"))}
}

func drawTime(t *rapid.T) time.Time {
	return time.UnixMilli(rapid.Int64Range(0, 100*366*24*3600*1000).Draw(t, "ms"))
}

// TestPeriodsHaveNoGapsOrOverlaps checks that periods follow each other without gaps, and that every time lies within the period that
// is computed for it.
func TestPeriodsHaveNoGapsOrOverlaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, at := drawSchedule(t, zones), drawTime(t)
		p := s.Period(at)
		if at.Before(p.Begin) || !at.Before(p.End) {
			t.Fatalf("Period(%v) is from %v to %v, want a period that contains that time", at, p.Begin, p.End)
		}
		next := s.Period(p.End)
		if !next.Begin.Equal(p.End) {
			t.Fatalf("a period ends at %v and the next begins at %v, want equal times", p.End, next.Begin)
		}
		if last := s.Period(next.Begin.Add(-1)); last != p {
			t.Fatalf("the period right before %v is %v, want %v", next.Begin, last, p)
		}
		if length := p.End.Sub(p.Begin); s.Every <= time.Hour && length != s.Every {
			t.Fatalf("the period lasts %v, want %v", length, s.Every)
		}
		if n := s.Between(p.End, next.End); next.End.Sub(next.Begin) > 0 && n < 1 {
			t.Fatalf("Between(%v, %v) = %d periods, want at least 1", p.End, next.End, n)
		}
	})
}

func TestPeriodBoundariesAreCorrectAcrossDaylightSavingChanges(t *testing.T) {
	berlin := zone(t, "Europe/Berlin")
	for _, tt := range []struct {
		every, at time.Duration
		in, begin string
		length    time.Duration
	}{
		// The clocks skip 02:30.
		{24 * time.Hour, 150 * time.Minute, "2026-03-28T12:00:00+01:00", "2026-03-28T02:30:00+01:00", 24*time.Hour - 30*time.Minute},
		{24 * time.Hour, 150 * time.Minute, "2026-03-29T03:00:00+02:00", "2026-03-29T03:00:00+02:00", 23*time.Hour + 30*time.Minute},
		{24 * time.Hour, 150 * time.Minute, "2026-10-25T02:40:00+02:00", "2026-10-25T02:30:00+02:00", 25 * time.Hour},
		// The repeated hour, before 02:30.
		{24 * time.Hour, 150 * time.Minute, "2026-10-25T02:10:00+01:00", "2026-10-25T02:30:00+02:00", 25 * time.Hour},
		// The repeated hour, after 02:30.
		{24 * time.Hour, 150 * time.Minute, "2026-10-25T02:40:00+01:00", "2026-10-25T02:30:00+02:00", 25 * time.Hour},
		{6 * time.Hour, 0, "2026-03-29T05:00:00+02:00", "2026-03-29T00:00:00+01:00", 5 * time.Hour},
		{time.Hour, 0, "2026-10-25T02:10:00+01:00", "2026-10-25T02:00:00+01:00", time.Hour},
		{7 * 24 * time.Hour, 150 * time.Minute, "2026-12-24T00:00:00+01:00", "2026-12-21T02:30:00+01:00", 7 * 24 * time.Hour}, // a Monday
	} {
		in, _ := time.Parse(time.RFC3339, tt.in)
		p := Schedule{Every: tt.every, At: tt.at, Zone: berlin}.Period(in)
		if got := p.Begin.In(berlin).Format(time.RFC3339); got != tt.begin || p.End.Sub(p.Begin) != tt.length {
			t.Errorf("with an interval of %v, the period that contains %s lasts %v from %s, want %v from %s",
				tt.every, tt.in, p.End.Sub(p.Begin), got, tt.length, tt.begin)
		}
	}
}

// TestTimeZoneChangesCauseOnlyIsolatedOverlapsOfRunPeriods checks that no started period begins before the previous period has
// ended, whatever time zones and clocks the callers have. The exception is one period after a time zone change, and no second
// exception may follow soon. A run is retried only during its period.
func TestTimeZoneChangesCauseOnlyIsolatedOverlapsOfRunPeriods(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var r Record
		s := drawSchedule(t, zones)
		now := drawTime(t)
		after := zoneChangeWindowRuns // the number of runs since the last early run
		for range rapid.IntRange(1, 30).Draw(t, "calls") {
			now = now.Add(time.Duration(rapid.Float64Range(0, 2).Draw(t, "later") * float64(s.Every)))
			s.Zone = zone(t, rapid.SampledFrom(zones).Draw(t, "zone"))
			skew := time.Duration(rapid.IntRange(-60, 60).Draw(t, "skew")) * time.Second
			at := s.Called(now.Add(skew), now)
			retry := rapid.Bool().Draw(t, "retry")
			var last Run
			if l := r.Last(); l != nil {
				last = *l
			}
			run, ok := r.Next(s, at, retry)
			if !ok {
				continue
			}
			again := run.Attempt > 1
			switch {
			case again && (!retry || last.Succeeded() || !at.Before(run.End) || run.Period != last.Period):
				t.Fatalf("the run %+v at %v with retry = %t is a retry of %+v, want a retry only if retry is true, "+
					"the previous run failed, and its period has not ended", run, at, retry, last)
			case !again && run.Begin.Before(last.End) && (run.Begin.Sub(last.Begin) <= s.Every/2 || after < zoneChangeWindowRuns):
				t.Fatalf("the period of the run %+v overlaps that of the previous run %+v, %d runs after the last overlap; "+
					"want an overlap only if the periods begin more than %v apart and at least %d runs have passed",
					run, last, after, s.Every/2, zoneChangeWindowRuns)
			case !again && (at.Before(run.Begin) || !at.Before(run.End)):
				t.Fatalf("the new run's period is from %v to %v, want it to contain the time of the call, %v", run.Begin, run.End, at)
			}
			after++
			if !again && run.Begin.Sub(last.Begin) < s.Every-min(maxFixedLengthPeriod, s.Every/8) {
				after = 1
			}
			exit := rapid.IntRange(0, 1).Draw(t, "exit")
			run.Exit = &exit
			r.Put(s, run)
		}
	})
}

// TestDailyPeriodsLast24HoursAtEndOfLeapYear covers a quirk of package time, which gives the last day of some leap years a zone that
// ends before that day.
func TestDailyPeriodsLast24HoursAtEndOfLeapYear(t *testing.T) {
	berlin := zone(t, "Europe/Berlin")
	s := Schedule{Every: 24 * time.Hour, At: hours(2.5), Zone: berlin}
	for day := range 8 {
		begin := time.Date(2040, time.December, 28+day, 2, 30, 0, 0, berlin)
		if p := s.Period(begin.Add(time.Hour)); !p.Begin.Equal(begin) || p.End.Sub(p.Begin) != 24*time.Hour {
			t.Errorf("the period is from %v to %v, want a day from %v", p.Begin, p.End, begin)
		}
	}
}

func TestJobIsDueAtOnceAfterChangeFromDailyToHourly(t *testing.T) {
	day := Schedule{Every: 24 * time.Hour} // a schedule without a zone uses UTC
	hour := Schedule{Every: time.Hour, Zone: time.UTC}
	noon := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	var r Record
	run, _ := r.Next(day, noon, false)
	r.Put(day, run)
	if _, ok := r.Next(day, noon.Add(11*time.Hour), false); ok {
		t.Error("Next returned due = true for a second call of the daily job on the same day, want false")
	}
	run, ok := r.Next(hour, noon, false)
	if !ok || !run.Begin.Equal(noon) {
		t.Errorf("after a change from daily to hourly, due = %t for the period from %v, want true from %v", ok, run.Begin, noon)
	}
	if run.Missed != 0 {
		t.Errorf("after a change from daily to hourly, %d periods are missed, want 0", run.Missed)
	}
	run, ok = r.Next(day, noon.Add(72*time.Hour), false)
	if !ok || run.Missed != 2 {
		t.Errorf("three days later, due = %t with %d missed periods, want true with 2", ok, run.Missed)
	}
	if since, n := r.Missed(noon.Add(72 * time.Hour)); n != 2 || !since.Begin.Equal(noon.Add(12*time.Hour)) {
		t.Errorf("%d periods are missed since %v, want 2 since %v", n, since.Begin, noon.Add(12*time.Hour))
	}
}

func hours(h float64) time.Duration { return time.Duration(h * float64(time.Hour)) }

// TestNightlyJobRunsOncePerNightAfterItsTimeIsChanged checks that a nightly job that is moved to an earlier or later time runs
// every night, and that machines which still have the old crontab start no second run.
func TestNightlyJobRunsOncePerNightAfterItsTimeIsChanged(t *testing.T) {
	midnight := time.Date(2026, 3, 14, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		from, to float64   // hours after midnight
		runs     []float64 // hours after the first midnight
	}{
		{2.5, 1, []float64{2.5, 25, 49, 73}},
		{1, 2.5, []float64{1, 25, 50.5, 74.5}},
		{2.5, 16, []float64{2.5, 16, 40, 64, 88}},
		{0, 23, []float64{0, 23, 47, 71, 95}},
	} {
		before := Schedule{Every: 24 * time.Hour, At: hours(tt.from), Zone: time.UTC}
		after := Schedule{Every: 24 * time.Hour, At: hours(tt.to), Zone: time.UTC}
		var r Record
		var ran []float64
		for minute := range 4 * 24 * 60 {
			now := midnight.Add(time.Duration(minute) * time.Minute)
			since := now.Sub(midnight)
			for _, s := range []Schedule{before, after} {
				old := s == before
				if since%(24*time.Hour) != s.At || (old && since > 48*time.Hour) || (!old && since < 12*time.Hour) {
					continue // both crontabs are in use on the second day
				}
				if run, due := r.Next(s, now, false); due {
					if run.Missed > 0 {
						t.Errorf("after a move from hour %v to hour %v, the run at %v has %d missed periods, want 0",
							tt.from, tt.to, since, run.Missed)
					}
					r.Put(s, run)
					value, err := r.Encode()
					if err != nil {
						t.Fatal(err)
					}
					r, err = Parse(value)
					if err != nil {
						t.Fatal(err)
					}
					ran = append(ran, since.Hours())
				}
			}
		}
		if !slices.Equal(ran, tt.runs) {
			t.Errorf("after a move from hour %v to hour %v, the job ran at the hours %v, want %v", tt.from, tt.to, ran, tt.runs)
		}
	}
}

// TestJobRunsOncePerNightAfterZoneChange checks that each night has exactly one run after the machines have moved to another time
// zone. Machines that always have different zones run the job once a day.
func TestJobRunsOncePerNightAfterZoneChange(t *testing.T) {
	zones := []string{"Europe/Berlin", "America/Los_Angeles", "Asia/Tokyo", "Pacific/Auckland", "UTC", "Pacific/Kiritimati"}
	const days = 40
	ran := func(calls func(day int) []string) (gaps []time.Duration) {
		var r Record
		var last time.Time
		for hour := range days * 24 {
			at := time.Date(2026, 1, 5, hour, 0, 0, 0, time.UTC)
			for _, name := range calls(hour / 24) {
				s := Schedule{Every: 24 * time.Hour, At: hours(2.5), Zone: zone(t, name)}
				called := at.Add(30 * time.Minute)
				if local := called.In(s.Zone); local.Hour() != 2 || local.Minute() != 30 {
					continue
				}
				if run, due := r.Next(s, called, false); due {
					r.Put(s, run)
					gaps = append(gaps, called.Sub(last))
					last = called
				}
			}
		}
		return gaps[1:]
	}
	for _, from := range zones {
		for _, to := range zones {
			moved := ran(func(day int) []string {
				if day < 20 {
					return []string{from}
				}
				return []string{to}
			})
			for _, gap := range moved {
				if gap <= 11*time.Hour || gap >= 48*time.Hour {
					t.Errorf("after a move from %s to %s, two runs are %v apart, want between 11h and 48h", from, to, gap)
				}
			}
		}
	}
	if runs := len(ran(func(int) []string { return zones })); runs > days+days/zoneChangeWindowRuns+1 {
		t.Errorf("machines in many time zones ran the job %d times in %d days, want at most %d",
			runs, days, days+days/zoneChangeWindowRuns+1)
	}
	if runs := len(ran(func(int) []string { return zones[2:3] })) + 1; runs != days {
		t.Errorf("machines in one time zone ran the job %d times, want %d", runs, days)
	}
}

// TestManualRunDoesNotReplaceNextScheduledRun checks that a manual run is an additional run in the current period, and that the next
// period still gets its own run. A manual run that fails after a successful run is not retried.
func TestManualRunDoesNotReplaceNextScheduledRun(t *testing.T) {
	day := Schedule{Every: 24 * time.Hour, At: hours(2.5), Zone: time.UTC}
	var r Record
	night := time.Date(2026, 3, 14, 2, 30, 0, 0, time.UTC)
	first, _ := r.Next(day, night, false)
	first.Exit = new(int)
	r.Put(day, first)
	again := ExtraRun(&r, LastSchedule(&r, time.UTC), night.Add(8*time.Hour))
	if again.Period != first.Period || again.Attempt != 2 {
		t.Errorf("the manual run is attempt %d of the period %v, want attempt 2 of %v", again.Attempt, again.Period, first.Period)
	}
	failed := 1
	again.Exit = &failed
	r.Put(day, again)
	if run, due := r.Next(day, night.Add(9*time.Hour), true); due {
		t.Errorf("the retry %+v is due after a failed manual run, want none because the period had a successful run", run)
	}
	if run, due := r.Next(day, night.Add(24*time.Hour), false); !due || run.Missed > 0 {
		t.Errorf("the next night, due = %t with %d missed periods, want true with 0", due, run.Missed)
	}
	late := ExtraRun(&r, LastSchedule(&r, time.UTC), night.Add(56*time.Hour)) // neither the second nor the third night had a run
	if late.Attempt != 1 || late.Missed != 1 {
		t.Errorf("the late manual run is attempt %d with %d missed periods, want 1 and 1", late.Attempt, late.Missed)
	}
	if want := night.Add(48 * time.Hour); !late.Begin.Equal(want) {
		t.Errorf("the period of the late manual run begins at %v, want %v", late.Begin, want)
	}
	r.Put(day, late)
	if _, due := r.Next(day, night.Add(57*time.Hour), false); due {
		t.Error("Next returned due = true in the period of the manual run, want false")
	}
}

// TestChangedScheduleStartsNoImmediateSecondRun checks that a call with a different schedule starts no second run right after a run
// whose period began long before.
func TestChangedScheduleStartsNoImmediateSecondRun(t *testing.T) {
	day := Schedule{Every: 24 * time.Hour, At: hours(2.5), Zone: time.UTC}
	now := time.Date(2026, 3, 14, 1, 37, 0, 0, time.UTC)
	for _, other := range []Schedule{
		{Every: day.Every, At: day.At, Zone: zone(t, "Asia/Tokyo")}, {Every: day.Every, At: hours(18), Zone: time.UTC}, {Every: time.Hour},
	} {
		var r Record
		run, _ := r.Next(day, now, false)
		run.At(now, Clock{Now: now})
		r.Put(day, run)
		if again, due := r.Next(other, now.Add(time.Minute), false); due {
			t.Errorf("the run %+v is due a minute after the run %+v, want no second run", again, run)
		}
		if _, due := r.Next(other, now.Add(25*time.Hour), false); !due {
			t.Errorf("the schedule %+v is not due 25 hours later, want a run", other)
		}
	}
}

// TestRecordKeepsOnlyTheNewestRuns checks that a job record stays small, because it is written twice for each run.
func TestRecordKeepsOnlyTheNewestRuns(t *testing.T) {
	var r Record
	s := Schedule{Every: time.Minute, Zone: time.UTC}
	for i := range 3 * MaxRuns {
		at := time.Unix(int64(i)*60, 0)
		run, ok := r.Next(s, at, false)
		if !ok {
			t.Fatalf("the job is not due at %v, want a run every minute", at)
		}
		r.Put(s, run)
	}
	if len(r.Runs) != MaxRuns || r.Last().Begin.Unix() != 60*(3*MaxRuns-1) {
		t.Errorf("the record has %d runs and the last begins at %v, want %d runs and %v",
			len(r.Runs), r.Last().Begin, MaxRuns, time.Unix(60*(3*MaxRuns-1), 0))
	}
	value, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	again, err := Parse(value)
	if err != nil || len(again.Runs) != MaxRuns {
		t.Fatalf("parsing the encoded record gave %d runs, error %v, want %d and no error", len(again.Runs), err, MaxRuns)
	}
	if got, want := again.Last().Begin, r.Last().Begin; !got.Equal(want) {
		t.Errorf("the last parsed run begins at %v, want %v", got, want)
	}
	if _, err := Parse([]byte("x")); !strings.Contains(fmt.Sprint(err), "not a job record") {
		t.Errorf(`parsing invalid JSON returned %v, want an error that contains "not a job record"`, err)
	}
}
