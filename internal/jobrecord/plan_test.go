package jobrecord

import (
	"testing"
	"time"
)

// TestRetryThatPauseHasDroppedStaysDropped asks as a replica does after a deploy, which knows only the stored record.
func TestRetryThatPauseHasDroppedStaysDropped(t *testing.T) {
	minute := func(n int) time.Time { return friday.Add(time.Duration(n) * time.Minute) }
	pause := func(d time.Duration) func(*Record) {
		return func(r *Record) { StartPause(r, minute(1), d, "ann", "it hangs") }
	}
	resume := func(running bool) func(*Record) { return func(r *Record) { EndPause(r, minute(3), running) } }
	lose := func(cause string, n int) func(*Record) {
		return func(r *Record) { RecordLoss(r, 1, cause, minute(n).Sub(friday)) }
	}
	for _, c := range []struct {
		name  string
		steps []func(*Record)
		want  Action
	}{
		{"stopped without a pause", []func(*Record){lose(CauseBroken, 4)}, ActionRun},
		{"stopped during a pause", []func(*Record){pause(0), lose(CauseBroken, 2), resume(false)}, ActionDone},
		{"stopped on a dead host", []func(*Record){pause(0), resume(false)}, ActionDone},
		{"never started", []func(*Record){pause(0), lose(CauseNotStarted, 2), resume(false)}, ActionDone},
		{"stopped during a pause that expires", []func(*Record){pause(2 * time.Minute), lose(CauseBroken, 2)}, ActionDone},
		{"on a dead host during a pause that expires", []func(*Record){pause(2 * time.Minute)}, ActionDone},
		{"lost after the job was resumed", []func(*Record){pause(0), resume(true), lose(CauseExpired, 4)}, ActionRun},
		{"lost after the pause expired", []func(*Record){pause(2 * time.Minute), lose(CauseExpired, 4)}, ActionRun},
	} {
		t.Run(c.name, func(t *testing.T) {
			schedule, _ := ParseCron("@daily", nil)
			callAt := func(now time.Time, token uint64) Call {
				return Call{Schedule: schedule, Policy: RetryPolicy{Attempts: 3}, Token: token, Called: now, Clock: Clock{Now: now}}
			}
			var r Record
			Plan(&r, callAt(friday, 1), CallState{})
			for _, step := range c.steps {
				step(&r)
				value, err := r.Encode()
				if err == nil {
					r, err = Parse(value)
				}
				if err != nil {
					t.Fatalf("storing the record failed: %v", err)
				}
			}
			now := minute(4).Add(5 * time.Second)
			summary, _ := Summarize(r)
			if got := summary.IsRetrying(now, false); got != (c.want == ActionRun) {
				t.Errorf("IsRetrying = %v, want it to agree with the action %d", got, c.want)
			}
			if got := Plan(&r, callAt(now, 2), CallState{}).Action; got != c.want {
				t.Errorf("the action in the same period is %d, want %d", got, c.want)
			}
			if got := Plan(&r, callAt(friday.Add(day), 3), CallState{}).Action; got != ActionRun {
				t.Errorf("the action at the next due time is %d, want a run", got)
			}
		})
	}
}
