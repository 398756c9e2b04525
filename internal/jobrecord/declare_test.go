package jobrecord

import (
	"testing"
	"time"
)

// reparse returns the record as the next reader sees it.
func reparse(t *testing.T, r Record) Record {
	t.Helper()
	value, err := r.Encode()
	if err == nil {
		r, err = Parse(value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// declareAt declares a schedule in UTC, which must change the record.
func declareAt(t *testing.T, r *Record, expression string, since time.Time) Schedule {
	t.Helper()
	s := cronIn(t, expression, "UTC")
	if !Declare(r, s, since) {
		t.Fatalf("Declare(%q) = false, want it to change the record", expression)
	}
	*r = reparse(t, *r)
	return s
}

// checkMonitoring checks a job's next due time, and its lateness and missed periods at the time now.
func checkMonitoring(t *testing.T, r Record, now, wantNext time.Time, wantLate bool, wantMissed int) {
	t.Helper()
	s, ok := Summarize(r)
	if !ok {
		t.Fatal("Summarize returned ok = false, want a summary of the job")
	}
	if !s.NextPeriod.Equal(wantNext) {
		t.Errorf("at %v, the next due time is %v, want %v", now, s.NextPeriod, wantNext)
	}
	if s.IsLate(now) != wantLate {
		t.Errorf("at %v, IsLate is %v, want %v", now, s.IsLate(now), wantLate)
	}
	if problem := s.Problem(now, false); (problem != "") != wantLate {
		t.Errorf("at %v, Problem returned %q, want %s", now, problem, map[bool]string{true: "a nonempty text", false: "none"}[wantLate])
	}
	if _, missed := r.Missed(now); missed != wantMissed {
		t.Errorf("at %v, %d periods are missed, want %d", now, missed, wantMissed)
	}
}

func TestDeclaredScheduleIsEncodedAsExpectedJSON(t *testing.T) {
	var r Record
	declareAt(t, &r, "30 2 * * *", friday)
	const want = `{"version":2,"every_ms":86400000,"runs":[],` +
		`"declared":{"cron":"30 2 * * *","tz":"UTC","grace_ms":600000,"since":"2027-01-01T00:00:00Z"}}`
	if value, _ := r.Encode(); string(value) != want {
		t.Errorf("the encoded record is %s, want %s", value, want)
	}
}

func TestDeclaringUnchangedScheduleIsNoOp(t *testing.T) {
	var r Record
	s := declareAt(t, &r, "30 2 * * *", friday)
	if Declare(&r, s, friday.Add(time.Hour)) {
		t.Error("Declare = true for the schedule that is already declared, want false")
	}
	s.Grace = time.Hour
	if !Declare(&r, s, friday.Add(day)) {
		t.Error("Declare = false for a new grace time, want true")
	}
	checkMonitoring(t, r, friday.Add(3*time.Hour), friday.Add(clockTime(2, 30)), false, 0)
	callAt(t, &r, s, friday.Add(clockTime(2, 30)))
	if r.declared != nil {
		t.Errorf("the declaration after the first run is %+v, want nil", r.declared)
	}
	if Declare(&r, s, friday.Add(3*time.Hour)) {
		t.Error("Declare = true for the schedule of the last run, want false")
	}
}

func TestJobThatNeverRanIsLateAfterFirstDueTimePlusGraceTime(t *testing.T) {
	var r Record
	s := declareAt(t, &r, "30 2 * * *", friday.Add(-time.Hour))
	due := friday.Add(clockTime(2, 30))
	checkMonitoring(t, r, due.Add(10*time.Minute), due, false, 0)
	checkMonitoring(t, r, due.Add(11*time.Minute), due, true, 0)
	checkMonitoring(t, r, due.Add(3*day), due, true, 3)
	callAt(t, &r, s, due.Add(3*day))
	if got := r.Last().Missed; got != 3 {
		t.Errorf("the first run records %d missed periods, want 3", got)
	}
	checkMonitoring(t, r, due.Add(3*day+time.Hour), due.Add(4*day), false, 0)
}

func TestChangedScheduleSetsTheNextDueTime(t *testing.T) {
	var r Record
	hourly := cronIn(t, "0 * * * *", "UTC")
	callAt(t, &r, hourly, friday)
	declareAt(t, &r, "0 0 20 * *", friday.Add(time.Minute))
	checkMonitoring(t, r, friday.Add(5*day), friday.Add(19*day), false, 0)
	declareAt(t, &r, "0 0 25 * *", friday.Add(5*day))
	checkMonitoring(t, r, friday.Add(6*day), friday.Add(24*day), false, 0)
	declareAt(t, &r, "0 * * * *", friday.Add(6*day+time.Minute))
	checkMonitoring(t, r, friday.Add(6*day+time.Hour), friday.Add(6*day+time.Hour), false, 0)
	callAt(t, &r, hourly, friday.Add(6*day+time.Hour))
	if got := r.Last().Missed; got != 0 {
		t.Errorf("the run after the return to the hourly schedule records %d missed periods, want 0", got)
	}
}

func TestDueTimeSkippedAfterScheduleChangeIsReportedAsSkippedNotLate(t *testing.T) {
	var r Record
	callAt(t, &r, cronIn(t, "0 0 * * *", "UTC"), friday)
	s := declareAt(t, &r, "0 1 * * *", friday.Add(time.Minute))
	if callAt(t, &r, s, friday.Add(time.Hour)) {
		t.Fatal("the daily job ran again an hour after its last run, want the call to be skipped")
	}
	checkMonitoring(t, r, friday.Add(time.Hour), friday.Add(day+time.Hour), false, 0)
	const want = "skipped its run of 2027-01-01 01:00:00 UTC, because it had already run under another schedule"
	if got := problemAt(t, r, friday.Add(day+time.Hour), false); got != want {
		t.Errorf("until the next run, Problem = %q, want %q", got, want)
	}
	callAt(t, &r, s, friday.Add(day+time.Hour))
	checkMonitoring(t, r, friday.Add(day+time.Hour), friday.Add(2*day+time.Hour), false, 0)
}

func TestOverdueJobStaysLateAfterScheduleChange(t *testing.T) {
	for name, hasRun := range map[string]bool{"after a run": true, "without a run": false} {
		t.Run(name, func(t *testing.T) {
			var r Record
			daily := declareAt(t, &r, "0 0 * * *", friday.Add(time.Minute))
			if hasRun {
				callAt(t, &r, daily, friday.Add(2*time.Minute))
			}
			declareAt(t, &r, "0 0 20 * *", friday.Add(2*day+time.Hour))
			checkMonitoring(t, r, friday.Add(3*day), friday.Add(day), true, 2)
			s := declareAt(t, &r, "0 0 25 * *", friday.Add(4*day))
			checkMonitoring(t, r, friday.Add(5*day), friday.Add(day), true, 2)

			manual := reparse(t, r)
			run := ExtraRun(&manual, s, friday.Add(5*day))
			run.Started, run.Exit = friday.Add(5*day), new(int)
			manual.Put(s, run)
			checkMonitoring(t, reparse(t, manual), friday.Add(6*day), friday.Add(24*day), false, 0)

			callAt(t, &r, s, friday.Add(24*day))
			if got := r.Last().Missed; got != 2 {
				t.Errorf("the next run records %d missed periods, want 2", got)
			}
		})
	}
}

func TestJobWithoutGraceTimeIsNotOverdueWithinItsPeriod(t *testing.T) {
	var r Record
	callAt(t, &r, Schedule{Every: day}, friday.Add(5*time.Hour))
	declareAt(t, &r, "0 5 * * *", friday.Add(day+time.Hour))
	checkMonitoring(t, r, friday.Add(day+2*time.Hour), friday.Add(day+5*time.Hour), false, 0)
}

func TestPastDueTimeIsCheckedAgainstScheduleInEffectAtThatTime(t *testing.T) {
	var r Record
	declareAt(t, &r, "0 * * * *", friday.Add(time.Minute))
	check := func(offset time.Duration, want bool) {
		t.Helper()
		if got := WasScheduled(&r, friday.Add(offset)); got != want {
			t.Errorf("WasScheduled at %v after midnight = %v, want %v", offset, got, want)
		}
	}
	check(0, false)
	check(time.Hour, true)
	check(clockTime(1, 30), false)
	s := declareAt(t, &r, "0,30 * * * *", friday.Add(clockTime(1, 1)))
	check(time.Hour, true)
	check(30*time.Minute, false)
	callAt(t, &r, s, friday.Add(2*time.Hour))
	declareAt(t, &r, "*/15 * * * *", friday.Add(clockTime(2, 16)))
	check(clockTime(2, 15), false)
	check(clockTime(2, 30), true)
	check(clockTime(2, 45), true)
}

func TestPauseBeforeFirstRunCountsPeriodsAsPausedNotMissed(t *testing.T) {
	var declared Record
	s := declareAt(t, &declared, "0 0 * * *", friday.Add(-time.Hour))

	r := declared
	StartPause(&r, friday.Add(-time.Minute), 0, "ops", "")
	r = reparse(t, r)
	checkMonitoring(t, r, friday.Add(3*day), endOfTime, false, 0)
	EndPause(&r, friday.Add(3*day+time.Hour), false)
	checkMonitoring(t, reparse(t, r), friday.Add(3*day+2*time.Hour), friday.Add(4*day), false, 0)

	r = declared
	StartPause(&r, friday.Add(day+time.Hour), 2*day, "ops", "")
	r = reparse(t, r)
	callAt(t, &r, s, friday.Add(5*day))
	if last := r.Last(); last.Missed != 2 || last.Paused != 3 {
		t.Errorf("the first run records %d missed and %d paused periods, want 2 and 3", last.Missed, last.Paused)
	}
}

func TestPauseAfterScheduleChangeCausesNoMissedPeriods(t *testing.T) {
	var r Record
	callAt(t, &r, cronIn(t, "0 0 1 * *", "UTC"), friday)
	declareAt(t, &r, "0 0 * * *", friday.Add(time.Hour))
	StartPause(&r, friday.Add(2*time.Hour), 0, "ops", "")
	EndPause(&r, friday.Add(3*day+time.Hour), false)
	checkMonitoring(t, reparse(t, r), friday.Add(3*day+2*time.Hour), friday.Add(4*day), false, 0)
}

func TestManualRunUsesTheDeclaredSchedule(t *testing.T) {
	var r Record
	if _, ok := ExtraSchedule(&r, Schedule{Every: day}); ok {
		t.Error("ExtraSchedule returned ok = true for an empty record, want false")
	}
	callAt(t, &r, cronIn(t, "0 * * * *", "UTC"), friday)
	declareAt(t, &r, "0 0 20 * *", friday.Add(time.Minute))
	s, _ := ExtraSchedule(&r, Schedule{Every: day})
	run := ExtraRun(&r, s, friday.Add(day))
	run.Started, run.Exit = friday.Add(day), new(int)
	r.Put(s, run)
	checkMonitoring(t, reparse(t, r), friday.Add(2*day), friday.Add(19*day), false, 0)
}

func TestClockCorrectionResetsFutureStartTimeOfDeclaredSchedule(t *testing.T) {
	var r Record
	s := declareAt(t, &r, "0 1 * * *", friday.AddDate(10, 0, 0))
	r.Correct(time.UTC, Clock{Now: friday})
	if !Declare(&r, s, friday) {
		t.Error("Declare = false after the declaration's time was corrected, want true so that the record is written")
	}
	checkMonitoring(t, reparse(t, r), friday.Add(2*time.Hour), friday.Add(time.Hour), true, 0)
}
