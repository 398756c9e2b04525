package jobrecord

import (
	"strings"
	"testing"
	"time"
)

func TestAdvicePromisesRetryOnlyIfCallerWouldStartIt(t *testing.T) {
	daily := Schedule{Every: 24 * time.Hour}
	start := daily.Period(friday).Begin
	pausedAt, now := start.Add(time.Minute), start.Add(time.Hour)
	for _, c := range []struct {
		name   string
		change func(*Record)
		want   bool
	}{
		{"no pause", func(*Record) {}, true},
		{"an expired pause", func(r *Record) { StartPause(r, pausedAt, time.Minute, "ann", "") }, false},
		{"a resumed pause", func(r *Record) {
			StartPause(r, pausedAt, 0, "ann", "")
			EndPause(r, pausedAt.Add(time.Minute), false)
		}, false},
		{"an active pause", func(r *Record) { StartPause(r, pausedAt, 0, "ann", "") }, false},
	} {
		var r Record
		run, _ := r.Next(daily, start, true)
		run.Started, run.Token, run.MaxAttempts = start, 1, 3
		r.Put(daily, run)
		EndRun(&r, run, time.Second, new(3))
		c.change(&r)
		s, _ := Summarize(r)
		advice := s.Advise(now, false).Run
		_, isRetried := r.Next(daily, now, true)
		if isPromised := strings.Contains(advice, "a retry may still follow"); isPromised != c.want || isRetried != c.want {
			t.Errorf("%s: the advice is %q, and a caller retries: %t; want a promise and a retry: %t", c.name, advice, isRetried, c.want)
		}
	}
}
