package backup

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

func TestJobIsDueUnlessBackupHasSuccessOfCurrentPeriod(t *testing.T) {
	daily, ran := jobrecord.Schedule{Every: 24 * time.Hour, Zone: time.UTC}, time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for name, tt := range map[string]struct {
		exit        *int
		age         time.Duration
		paused, due bool
	}{
		"succeeded in this period":     {exit: new(0), age: 23 * time.Hour},
		"succeeded in the last period": {exit: new(0), age: 24 * time.Hour, due: true},
		"paused in the last period":    {exit: new(0), age: 24 * time.Hour, paused: true, due: true},
		"failed":                       {exit: new(1), age: time.Hour, due: true},
		"running during the backup":    {age: time.Hour, due: true},
	} {
		var r jobrecord.Record
		r.Put(daily, jobrecord.Run{Period: daily.Period(ran), Attempt: 1, Started: ran, Exit: tt.exit})
		if tt.paused {
			jobrecord.StartPause(&r, ran.Add(time.Minute), 0, "", "")
		}
		if got := isJobDue(r, ran.Add(tt.age)); got != tt.due {
			t.Errorf("%s: isJobDue = %t, want %t", name, got, tt.due)
		}
	}
}
