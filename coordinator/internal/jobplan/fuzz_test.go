package jobplan

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/testkit/jobfuzz"
)

// FuzzPlan checks that no record and no request makes a plan panic, or take much time or memory, and that a planned record is valid.
func FuzzPlan(f *testing.F) {
	for _, record := range jobfuzz.Seeds() {
		f.Add([]byte(record), "*/2 23 29 2 */7", "Australia/Lord_Howe", uint64(0), "", false)
		f.Add([]byte(record), "", "Europe/Rome", uint64(86_400_000), "1.1.1", true)
	}
	f.Add([]byte(`{"every_ms":60000,"runs":[{"end":"1026-01-01T00:00:00Z","token":1,"cron":"* * * * *","tz":"UTC"}]}`),
		"30 2 * * 1-5", "UTC", uint64(0), "", false)
	clock := &api.CellClock{UnixMs: jobfuzz.Now.UnixMilli(), MovedMs: jobfuzz.Moved.Milliseconds()}
	f.Fuzz(func(t *testing.T, record []byte, cron, zone string, everyMillis uint64, state string, ended bool) {
		q := &api.PlanRunRequest{Name: "job", Cron: cron, Tz: zone, EveryMs: everyMillis, State: state, Ended: ended, Token: 1, Attempts: 3}
		var plan *api.PlanRunResponse
		var err error
		jobfuzz.CheckCost(t, func() { plan, err = Plan(q, &api.KeyValue{Value: record}, clock) })
		if err != nil {
			return
		}
		if _, err := jobrecord.Parse(plan.GetRecord()); err != nil {
			t.Errorf("the planned record is invalid: %v", err)
		}
	})
}
