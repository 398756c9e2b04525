package jobrecord

import (
	"strings"
	"testing"
	"time"
)

func problemAt(t *testing.T, r Record, now time.Time, running bool) string {
	t.Helper()
	s, _ := Summarize(reparse(t, r))
	return s.Problem(now, running)
}

// playRuns returns the record of a history. A digit is a run with that exit code, ? a run without an end, and a blank the next period.
func playRuns(t *testing.T, s Schedule, history string) (r Record, now time.Time) {
	now = friday
	for i, step := range history {
		if step == ' ' {
			now = now.Add(s.Every)
			continue
		}
		run := ExtraRun(&r, s, now)
		run.Started, run.Token = now, uint64(i+1)
		r.Put(s, run)
		if step != '?' {
			EndRun(&r, run, time.Millisecond, new(int(step-'0')))
		}
		r = reparse(t, r)
	}
	return r, now
}

func TestOnlySuccessClearsFailure(t *testing.T) {
	const failed, lost = "failed with exit code 3", "lost its lock before it finished"
	for history, want := range map[string]string{
		"?": "", "0 ?": "", "3 0": "", "3 0 ?": "", "30 ?": "", "30?": "", "3 0?": "", "030?": "",
		"3 ?": failed, "3?": failed, "0 13?": failed, "03?": failed, "03 ?": failed, "? ?": lost, "??": lost,
	} {
		for _, s := range []Schedule{{Every: time.Hour}, {Every: 100 * time.Millisecond, Floating: true}} {
			r, now := playRuns(t, s, history)
			if got := problemAt(t, r, now, true); got != want {
				t.Errorf("after the runs %q every %v, Problem = %q, want %q", history, s.Every, got, want)
			}
		}
	}
}

func TestRetryOfOldCallerKeepsFailure(t *testing.T) {
	r, now := playRuns(t, Schedule{Every: time.Hour}, "3?")
	r.Last().replaced = nil
	if got, want := problemAt(t, r, now, true), "failed in its previous attempt"; got != want {
		t.Errorf("Problem = %q, want %q", got, want)
	}
}

func TestOverlappingRunsOfOneLeaderAreNoFailure(t *testing.T) {
	r, now := playRuns(t, Schedule{Every: time.Hour, Floating: true}, "0 ? ?")
	for i := range r.Runs {
		r.Runs[i].Under, r.Runs[i].Token = "scheduler", 7
	}
	if got := problemAt(t, r, now, true); got != "" {
		t.Errorf("Problem = %q, want none", got)
	}
}

func TestLateJobIsLateAgainAfterPause(t *testing.T) {
	for _, hasRun := range []bool{false, true} {
		var r Record
		s := declareAt(t, &r, "0 0 * * *", friday.Add(time.Minute))
		if hasRun {
			r = Record{}
			callAt(t, &r, s, friday)
		}
		now := friday.Add(day + time.Hour)
		for range 2 {
			StartPause(&r, now, 0, "ops", "")
			if got := problemAt(t, r, now, false); got != "" {
				t.Errorf("during the pause, Problem = %q, want none", got)
			}
			EndPause(&r, now.Add(time.Minute), false)
			now = now.Add(time.Hour)
			if got := problemAt(t, r, now, false); !strings.HasPrefix(got, "is late for its run of 2027-01-02") {
				t.Errorf("after the pause (earlier run: %t), Problem = %q, want the job late for January 2", hasRun, got)
			}
		}
		callAt(t, &r, s, now)
		if got := problemAt(t, r, now, false); got != "" {
			t.Errorf("after a run, Problem = %q, want none", got)
		}
	}
}

func TestLastSuccessOutlivesItsRun(t *testing.T) {
	for _, history := range []string{"0", "03", "0" + strings.Repeat(" 3", MaxRuns+1)} {
		r, _ := playRuns(t, Schedule{Every: time.Hour}, history)
		if s, _ := Summarize(r); !s.LastSuccess.Equal(friday.Add(time.Millisecond)) {
			t.Errorf("after the runs %q, LastSuccess = %v, want the end of the first run", history, s.LastSuccess)
		}
	}
}

func TestLostRunWithCauseHasNoEndForOlderVersions(t *testing.T) {
	r, now := playRuns(t, Schedule{Every: time.Hour}, "?")
	RecordLoss(&r, 1, CauseTimeLimit, time.Minute)
	const want = `"ended":null,"exit":null,"cause":"time_limit","duration_ms":60000`
	if value, _ := r.Encode(); !strings.Contains(string(value), want) {
		t.Errorf("the record is %s, want it to contain %s", value, want)
	}
	if got := problemAt(t, r, now, true); got != "was stopped, because it reached its time limit" {
		t.Errorf("Problem = %q, want the time limit named", got)
	}
}

func TestAccessorsAcceptJobThatNeverRan(t *testing.T) {
	var declared Record
	s := declareAt(t, &declared, "0 0 * * *", friday)
	for _, r := range []Record{{}, declared} {
		r.Correct(nil, Clock{Now: friday, Moved: time.Hour})
		last, hasRun := r.LastRun()
		_, missed := r.Missed(friday)
		_, isDue := r.Next(s, friday, true)
		for name, got := range map[string]bool{
			"has a run": hasRun, "has succeeded": last.Succeeded(), "has missed a period": missed > 0, "is not due": !isDue,
			"is paused": r.Paused(friday), "is paused indefinitely": r.Pause.Indefinite(),
			"has a backoff": RetryPolicy{Attempts: 2}.Remaining(&r, s, friday) > 0,
		} {
			if got {
				t.Errorf("a job that never ran %s, want the opposite", name)
			}
		}
	}
}
