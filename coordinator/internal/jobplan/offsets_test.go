package jobplan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

func TestZoneGivenByOffsetsHasThePlansOfTheNamedZone(t *testing.T) {
	spring, fall := time.Date(2027, time.March, 14, 7, 0, 0, 0, time.UTC), time.Date(2027, time.November, 7, 6, 0, 0, 0, time.UTC)
	offsets := fmt.Sprintf("offsets:-18000,%d,-14400,%d,-18000", spring.Unix(), fall.Unix())
	for _, change := range []time.Time{spring, fall} {
		for _, every := range []time.Duration{2 * time.Hour, 24 * time.Hour} {
			named, unnamed := &job{}, &job{}
			for now := change.AddDate(0, 0, -1); now.Before(change.AddDate(0, 0, 1)); now = now.Add(30 * time.Minute) {
				ask := func(j *job, tz string) *api.PlanRunResponse {
					j.now = now
					j.token++
					return j.ask(t, &api.PlanRunRequest{
						Name: "backup", EveryMs: toMillis(every), AtMs: toMillis(150 * time.Minute), Tz: tz, Token: j.token,
					})
				}
				if got, want := ask(unnamed, offsets), ask(named, "America/New_York"); !proto.Equal(got, want) {
					t.Fatalf("every %v at %v: the plan is %v, want %v", every, now, got, want)
				}
			}
		}
	}
}

func TestInvalidOffsetsAreRejected(t *testing.T) {
	if _, err := decodeSchedule(&api.PlanRunRequest{EveryMs: 1000, Tz: "offsets:19800"}); err != nil {
		t.Fatal(err)
	}
	for list, want := range map[string]string{
		"":                               "a whole number",
		"0,5":                            "pairs of a time and an offset",
		"0" + strings.Repeat(",5,0", 64): "up to 63 pairs",
		"86401":                          "within 24 hours",
		"0,5,3600,5,0":                   "ascending order",
	} {
		_, err := decodeSchedule(&api.PlanRunRequest{EveryMs: 1000, Tz: offsetsPrefix + list})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the offsets %q give the error %v, want %q", list, err, want)
		}
	}
	_, err := decodeSchedule(&api.PlanRunRequest{Cron: "@daily", Tz: "offsets:0"})
	if err == nil || !strings.Contains(err.Error(), "use a name") {
		t.Errorf("a cron expression with offsets gives the error %v, want a request for a name", err)
	}
}
