package jobrecord

import (
	"strings"
	"testing"
	"time"
)

func TestRecentOutcomesCoverRunsAndOverduePeriods(t *testing.T) {
	hourly, err := ParseCron("0 * * * *", time.UTC)
	if err != nil {
		t.Fatal(err)
	}
	hour := func(n int) time.Time { return time.Date(2027, 1, 1, n, 0, 1, 0, time.UTC) }
	var r Record
	put := func(n int, exit *int) {
		run, _ := r.Next(hourly, hour(n), true)
		run.Started, run.Exit = hour(n), exit
		r.Put(hourly, run)
	}
	expect := func(n int, running bool, want string) {
		t.Helper()
		s, _ := Summarize(r)
		if got := s.RecentOutcomes(running, s.CountOverdue(hour(n)), s.CountPaused(hour(n))); got != want {
			t.Errorf("the outcomes at hour %d are %q, want %q", n, got, want)
		}
	}
	Declare(&r, hourly, hour(0))
	expect(3, false, "mm")
	put(3, new(0))
	put(4, new(1))
	put(4, new(0))
	put(5, nil)
	expect(5, true, "mmsar")
	expect(7, false, "mmsafm")
	StartPause(&r, hour(7), 90*time.Minute, "ann", "")
	expect(8, false, "mmsafmp")
	put(9, new(0))
	expect(9, false, "mmsafmpps")
	expect(99, false, strings.Repeat("m", maxOutcomes))
	r.Last().Missed, r.Last().Paused = 1<<30, -1
	expect(9, false, strings.Repeat("m", maxOutcomes-1)+"s")
}

func TestCountPausedCountsDueTimesWithinPause(t *testing.T) {
	cronHourly, err := ParseCron("0 * * * *", time.UTC)
	if err != nil {
		t.Fatal(err)
	}
	minute := func(n int) time.Time { return time.Date(2027, 1, 1, 0, n, 0, 0, time.UTC) }
	for _, hourly := range []Schedule{cronHourly, {Every: time.Hour, Zone: time.UTC}} {
		for _, c := range []struct{ from, length, now, want int }{
			{10, 0, 59, 0}, {10, 0, 60, 1}, {10, 0, 200, 3}, {70, 0, 100, 0}, {70, 0, 130, 1}, {10, 110, 500, 1}, {10, 111, 500, 2},
		} {
			var r Record
			run, _ := r.Next(hourly, minute(1), true)
			run.Started, run.Exit = minute(1), new(0)
			r.Put(hourly, run)
			StartPause(&r, minute(c.from), time.Duration(c.length)*time.Minute, "ann", "")
			s, _ := Summarize(r)
			if got := s.CountPaused(minute(c.now)); got != c.want {
				t.Errorf("cron %q, minutes %+v: got %d due times, want %d", hourly.Cron(), c, got, c.want)
			}
		}
	}
}
