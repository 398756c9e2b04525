package jobrecord

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestIntervalJobRunsOncePerPeriodForCallersWithDifferentPhases checks that callers with different phases run once in each period of a
// floating schedule, and that no period is missed as long as one caller calls in time.
func TestIntervalJobRunsOncePerPeriodForCallersWithDifferentPhases(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Schedule{
			Every:    time.Duration(rapid.SampledFrom([]int{10, 1000, 3_600_000}).Draw(t, "every")) * time.Millisecond,
			Floating: true,
		}
		phases := rapid.SliceOfN(rapid.Float64Range(0, 0.999), 1, 4).Draw(t, "phases")
		var r Record
		var ran []time.Time
		begin := periodEpoch.AddDate(50, 0, 0)
		const periods = 30
		for n := range periods * 100 { // a hundredth of a period at a time
			at := begin.Add(time.Duration(n) * s.Every / 100)
			for _, phase := range phases {
				if int(phase*100) != n%100 {
					continue
				}
				run, due := r.Next(s, at, false)
				if !due {
					continue
				}
				if run.Missed > 0 {
					t.Fatalf("the run at %v records %d missed periods, want 0", at, run.Missed)
				}
				r.Put(s, run)
				ran = append(ran, at)
			}
		}
		if n := len(ran); n < periods-2 || n > periods+1 {
			t.Fatalf("the job ran %d times in %d periods, want %d to %d", n, periods, periods-2, periods+1)
		}
		for i := 1; i < len(ran); i++ {
			if gap := ran[i].Sub(ran[i-1]); gap < s.Every/2 {
				t.Fatalf("two runs are %v apart, want at least %v", gap, s.Every/2)
			}
		}
	})
}
