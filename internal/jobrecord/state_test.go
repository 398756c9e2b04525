package jobrecord

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestJobHasTheFirstStateThatApplies(t *testing.T) {
	day := time.Date(2027, 1, 9, 0, 0, 0, 0, time.UTC)
	// run returns a run of a daily job that started at midnight. If it has an exit code, it ended a minute later.
	run := func(daysAgo int, fields string) string {
		begin := day.AddDate(0, 0, -daysAgo)
		if strings.Contains(fields, "exit") {
			fields += fmt.Sprintf(`,"ended":%q`, begin.Add(time.Minute).Format(time.RFC3339))
		}
		return fmt.Sprintf(`{"begin":%[1]q,"started":%[1]q,"end":%q,"host":"db-1",%s}`,
			begin.Format(time.RFC3339), begin.AddDate(0, 0, 1).Format(time.RFC3339), fields)
	}
	const firstOfThree = `"attempt":1,"max_attempts":3,"exit":3`
	for _, c := range []struct {
		runs              string
		at                time.Duration // since midnight
		running, isPaused bool
		want              State
		alert             string
	}{
		{runs: run(0, `"attempt":1,"exit":0`), at: time.Hour, want: StateOK},
		{runs: run(0, `"attempt":1`), at: time.Hour, running: true, want: StateRunning},
		{runs: run(0, `"attempt":1,"exit":3`), at: time.Minute, want: StateFailed, alert: "failed with exit code 3 (host db-1)"},
		{runs: run(0, `"attempt":1`), at: time.Hour, want: StateFailed, alert: "lost its lock before it finished (host db-1)"},
		{runs: run(0, firstOfThree), at: 2 * time.Minute, want: StateRetrying},
		{runs: run(0, firstOfThree), at: 3 * time.Minute, want: StateFailed, alert: "exit code 3"},
		{runs: run(0, firstOfThree+`,"retry_delay_ms":600000`), at: 11 * time.Minute, want: StateRetrying},
		{runs: run(0, firstOfThree+`,"retry_delay_ms":600000`), at: 12 * time.Minute, want: StateFailed, alert: "exit code 3"},
		{runs: run(0, firstOfThree+`,"retry_delay_ms":86399000`), at: 24 * time.Hour, want: StateFailed, alert: "exit code 3"},
		{runs: run(0, `"attempt":3,"max_attempts":3,"exit":3`), at: time.Minute, want: StateFailed, alert: "exit code 3"},
		{runs: run(0, `"attempt":2,"max_attempts":3`), at: time.Hour, running: true, want: StateRetrying},
		{runs: run(0, `"attempt":2`), at: time.Hour, running: true, want: StateFailed, alert: "previous attempt"},
		{runs: run(1, `"attempt":3,"exit":3`) + "," + run(0, firstOfThree), at: time.Minute, want: StateFailed, alert: "exit code 3"},
		{runs: run(0, `"attempt":1,"exit":3`), at: 6 * 24 * time.Hour, isPaused: true, want: StatePaused},
		{runs: run(0, `"attempt":1,"exit":0`), at: 8 * 24 * time.Hour, isPaused: true, want: StateWarning, alert: "has been paused since"},
		{runs: run(1, `"attempt":1,"exit":0`), at: 2 * time.Hour, want: StateLate, alert: "is late for its run of 2027-01-09"},
		{runs: run(1, `"attempt":1`), at: 2 * time.Hour, running: true, want: StateOverrun, alert: "has not ended (last run on db-1)"},
	} {
		r, err := Parse([]byte(`{"every_ms":86400000,"at_ms":0,"runs":[` + c.runs + `]}`))
		if err != nil {
			t.Fatal(err)
		}
		if c.isPaused {
			StartPause(&r, day.Add(time.Hour), 0, "ops", "")
		}
		s, _ := Summarize(r)
		now := day.Add(c.at)
		if got := s.State(now, c.running); got != c.want {
			t.Errorf("at %v, the state of %s is %v, want %v", c.at, c.runs, got, c.want)
		}
		if got := s.Alert(now, c.running); (got != "") != c.want.Alerts() || !strings.Contains(got, c.alert) {
			t.Errorf("at %v, the alert of %s is %q, want %q", c.at, c.runs, got, c.alert)
		}
	}
}
