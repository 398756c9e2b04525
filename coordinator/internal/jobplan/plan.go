// Package jobplan computes the responses to PlanRun. It applies the rules of package sdk/once for clients in other languages, so that
// those need neither a cron parser nor the format of a job's record.
//
// A plan changes nothing. The client writes the planned record itself, in a transaction that checks its lock and the record's
// revision. Nodes with different time zone data therefore cannot make the replicas diverge.
package jobplan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// planner holds the decoded input of one request, and the response under construction.
type planner struct {
	request  *api.PlanRunRequest
	schedule jobrecord.Schedule
	state    callState
	record   jobrecord.Record
	clock    jobrecord.Clock
	called   time.Time // the caller's clock
	response *api.PlanRunResponse
}

// Plan returns a caller's next step. stored is the job's record, which is empty for a new job. An error means that the request or the
// record is invalid.
func Plan(q *api.PlanRunRequest, stored *api.KeyValue, clock *api.CellClock) (*api.PlanRunResponse, error) {
	p, err := newPlanner(q, stored, clock)
	if err != nil {
		return nil, err
	}
	if q.GetEnded() {
		err = p.planEnd()
	} else {
		err = p.planStart()
	}
	p.response.State = p.state.String()
	return p.response, err
}

func newPlanner(q *api.PlanRunRequest, stored *api.KeyValue, clock *api.CellClock) (p *planner, err error) {
	p = &planner{
		request:  q,
		clock:    jobrecord.Clock{Now: time.UnixMilli(clock.GetUnixMs()), Moved: time.Duration(clock.GetMovedMs()) * time.Millisecond},
		called:   time.UnixMilli(int64(q.GetCalledUnixMs())),
		response: &api.PlanRunResponse{Action: api.PlanRunResponse_DONE, ModRevision: stored.GetModRevision()},
	}
	if q.GetCalledUnixMs() == 0 {
		p.called = p.clock.Now
	}
	if err := checkRequest(q); err != nil {
		return nil, err
	}
	p.schedule, err = decodeSchedule(q)
	if err != nil {
		return nil, err
	}
	p.state, err = parseCallState(q.GetState())
	if err != nil {
		return nil, err
	}
	p.record, err = jobrecord.Parse(stored.GetValue())
	if err != nil {
		return nil, fmt.Errorf("key %q: %w; delete the key with conch kv del", jobrecord.KeyPrefix+q.GetName(), err)
	}
	p.record.Correct(p.schedule.Zone, p.clock)
	return p, nil
}

// planStart decides whether the caller starts a run, waits or stops.
func (p *planner) planStart() error {
	run, due := p.dueRun()
	switch {
	case p.record.Paused(p.clock.Now):
		p.response.Action, p.response.Pause = api.PlanRunResponse_PAUSED, encodePause(p.record.Pause)
	case !due:
		p.response.Run = encodeRun(p.coveringRun())
		p.noteSkew()
		return p.planSkipNote()
	case p.request.GetToken() == 0:
		p.planWait(0)
	case run.Attempt > 1 && p.remainingBackoff() > 0:
		p.planBackoff(p.remainingBackoff())
	default:
		return p.planRun(run)
	}
	return nil
}

// planSkipNote has the holder of the lock record that its due time gets no run, if that is so.
func (p *planner) planSkipNote() (err error) {
	if p.request.GetToken() != 0 && jobrecord.NoteSkip(&p.record, p.schedule, p.schedule.Called(p.called, p.clock.Now)) {
		p.response.Record, err = p.record.Encode()
	}
	return err
}

// dueRun returns the run that the call may start, unless the job is paused.
func (p *planner) dueRun() (run jobrecord.Run, due bool) {
	retries := p.request.GetRetry() || p.request.GetAttempts() > 0
	run, due = p.record.Next(p.schedule, p.schedule.Called(p.called, p.clock.Now), retries)
	last := p.record.Last()
	switch {
	case !due:
		return run, false
	case p.state.periodUnixMillis != 0 && p.state.periodUnixMillis != run.Begin.UnixMilli():
		return run, false
	case last == nil: // If the call has already had a run under another lock, the job was removed.
		return run, p.state.ownToken == 0 || p.state.ownToken == p.request.GetToken()
	}
	return run, run.Attempt == 1 || jobrecord.HasAttemptsLeft(*last, int(p.request.GetAttempts()))
}

