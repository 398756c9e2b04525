// Package jobplan computes the responses to PlanRun. It asks [jobrecord.Plan] for clients in other languages, so that those
// need neither a cron parser nor the format of a job's record.
//
// A plan changes nothing. The client writes the planned record itself, in a transaction that checks the record's revision and,
// before a run, its lock. Nodes with different time zone data therefore cannot make the replicas diverge.
package jobplan

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// Plan returns a caller's next step. stored is the job's record, which is empty for a new job. An error means that the request or the
// record is invalid.
func Plan(q *api.PlanRunRequest, stored *api.KeyValue, clock *api.CellClock) (*api.PlanRunResponse, error) {
	call, err := decodeCall(q, clock)
	if err != nil {
		return nil, err
	}
	state, err := parseCallState(q.GetState())
	if err != nil {
		return nil, err
	}
	record, err := jobrecord.Parse(stored.GetValue())
	if err != nil {
		return nil, fmt.Errorf("key %q: %w; delete the key with conch kv del", jobrecord.KeyPrefix+q.GetName(), err)
	}
	record.Correct(call.Schedule.Zone, call.Clock)
	var step jobrecord.Step
	if q.GetEnded() {
		step = planEnd(&record, call, state, q)
	} else {
		step = jobrecord.Plan(&record, call, state)
	}
	response := encodeStep(step, &record, call)
	response.ModRevision = stored.GetModRevision()
	if step.IsChanged {
		response.Record, err = record.Encode()
	}
	return response, err
}

// planEnd adds the result of the caller's run to the record. It ends the call at once unless the caller may repeat the run.
func planEnd(r *jobrecord.Record, call jobrecord.Call, state jobrecord.CallState, q *api.PlanRunRequest) jobrecord.Step {
	step := jobrecord.Step{Action: jobrecord.ActionDone, State: state}
	for i := range r.Runs {
		if r.Runs[i].Token == call.Token {
			step.Run, step.IsChanged = &r.Runs[i], true
		}
	}
	if step.Run == nil { // The job was removed, or a later attempt has replaced the run.
		return step
	}
	exit := int(q.GetExitCode())
	step.Run.Cause = "" // After an outage, a reader may have taken the run for lost.
	jobrecord.EndRun(r, *step.Run, fromMillis(q.GetDurationMs()), &exit)
	jobrecord.KeepStderr(r, call.Token, "")
	call.Token = 0
	if delay, next := call.AfterFailure(*step.Run); jobrecord.Plan(r, call, next).Action == jobrecord.ActionWait {
		step.Action, step.Delay, step.State = jobrecord.ActionWait, delay, next
	}
	return step
}

func encodeStep(step jobrecord.Step, r *jobrecord.Record, call jobrecord.Call) *api.PlanRunResponse {
	response := &api.PlanRunResponse{Run: encodeRun(step.Run), SkewMs: step.Skew.Milliseconds(), State: formatCallState(step.State)}
	switch step.Action {
	case jobrecord.ActionRun:
		response.Action = api.PlanRunResponse_RUN
	case jobrecord.ActionWait:
		response.Action, response.DelayMs = api.PlanRunResponse_WAIT, toMillis(step.Delay)
		response.WaitMs = toMillis(jobrecord.LockTimeout(call.Schedule, call.Time()))
	case jobrecord.ActionDone:
		response.Action = api.PlanRunResponse_DONE
	case jobrecord.ActionPaused:
		response.Action, response.Pause = api.PlanRunResponse_PAUSED, encodePause(r.Pause)
	}
	return response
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
