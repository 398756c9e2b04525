package jobplan

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestCallerThatSendsItsCurrentOffsetRunsDailyJobOncePerDay covers a client whose time zone has no name. Such a client names the zone of
// its current offset, which changes with daylight saving time.
func TestCallerThatSendsItsCurrentOffsetRunsDailyJobOncePerDay(t *testing.T) {
	rome, err := time.LoadLocation("Europe/Rome")
	if err != nil {
		t.Fatal(err)
	}
	spring, fall := time.Date(2027, time.March, 28, 0, 0, 0, 0, rome), time.Date(2027, time.October, 31, 0, 0, 0, 0, rome)
	for _, change := range []time.Time{spring, fall} {
		for _, at := range []time.Duration{0, 150 * time.Minute, 12 * time.Hour, 23*time.Hour + 30*time.Minute} {
			runTimes := func(zoneAt func(time.Time) string) (times []time.Time) {
				j := &job{}
				for j.now = change.AddDate(0, 0, -2); j.now.Before(change.AddDate(0, 0, 3)); j.now = j.now.Add(30 * time.Minute) {
					j.token++
					plan := j.ask(t, &api.PlanRunRequest{
						Name: "backup", EveryMs: toMillis(24 * time.Hour), AtMs: toMillis(at), Tz: zoneAt(j.now), Token: j.token,
					})
					if plan.GetAction() == api.PlanRunResponse_RUN {
						times = append(times, j.now)
					}
					if missed := plan.GetRun().GetMissed(); missed != 0 {
						t.Errorf("the run at %v has %d missed periods, want 0", j.now, missed)
					}
				}
				return times
			}
			want := runTimes(func(time.Time) string { return rome.String() })
			got := runTimes(func(now time.Time) string {
				_, seconds := now.Zone()
				return fmt.Sprintf("Etc/GMT-%d", seconds/3600)
			})
			if !slices.EqualFunc(got, want, time.Time.Equal) {
				t.Errorf("with periods that begin at %v, the job ran at %v, want %v as in the named zone", at, got, want)
			}
		}
	}
}