// coveringRun returns the recorded run of the call's period, or nil if there is none.
func (p *planner) coveringRun() *jobrecord.Run {
	if p.state.periodUnixMillis == 0 {
		return p.record.Last()
	}
	begin := time.UnixMilli(p.state.periodUnixMillis)
	return jobrecord.RunOfPeriod(&p.record, jobrecord.Period{Begin: begin, End: begin.Add(time.Millisecond)})
}

// remainingBackoff returns how long the call must wait before it repeats the last run. A call waits only once for each run, so that it
// advances even if the cluster's clock does not.
func (p *planner) remainingBackoff() time.Duration {
	if p.record.Last().Token == p.state.backedOffToken {
		return 0
	}
	return p.retryPolicy().Remaining(&p.record, p.schedule, p.clock.Now)
}

func (p *planner) retryPolicy() jobrecord.RetryPolicy {
	return jobrecord.RetryPolicy{Attempts: int(p.request.GetAttempts())}
}

// planBackoff tells the caller to wait before it repeats the last run, and binds the call to that run's period.
func (p *planner) planBackoff(delay time.Duration) {
	last := p.record.Last()
	p.state.periodUnixMillis, p.state.backedOffToken = last.Begin.UnixMilli(), last.Token
	p.planWait(delay)
}

// planWait tells the caller to sleep for delay, and then to wait for the lock.
func (p *planner) planWait(delay time.Duration) {
	p.response.Action, p.response.DelayMs = api.PlanRunResponse_WAIT, toMillis(delay)
	p.response.WaitMs = toMillis(jobrecord.LockTimeout(p.schedule, p.schedule.Called(p.called, p.clock.Now)))
}

// planRun tells the caller to record a run and to start it.
func (p *planner) planRun(run jobrecord.Run) (err error) {
	q := p.request
	run.Token, run.MaxAttempts = q.GetToken(), int(q.GetAttempts())
	run.Host, run.User = jobrecord.TruncateText(q.GetHost()), jobrecord.TruncateText(q.GetUser())
	run.At(p.called, p.clock)
	p.record.Put(p.schedule, run)
	p.noteSkew()
	p.state.periodUnixMillis, p.state.ownToken = run.Begin.UnixMilli(), run.Token
	p.response.Action, p.response.Run = api.PlanRunResponse_RUN, encodeRun(&run)
	p.response.Record, err = p.record.Encode()
	return err
}

// planEnd adds the result of the caller's run to the record, and decides whether the caller repeats the run.
func (p *planner) planEnd() (err error) {
	var run *jobrecord.Run
	for i := range slices.Backward(p.record.Runs) {
		if p.record.Runs[i].Token == p.request.GetToken() {
			run = &p.record.Runs[i]
			break
		}
	}
	if run == nil { // The job was removed during the run.
		return nil
	}
	exit := int(p.request.GetExitCode())
	jobrecord.EndRun(&p.record, *run, fromMillis(p.request.GetDurationMs()), &exit)
	jobrecord.KeepStderr(&p.record, run.Token, "")
	p.state.periodUnixMillis, p.state.ownToken = run.Begin.UnixMilli(), run.Token
	if _, due := p.dueRun(); due && !p.record.Paused(p.clock.Now) {
		p.planBackoff(p.retryPolicy().OwnBackoff(p.schedule, run.Attempt))
	}
	p.response.Run = encodeRun(run)
	p.response.Record, err = p.record.Encode()
	return err
}

// noteSkew reports the clock skew if it moves the call into another period.
func (p *planner) noteSkew() {
	if jobrecord.IsMovedBySkew(p.schedule, p.called, p.clock.Now) {
		p.response.SkewMs = p.called.UnixMilli() - p.clock.Now.UnixMilli()
	}
}

func encodeRun(run *jobrecord.Run) *api.JobRun {
	if run == nil {
		return nil
	}
	encoded := &api.JobRun{
		BeginUnixMs: run.Begin.UnixMilli(), EndUnixMs: run.End.UnixMilli(), StartedUnixMs: run.Started.UnixMilli(),
		Attempt: uint32(run.Attempt), Missed: uint32(run.Missed), Token: run.Token, Host: strings.ToValidUTF8(run.Host, ""),
	}
	if run.Exit != nil {
		encoded.Exited, encoded.ExitCode = true, int32(*run.Exit)
	}
	return encoded
}

func encodePause(pause *jobrecord.Pause) *api.JobPause {
	encoded := &api.JobPause{SinceUnixMs: pause.From.UnixMilli(), User: pause.User, Reason: pause.Reason}
	if !pause.Indefinite() {
		encoded.UntilUnixMs = pause.Until.UnixMilli()
	}
	return encoded
}
