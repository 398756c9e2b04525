package shardworker

import (
	"testing"
	"time"
)

func TestOnlyRepeatedlyUnhealthyWorkerIsPutOnProbation(t *testing.T) {
	w, now := &Worker{retries: make([]retryState, 1)}, time.Now()
	for _, step := range []struct {
		after, want time.Duration
	}{{0, 0}, {time.Minute, probationTime}, {probationTime + time.Minute, probationTime}, {time.Hour, 0}} {
		now = now.Add(step.after)
		w.recordUnhealthy(now)
		if got := max(w.retries[0].probationEnd.Sub(now), 0); got != step.want {
			t.Errorf("leaving %v after the previous departure causes a probation of %v, want %v", step.after, got, step.want)
		}
	}
}
