package jobplan

import (
	"errors"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// friday is a due time of the schedule weekdays.
var friday = time.Date(2027, time.January, 1, 2, 30, 0, 0, time.UTC)

func weekdays() *api.PlanRunRequest { return &api.PlanRunRequest{Name: "backup", Cron: "30 2 * * 1-5"} }

type failer interface{ Fatalf(string, ...any) }

// job is a job's record and lock on a cell whose clock moves only when told. It is also the once.Cell and once.Lock of a Go caller.
type job struct {
	record []byte
	token  uint64
	now    time.Time
	exits  []int // of the next runs, which take a second each; later runs succeed
}

func (j *job) TryLock() (once.Lock, uint64, error) {
	j.token++
	return j, 0, nil
}

func (j *job) Lock() (once.Lock, error) {
	j.token++
	return j, nil
}

func (j *job) Pause(d time.Duration) error {
	j.now = j.now.Add(d)
	return nil
}

func (j *job) Write(record []byte) error {
	j.record = record
	return nil
}

func (j *job) Run(once.Run) (e once.Ending) {
	j.now = j.now.Add(time.Second)
	if len(j.exits) > 0 {
		e.Exit, j.exits = j.exits[0], j.exits[1:]
	}
	return e
}

func (j *job) Read() ([]byte, error) { return j.record, nil }
func (j *job) Clock() once.Clock     { return once.Clock{Now: j.now} }
func (j *job) Token() uint64         { return j.token }
func (j *job) Since() time.Time      { return j.now }
func (j *job) Unlock()               {}

// ask sends a request and writes the planned record, as a client does. It also prepares q for the call's next request.
func (j *job) ask(t failer, q *api.PlanRunRequest) *api.PlanRunResponse {
	plan, err := Plan(q, &api.KeyValue{Value: j.record}, &api.CellClock{UnixMs: j.now.UnixMilli()})
	if err != nil {
		t.Fatalf("Plan of {%v} failed: %v", q, err)
	}
	if plan.Record != nil {
		j.record = plan.Record
	}
	q.State, q.Ended, q.ExitCode, q.DurationMs = plan.State, false, 0, 0
	return plan
}

// call is the loop of a client whose clock is ahead by skew. It returns the first skew that a response reports.
func (j *job) call(t failer, q *api.PlanRunRequest, skew time.Duration) (reported time.Duration) {
	for j.token++; ; {
		q.Token, q.CalledUnixMs = j.token, uint64(j.now.Add(skew).UnixMilli())
		plan := j.ask(t, q)
		if reported == 0 {
			reported = time.Duration(plan.SkewMs) * time.Millisecond
		}
		switch plan.Action {
		case api.PlanRunResponse_RUN:
			q.Ended, q.ExitCode, q.DurationMs = true, int32(j.Run(once.Run{}).Exit), 1000
		case api.PlanRunResponse_WAIT:
			j.now = j.now.Add(fromMillis(plan.DelayMs))
			j.token++
		default:
			return reported
		}
	}
}

func (j *job) pause(t failer, d time.Duration) {
	r, err := jobrecord.Parse(j.record)
	if err == nil && r.Last() != nil {
		jobrecord.StartPause(&r, j.now, d, "ann", "migration")
		j.record, err = r.Encode()
	}
	if err != nil {
		t.Fatalf("pausing the job failed: %v", err)
	}
}

// endLastRun gives the last run an end that only conch once and conch cron record.
func (j *job) endLastRun(t failer, cause string, attempt int) {
	r, err := jobrecord.Parse(j.record)
	if last := r.Last(); err == nil && last != nil {
		last.Ended, last.Exit, last.Cause, last.Attempt = nil, nil, cause, attempt
		j.record, err = r.Encode()
	}
	if err != nil {
		t.Fatalf("changing the last run failed: %v", err)
	}
}

func TestServerPlansWriteSameJobRecordsAsGoClient(t *testing.T) {
	requests := []*api.PlanRunRequest{
		weekdays(), {Cron: "*/5 * * * *", Tz: "Europe/Rome", GraceMs: 5000}, {Cron: "@daily", Tz: "Asia/Tokyo"},
		{EveryMs: 86_400_000, AtMs: 9_000_000, Tz: "America/New_York"}, {EveryMs: 60_000, GraceMs: 1000},
	}
	rapid.Check(t, func(t *rapid.T) {
		planned := &job{now: friday}
		for range 6 {
			q := proto.CloneOf(rapid.SampledFrom(requests).Draw(t, "schedule"))
			q.Name, q.Host, q.User = "backup", "a", "ann"
			q.Retry, q.Attempts = rapid.Bool().Draw(t, "retry"), rapid.Uint32Range(0, 3).Draw(t, "attempts")
			skew := rapid.SampledFrom([]time.Duration{0, 0, -time.Second, time.Minute, -time.Hour}).Draw(t, "skew")
			gap := rapid.SampledFrom([]time.Duration{0, 3 * time.Second, time.Hour, 24 * time.Hour, 100 * time.Hour}).Draw(t, "gap")
			if rapid.IntRange(0, 4).Draw(t, "pause") == 0 {
				planned.pause(t, 30*time.Hour)
			}
			cause := rapid.SampledFrom([]string{"", "", jobrecord.CauseNotStarted, jobrecord.CauseExpired}).Draw(t, "cause")
			if cause != "" {
				planned.endLastRun(t, cause, rapid.IntRange(1, 3).Draw(t, "attempt"))
			}
			planned.now, planned.exits = planned.now.Add(gap), rapid.SliceOfN(rapid.IntRange(0, 2), 0, 4).Draw(t, "exits")
			local := *planned
			s, _ := decodeSchedule(q)
			caller := once.Caller{Cell: &local, Schedule: s, Retry: q.Retry, Attempts: int(q.Attempts), Host: "a", User: "ann"}
			caller.Now = func() time.Time { return local.now.Add(skew) }
			var skewError *once.ClockSkewError
			isMoved := errors.As(caller.Call(), &skewError)
			reported := planned.call(t, q, skew)
			if string(planned.record) != string(local.record) {
				t.Fatalf("the plans wrote the record\n%s\nwant the Go caller's record\n%s", planned.record, local.record)
			}
			if isMoved && reported != skewError.Skew {
				t.Fatalf("the plan reports a clock skew of %v, want the Go caller's %v", reported, skewError.Skew)
			}
		}
	})
}

func TestSuccessfulRetryKeepsLastFailureInJobRecord(t *testing.T) {
	j, q := &job{now: friday, exits: []int{3, 4}}, weekdays()
	q.Attempts, q.Host = 3, "a"
	j.call(t, q, 0)
	r, err := once.Parse(j.record)
	if err != nil || !r.Last().Succeeded() {
		t.Fatalf("Parse of the record %s returned the error %v, want no error and a last run that succeeded", j.record, err)
	}
	failure := jobrecord.ReplacedFailure(r.Last())
	if failure == nil {
		t.Fatalf("the record is %s, want it to keep the replaced failure", j.record)
	}
	if failure.Host != "a" || *failure.Exit != 4 {
		t.Errorf("the record is %s, want the replaced failure with exit code 4 on a", j.record)
	}
}

func TestCallersOfOneJobShareRetryLimitAndBackoff(t *testing.T) {
	j := &job{now: friday}
	a, b := weekdays(), weekdays()
	a.Attempts, b.Attempts = 2, 2
	expect := func(q *api.PlanRunRequest, token uint64, action api.PlanRunResponse_Action, delayMillis uint64) *api.PlanRunResponse {
		t.Helper()
		q.Token = token
		plan := j.ask(t, q)
		if plan.Action != action || plan.DelayMs != delayMillis {
			t.Fatalf("the plan is {%v}, want the action %v with a delay of %d ms", plan, action, delayMillis)
		}
		return plan
	}
	expect(a, 1, api.PlanRunResponse_RUN, 0)
	if plan := expect(b, 0, api.PlanRunResponse_WAIT, 0); fromMillis(plan.WaitMs) != 72*time.Hour {
		t.Errorf("Friday's call waits for %d ms, want 72 hours", plan.WaitMs)
	}
	if plan := expect(weekdays(), 0, api.PlanRunResponse_DONE, 0); plan.Run.GetToken() != 1 || plan.Run.GetExited() {
		t.Errorf("a call without retries is skipped for the run {%v}, want the unfinished run with token 1", plan.Run)
	}
	a.Ended, a.ExitCode = true, 3
	expect(a, 1, api.PlanRunResponse_WAIT, 1500)
	j.now = j.now.Add(300 * time.Millisecond)
	expect(b, 2, api.PlanRunResponse_WAIT, 700)
	if plan := expect(b, 3, api.PlanRunResponse_RUN, 0); plan.Run.GetAttempt() != 2 {
		t.Errorf("the second run is {%v}, want attempt 2", plan.Run)
	}
	expect(b, 0, api.PlanRunResponse_DONE, 0) // The last attempt has lost its lock.
	expect(a, 4, api.PlanRunResponse_DONE, 0)
	j.now = friday.Add(72 * time.Hour)
	if plan := expect(a, 5, api.PlanRunResponse_DONE, 0); plan.Run.GetToken() != 3 {
		t.Errorf("on Monday, Friday's call gets the run {%v}, want token 3", plan.Run)
	}
	j.pause(t, 0)
	pause := expect(weekdays(), 6, api.PlanRunResponse_PAUSED, 0).Pause
	if pause.GetReason() != "migration" || pause.GetUntilUnixMs() != 0 {
		t.Errorf("the pause is {%v}, want the reason \"migration\" and no end", pause)
	}
}

func TestRemovedJobIsNeitherRecordedNorRetried(t *testing.T) {
	j, q := &job{now: friday}, weekdays()
	q.Retry, q.Token = true, 1
	for range 2 { // The first write has failed, so the client asks again.
		if plan := j.ask(t, q); plan.Action != api.PlanRunResponse_RUN {
			t.Fatalf("the plan for a job without a record is {%v}, want the action RUN", plan)
		}
		j.record = nil
	}
	q.Ended, q.ExitCode = true, 1
	ended := j.ask(t, q)
	q.Token = 2
	again := j.ask(t, q)
	if ended.Action != api.PlanRunResponse_DONE {
		t.Errorf("the plan for the failed run of a removed job is {%v}, want the action DONE", ended)
	}
	if again.Action != api.PlanRunResponse_DONE {
		t.Errorf("the next plan for the removed job is {%v}, want the action DONE", again)
	}
	if j.record != nil {
		t.Errorf("the removed job has the record %s, want none", j.record)
	}
}

func TestLateResultReplacesLossButNoLaterAttempt(t *testing.T) {
	for _, isRepeated := range []bool{false, true} {
		j, q := &job{now: friday, token: 1}, weekdays()
		q.Token, q.Attempts = 1, 2
		j.ask(t, q)
		r, _ := jobrecord.Parse(j.record)
		jobrecord.RecordLoss(&r, 1, jobrecord.CauseExpired, time.Minute)
		j.record, _ = r.Encode()
		if isRepeated {
			rival := weekdays()
			rival.Token, rival.Attempts, j.now = 2, 2, friday.Add(time.Hour)
			j.ask(t, rival)
		}
		q.Ended, q.DurationMs = true, 1000
		plan := j.ask(t, q)
		r, _ = jobrecord.Parse(j.record)
		switch last := r.Last(); {
		case isRepeated && (plan.Record != nil || last.Token != 2):
			t.Errorf("the record is %s, want the second attempt unchanged", j.record)
		case !isRepeated && (!last.Succeeded() || last.Cause != "" || last.DurationMillis != 0):
			t.Errorf("the record is %s, want a success without the details of a loss", j.record)
		}
	}
}

func TestInvalidPlanRequestsAreRejected(t *testing.T) {
	type request = api.PlanRunRequest
	clock := &api.CellClock{UnixMs: friday.UnixMilli()}
	if _, err := Plan(weekdays(), nil, clock); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*request){
		"name: ":                           func(q *request) { q.Name = "" },
		`cron "0 0 30 2 *": never due`:     func(q *request) { q.Cron = "0 0 30 2 *" },
		"cron or every_ms is required":     func(q *request) { q.Cron = "" },
		"remove every_ms and at_ms":        func(q *request) { q.AtMs = 1 },
		"every_ms: got 999":                func(q *request) { q.Cron, q.EveryMs = "", 999 },
		"at_ms: got 86400000":              func(q *request) { q.Cron, q.EveryMs, q.AtMs = "", 1000, 86_400_000 },
		"grace_ms: got 999":                func(q *request) { q.GraceMs = 999 },
		`tz: the time zone "Local"`:        func(q *request) { q.Tz = "Local" },
		`tz: unknown time zone "Europe"`:   func(q *request) { q.Tz = "Europe" },
		"attempts: got 4294967295":         func(q *request) { q.Attempts = 1<<32 - 1 },
		"before the year 10000":            func(q *request) { q.CalledUnixMs = uint64(friday.UnixMicro()) },
		"token: must be the token":         func(q *request) { q.Ended = true },
		"require ended":                    func(q *request) { q.ExitCode = 1 },
		"must be at most 100 years":        func(q *request) { q.Ended, q.Token, q.DurationMs = true, 1, 1<<63 },
		"state: must be empty, or the sta": func(q *request) { q.State = "x" },
	} {
		q := weekdays()
		change(q)
		if _, err := Plan(q, nil, clock); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Plan returned the error %v, want one that contains %q", err, want)
		}
	}
	_, err := Plan(weekdays(), &api.KeyValue{Value: []byte("42")}, clock)
	if err == nil || !strings.Contains(err.Error(), "not a job record") {
		t.Errorf("Plan with the stored value 42 returned the error %v, want one that contains \"not a job record\"", err)
	}
}

