package run

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// RequestTTL is how long after a [JobRequest] its run may start. The web UI has the same value in jobrun.js.
const RequestTTL = 15 * time.Second

// A hold of a job's lock is a [JobRequest] if its [CallLabel] has the value RequestLabelValue. ReasonLabel has the requester's reason.
const (
	RequestLabelValue = "request"
	ReasonLabel       = "reason"
)

// The reasons for which a request starts no run.
var (
	ErrRequestSatisfied = errors.New("a run has started since the request")
	ErrRequestExpired   = errors.New("the request has expired")
	ErrJobRemoved       = errors.New("the job was removed")
)

// JobRequest asks the replicas of conch cron to run a job now. The request is a short hold of the job's lock, and carries no command.
// Any run with a higher token satisfies the request, so one run starts however many replicas see it.
type JobRequest struct {
	Token   uint64    `json:"token"`   // the fencing token of the hold
	Granted time.Time `json:"granted"` // when the hold began, on the cluster's clock
	User    string    `json:"user"`    // the requester's user label, which the run stores
}

// Deadline returns the time on the cluster's clock from which the request starts no run.
func (q *JobRequest) Deadline() time.Time { return q.Granted.Add(RequestTTL) }

// Check returns nil if the request may start a run, and otherwise the reason. now is the time on the cluster's clock.
func (q *JobRequest) Check(r *once.Record, now time.Time) error {
	switch last, _ := r.LastRun(); {
	case !jobrecord.IsJob(r):
		return ErrJobRemoved
	case last.Token > q.Token:
		return ErrRequestSatisfied
	case !now.Before(q.Deadline()):
		return ErrRequestExpired
	}
	return nil
}

// lockForRequest acquires the job's lock if it is free and the request may still start a run. Otherwise it returns a busyError, and the
// scheduler decides about another try. The call never joins the queue, so it cannot outlast the request.
func (j *onceRun) lockForRequest() (once.Lock, error) {
	lock, holder, err := j.TryLock()
	if err != nil {
		return nil, err
	}
	if lock == nil {
		return nil, busyError{holder}
	}
	if err := j.checkRequest(); err != nil {
		j.discard(lock.(*jobLock).held)
		return nil, err
	}
	return lock, nil
}

// checkRequest returns nil if the request may start a run. The caller holds the job's lock, so no other run can start meanwhile.
func (j *onceRun) checkRequest() error {
	value, err := j.Read()
	if err != nil {
		return err
	}
	r, err := once.Parse(value)
	if err != nil {
		return err
	}
	now := j.clock.Now
	if now.Before(j.grantedAt) { // The requester relies on the time of the grant, and this node's clock may lag.
		now = j.grantedAt
	}
	if j.job.Requested.Check(&r, now) != nil {
		return busyError{}
	}
	return nil
}
