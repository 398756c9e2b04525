package jobrecord

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const day = 24 * time.Hour

// friday is 1 January 2027.
var friday = time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)

func clockTime(hour, minute time.Duration) time.Duration { return hour*time.Hour + minute*time.Minute }

func cronIn(t interface{ Fatal(...any) }, expression, zoneName string) Schedule {
	s, err := ParseCron(expression, zone(t, zoneName))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// callAt makes a call with correct clocks, stores the record, and reports whether the job ran.
func callAt(t interface{ Fatal(...any) }, r *Record, s Schedule, now time.Time) bool {
	run, due := r.Next(s, s.Called(now, now), false)
	if !due || r.Paused(now) {
		return false
	}
	run.At(now, Clock{Now: now})
	run.Exit = new(int)
	r.Put(s, run)
	value, err := r.Encode()
	if err == nil {
		*r, err = Parse(value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return true
}

func TestCronPeriodLastsUntilTheNextDueTime(t *testing.T) {
	s, due := cronIn(t, "30 2 * * 1-5", "UTC"), friday.Add(clockTime(2, 30))
	var r Record
	for _, c := range []struct {
		after  time.Duration
		runs   bool
		missed int
	}{
		{0, true, 0}, {day, false, 0}, {3*day - 3*time.Second, false, 0}, {3*day - 5*time.Millisecond, true, 0}, {3 * day, false, 0},
		{10*day + time.Hour, true, 4},
	} {
		if ran := callAt(t, &r, s, due.Add(c.after)); ran != c.runs || r.Last().Missed != c.missed {
			t.Fatalf("a call %v after the first due time has ran = %t and %d missed periods, want %t and %d",
				c.after, ran, r.Last().Missed, c.runs, c.missed)
		}
	}
	value, _ := r.Encode()
	for _, want := range []string{`{"version":2,"every_ms":86400000,"runs":`, `"cron":"30 2 * * 1-5","tz":"UTC","grace_ms":600000`} {
		if !strings.Contains(string(value), want) {
			t.Errorf("the encoded record is %s, want %s in it", value, want)
		}
	}
	if gap, n := r.Missed(due.Add(17*day + time.Hour)); n != 4 || !gap.End.Equal(due.Add(17*day)) {
		t.Errorf("a week later, %d periods are missed until %v, want 4 until %v", n, gap.End, due.Add(17*day))
	}
	if _, n := r.Missed(due.AddDate(10, 0, 0)); n != maxCountedPeriods {
		t.Errorf("ten years later, %d periods are missed, want the limit of %d", n, maxCountedPeriods)
	}
}

func TestLockTimeoutIsPeriodLengthCappedAtOneYear(t *testing.T) {
	for want, schedules := range map[time.Duration][]Schedule{
		time.Hour: {{Every: time.Hour}},
		3 * day:   {cronIn(t, "0 0 * * 1-5", "UTC")},
		365 * day: {{Every: MaxEvery}, cronIn(t, "0 0 29 2 *", "UTC")}, // The cluster rejects a longer wait.
	} {
		for _, s := range schedules {
			if got := LockTimeout(s, friday); got != want {
				t.Errorf("LockTimeout(%+v) = %v, want %v", s, got, want)
			}
		}
	}
}

func TestParseCronDefaultsToUTCAndRejectsLocalOrUnknownZone(t *testing.T) {
	s, err := ParseCron("* * * * *", nil)
	if err != nil {
		t.Fatalf("ParseCron without a zone failed: %v", err)
	}
	if s.Zone != time.UTC || s.Grace != 30*time.Second {
		t.Errorf("the schedule has the zone %v and the grace time %v, want UTC and 30s", s.Zone, s.Grace)
	}
	if err := s.Check(); err != nil {
		t.Errorf("Check rejected the parsed schedule: %v", err)
	}
	for reason, zone := range map[string]*time.Location{
		"differs between machines": time.FixedZone("Local", 0),
		"unknown time zone":        time.FixedZone("office", 3600),
	} {
		if _, err := ParseCron("@daily", zone); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("ParseCron in the zone %v returned %v, want an error that contains %q", zone, err, reason)
		}
	}
}

// The old schedule is active for three weeks, then both, then the new schedule.
func TestDailyJobRunsOncePerDayAcrossCronChange(t *testing.T) {
	nightly := cronIn(t, "30 2 * * *", "UTC")
	for name, c := range map[string]struct{ old, current Schedule }{
		"later":        {nightly, cronIn(t, "0 3 * * *", "UTC")},
		"earlier":      {nightly, cronIn(t, "0 1 * * *", "UTC")},
		"afternoon":    {nightly, cronIn(t, "30 14 * * *", "UTC")},
		"another zone": {nightly, cronIn(t, "30 2 * * *", "Europe/Berlin")},
		"from --at":    {Schedule{Every: day, At: clockTime(2, 30)}, nightly},
	} {
		var r Record
		var runs [3]int
		for now := friday; now.Before(friday.Add(63 * day)); now = now.Add(30 * time.Minute) {
			phase := int(now.Sub(friday) / (21 * day))
			for i, s := range []Schedule{c.old, c.current} {
				isCalled := (phase == 1 || phase == 2*i) && s.nextBegin(now.Add(-time.Second)).Equal(now)
				if isCalled && callAt(t, &r, s, now.Add(time.Second)) {
					runs[phase]++
				}
			}
		}
		if summary, _ := Summarize(r); runs != [3]int{21, 21, 21} || summary.MissedPeriods != 0 {
			t.Errorf("%s: the three phases had %v runs and %d missed periods, want 21 each and 0", name, runs, summary.MissedPeriods)
		}
	}
}

// The machines call at every due time of the schedule that is installed, except during an outage.
func TestScheduleChangeCausesNoFalseMissedRuns(t *testing.T) {
	schedules := []Schedule{
		cronIn(t, "30 2 * * *", "UTC"), cronIn(t, "30 2 * * 1-5", "Asia/Tokyo"), cronIn(t, "0 3 * * 0,6", "UTC"),
		cronIn(t, "@weekly", "UTC"), cronIn(t, "0 9-17 * * *", "UTC"), cronIn(t, "15 0-8 * * *", "UTC"),
		{Every: day, At: clockTime(1, 0)}, {Every: day, At: clockTime(14, 0)}, {Every: 3 * time.Hour}, {Every: 7 * day},
	}
	rapid.Check(t, func(t *rapid.T) {
		drawHours := func(label string) time.Duration {
			return time.Duration(rapid.IntRange(0, 8*24).Draw(t, label)) * time.Hour
		}
		old, current := rapid.SampledFrom(schedules).Draw(t, "old"), rapid.SampledFrom(schedules).Draw(t, "current")
		change := friday.Add(drawHours("change") + time.Minute)
		outage := Period{Begin: friday.Add(drawHours("outage"))}
		outage.End = outage.Begin.Add(drawHours("length"))
		var r Record
		callAt(t, &r, old, old.Period(friday).Begin)
		uncalled, counted := 0, 0
		for now := friday; now.Before(outage.End.Add(9*day)) || now.Before(change.Add(9*day)); {
			s := current
			if old.nextBegin(now).Before(change) {
				s = old
			} else if now.Before(change) {
				now = change
			}
			now = s.nextBegin(now)
			r.Runs = r.Runs[len(r.Runs)-1:]
			switch {
			case !now.Before(outage.Begin) && now.Before(outage.End):
				uncalled++
			case callAt(t, &r, s, now):
				counted += r.Last().Missed
			}
		}
		if counted > uncalled {
			t.Fatalf("%d periods count as missed, want at most the %d that had no call", counted, uncalled)
		}
		if old == current && counted != uncalled {
			t.Fatalf("%d periods of an unchanged schedule count as missed, want the %d that had no call", counted, uncalled)
		}
	})
}

func TestMissedPeriodsAreCountedAcrossScheduleChange(t *testing.T) {
	floating := func(every time.Duration) Schedule { return Schedule{Every: every, Floating: true} }
	nightly := cronIn(t, "30 2 * * *", "UTC")
	for name, c := range map[string]struct {
		old, current Schedule
		after        time.Duration
		want         int
	}{
		"to every minute after a missed night": {nightly, cronIn(t, "* * * * *", "UTC"), day + 9*time.Hour, 1},
		"the same times in another notation":   {Schedule{Every: day, At: clockTime(2, 30)}, nightly, 4 * day, 3},
		"half an hour later":                   {nightly, cronIn(t, "0 3 * * *", "UTC"), 4*day + time.Hour, 3},
		"a shorter floating period":            {floating(day), floating(time.Hour), day / 2, 0},
	} {
		var r Record
		first := friday.Add(clockTime(2, 30))
		callAt(t, &r, c.old, first)
		if ran := callAt(t, &r, c.current, first.Add(c.after)); !ran || r.Last().Missed != c.want {
			t.Errorf("%s: ran = %t with %d missed periods, want true with %d", name, ran, r.Last().Missed, c.want)
		}
	}
}

func TestClockCorrectionAfterScheduleChangeCausesNoMissedPeriod(t *testing.T) {
	var r Record
	nightly, hourly := cronIn(t, "30 2 * * *", "UTC"), cronIn(t, "@hourly", "UTC")
	for days := range time.Duration(3) {
		callAt(t, &r, nightly, friday.Add(days*day+clockTime(2, 30)))
	}
	called := friday.Add(2*day + clockTime(9, 0) - time.Millisecond)
	ahead := Clock{Now: called.Add(30 * day), Moved: 30 * day}
	run, _ := r.Next(hourly, hourly.Called(called, ahead.Now), false)
	run.At(called, ahead)
	r.Put(hourly, run)
	r.Correct(time.UTC, Clock{Now: called.Add(time.Minute)})
	if summary, _ := Summarize(r); summary.MissedPeriods != 0 || !r.Last().Begin.Equal(friday.Add(2*day+clockTime(9, 0))) {
		t.Errorf("%d periods are missed and the last period begins at %v, want 0 and %v",
			summary.MissedPeriods, r.Last().Begin, friday.Add(2*day+clockTime(9, 0)))
	}
}

func TestJobIsLateOnlyAfterItsGraceTime(t *testing.T) {
	withGrace := func(s Schedule, grace time.Duration) Schedule {
		s.Grace = grace
		return s
	}
	weekdays, daily := cronIn(t, "30 2 * * 1-5", "UTC"), Schedule{Every: day, At: clockTime(2, 30)}
	for name, c := range map[string]struct {
		schedule     Schedule
		pause, quiet time.Duration // both count from the first run
		problem      string
	}{
		"weekdays":             {weekdays, 0, 3*day + 10*time.Minute, "is late for its run of 2027-01-04 02:30:00 UTC"},
		"every minute":         {cronIn(t, "* * * * *", "UTC"), 0, 90 * time.Second, "is late for its run of 2027-01-01 02:31:00 UTC"},
		"a long grace time":    {withGrace(weekdays, 3*day), 0, 6 * day, "is late for its run of 2027-01-04 02:30:00 UTC"},
		"after a pause":        {weekdays, 7*day + time.Hour, 10*day + 10*time.Minute, "is late for its run of 2027-01-11 02:30:00 UTC"},
		"a punctual daily job": {daily, 0, day + time.Hour, "is late for its run of 2027-01-02 02:30:00 UTC"},
		"--every with --grace": {withGrace(daily, time.Minute), 0, day + time.Minute, "is late for its run of 2027-01-02 02:30:00 UTC"},
		"--every, paused":      {daily, day + time.Hour, 2*day + 2*time.Hour, "is late for its run of 2027-01-03 02:30:00 UTC"},
		"a grace of 3 periods": {withGrace(daily, 3*day), 0, 4 * day, "has missed 2 periods"},
		"without --at":         {Schedule{Every: day}, 0, 2*day - clockTime(1, 30) - time.Second, "has missed 1 period"},
		"floating":             {Schedule{Every: day, Floating: true}, 0, 2*day + time.Hour - time.Second, "has missed 1 period"},
	} {
		var r Record
		first := friday.Add(clockTime(2, 30))
		callAt(t, &r, c.schedule, first)
		if c.pause > 0 {
			StartPause(&r, first, c.pause, "ann", "")
		}
		s, _ := Summarize(r)
		end := first.Add(c.quiet)
		if before, after := s.Problem(end, false), s.Problem(end.Add(time.Second), false); before != "" || after != c.problem {
			t.Errorf("%s: the problem is %q at the deadline and %q a second later, want none and then %q", name, before, after, c.problem)
		}
	}
}

// A record may come from a machine with other time zone data, or from any client that may write the key.
func TestJobStillRunsIfItsRecordHasInvalidCronZoneOrGraceTime(t *testing.T) {
	for _, change := range []func(*Run){
		func(r *Run) { r.Zone = "Mars/Olympus" }, func(r *Run) { r.Cron = "0 0 30 2 *" }, func(r *Run) { r.GraceMillis = 1 << 62 },
	} {
		var r Record
		s := cronIn(t, "@daily", "UTC")
		callAt(t, &r, s, friday)
		change(r.Last())
		summary, _ := Summarize(r)
		if !summary.IsLate(friday.Add(day + 2*time.Hour)) {
			t.Errorf("the job is not late after 26 hours, want it late; its runs are %+v", r.Runs)
		}
		if callAt(t, &r, s, friday.Add(time.Hour)) {
			t.Errorf("the daily job ran again after an hour, want the call skipped; its runs are %+v", r.Runs)
		}
		if !callAt(t, &r, s, friday.Add(day)) {
			t.Errorf("the daily job was skipped on the next day, want a run; its runs are %+v", r.Runs)
		}
	}
}