func TestSkippedDueTimeOfLibraryIsReportedUntilManualRun(t *testing.T) {
	j := &job{now: friday}
	skippedDue := func() time.Time {
		r, _ := jobrecord.Parse(j.record)
		s, _ := jobrecord.Summarize(r)
		return s.SkippedDue(j.now)
	}
	j.call(t, weekdays(), 0)
	j.now = friday.Add(2 * time.Hour)
	j.call(t, weekdays(), 0)
	if due := skippedDue(); !due.IsZero() {
		t.Errorf("after a second call with the same schedule, %v is reported as skipped, want nothing", due)
	}
	j.call(t, &api.PlanRunRequest{Name: "backup", Cron: "30 4 * * *"}, 0)
	if due := skippedDue(); !due.Equal(j.now) {
		t.Errorf("after a call with another schedule, %v is reported as skipped, want %v", due, j.now)
	}
	manual := once.Caller{Cell: j, Extra: true, Now: j.Since}
	if err := manual.Call(); err != nil || !skippedDue().IsZero() {
		t.Errorf("the manual run returned %v, and %v is reported as skipped, want no error and no skip", err, skippedDue())
	}
}

func TestPlannedRecordKeepsUnknownFields(t *testing.T) {
	stored := &api.KeyValue{Value: []byte(`{"every_ms":60000,"future":[1],"runs":[{"end":"2026-01-01T00:00:00Z","token":1,"future":2}]}`)}
	clock := &api.CellClock{UnixMs: time.Date(2026, time.January, 2, 0, 0, 0, 0, time.UTC).UnixMilli()}
	for _, q := range []*api.PlanRunRequest{{Token: 1, Ended: true}, {Token: 2}} {
		q.Name, q.EveryMs = "job", 3_600_000
		plan, err := Plan(q, stored, clock)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{`"future":[1]`, `"future":2`} {
			if !strings.Contains(string(plan.GetRecord()), want) {
				t.Errorf("the plan for {%v} has the record %s, want %s in it", q, plan.GetRecord(), want)
			}
		}
	}
}
