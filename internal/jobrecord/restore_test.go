package jobrecord

import (
	"testing"
	"time"
)

func TestRestoreRecordsUnknownOutcomeSoThatJobAlertsAndDoesNotRepeat(t *testing.T) {
	rome, err := time.LoadLocation("Europe/Rome")
	if err != nil {
		t.Fatal(err)
	}
	nightly, err := ParseCron("30 2 * * *", rome)
	if err != nil {
		t.Fatal(err)
	}
	const day, lost = 24 * time.Hour, "lost (cluster restored)"
	schedules := map[string]Schedule{"cron": nightly, "every": {Every: day, At: 150 * time.Minute, Zone: rome}}
	backups := map[string]struct {
		run              Run
		age              time.Duration
		isPaused, isSure bool
		wantResult       string
	}{
		"success in this period":      {run: Run{Exit: new(0)}, age: 20 * time.Hour, isSure: true, wantResult: "succeeded"},
		"success in the last period":  {run: Run{Exit: new(0)}, age: day + 3*time.Hour, wantResult: lost},
		"success before a DST change": {run: Run{Exit: new(0)}, age: 9*day + 3*time.Hour, wantResult: lost},
		"pause":                       {run: Run{Exit: new(0)}, age: day + 3*time.Hour, isPaused: true, wantResult: lost},
		"run in progress":             {age: time.Hour, wantResult: lost},
		"command not started":         {run: Run{Exit: new(126), Cause: CauseNotStarted}, age: time.Minute, wantResult: lost},
		"failure with attempts left":  {run: Run{Exit: new(3), MaxAttempts: 3}, age: time.Second, wantResult: "exit code 3"},
	}
	for _, ran := range []time.Time{time.Date(2026, 3, 24, 2, 30, 0, 0, rome), time.Date(2026, 10, 20, 2, 30, 0, 0, rome)} {
		for kind, s := range schedules {
			for name, tt := range backups {
				t.Run(ran.Month().String()+"/"+kind+"/"+name, func(t *testing.T) {
					var r Record
					run, now := tt.run, ran.Add(tt.age)
					run.Period, run.Attempt, run.Started, run.Token = s.Period(ran), 1, ran, 7
					r.Put(s, run)
					if tt.isPaused {
						StartPause(&r, ran.Add(time.Minute), 0, "", "")
					}
					if isUnknown := RecordRestore(&r, now); isUnknown == tt.isSure {
						t.Errorf("RecordRestore = %t, want %t", isUnknown, !tt.isSure)
					}
					r = storeAndParse(t, r)
					if r.Paused(now) != tt.isPaused {
						t.Fatalf("Paused = %t, want %t", !tt.isPaused, tt.isPaused)
					}
					if tt.isPaused {
						EndPause(&r, now, false)
					}
					if got := DescribeResult(r.Last(), false); got != tt.wantResult {
						t.Errorf("the last run is %q, want %q", got, tt.wantResult)
					}
					if summary, _ := Summarize(r); summary.State(now, false).Alerts() == tt.isSure {
						t.Errorf("the job's state is %v, want an alert only for an unknown outcome", summary.State(now, false))
					}
					if again, isDue := r.Next(s, now, true); isDue {
						t.Errorf("a caller with retries may start %+v, want no run in this period", again)
					}
					if next, isDue := r.Next(s, s.Period(now).End, false); !isDue || next.Missed != 0 {
						t.Errorf("the next period is due: %t, after %d missed periods; want true and 0", isDue, next.Missed)
					}
				})
			}
		}
	}
}

func TestRestoreRecordsLostRunOfDeclaredJobOnlyAfterItsFirstDueTime(t *testing.T) {
	hourly, err := ParseCron("@hourly", nil)
	if err != nil {
		t.Fatal(err)
	}
	var r Record
	since := time.Date(2026, 3, 1, 9, 30, 0, 0, time.UTC)
	Declare(&r, hourly, since)
	if RecordRestore(&r, since.Add(time.Minute)) || r.Last() != nil {
		t.Fatalf("the job has the run %+v before its first due time", r.Last())
	}
	now := since.Add(time.Hour)
	if !RecordRestore(&r, now) {
		t.Fatal("RecordRestore = false after the first due time")
	}
	r = storeAndParse(t, r)
	if again, isDue := r.Next(hourly, now, true); isDue {
		t.Errorf("a caller may start %+v, want no run in this period", again)
	}
}

func storeAndParse(t *testing.T, r Record) Record {
	t.Helper()
	value, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := Parse(value)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}
