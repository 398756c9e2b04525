package crontab

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/internal/issuerprobe"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
)

// IsDenial reports whether this replica can never work without a change: the cluster has definitely rejected a credential or a name,
// most nodes have another cluster key, or the records contradict the file. An outage is no denial, and neither is an unreadable
// credential, or an issuer that the node cannot reach.
func IsDenial(err error) bool {
	if unreachable, ok := errors.AsType[*sdk.UnreachableError](err); ok && errors.Is(err, clusterurl.ErrWrongKey) {
		isOutage := func(a sdk.Attempt) bool { return !errors.Is(a.Err, clusterurl.ErrWrongKey) }
		return 2*len(slices.DeleteFunc(slices.Clone(unreachable.Attempts), isOutage)) > len(unreachable.Attempts)
	}
	if errors.Is(err, errZoneMoved) {
		return true
	}
	var response *sdk.Error
	return errors.As(err, &response) && !errors.Is(err, issuerprobe.ErrFetchFailed) &&
		(response.Is(sdk.ErrUnauthenticated) || response.Is(sdk.ErrPermissionDenied))
}

// errCallsFail is the failure of a job whose record is readable. The calls log their own errors.
var errCallsFail = errors.New("its calls end before the command starts: see the log of conch cron")

// health collects what keeps this replica from running its jobs. It is safe for concurrent use.
type health struct {
	denialsChanged chan struct{} // tells the scheduler that denials may have another result
	changed        chan struct{} // tells the notifier that report may have another result

	mu          sync.Mutex
	jobs        []Job
	byJob       map[string]jobHealth // by name
	connections map[string]error     // by Job.Connection: a failure that concerns all its jobs, or nil after a response
	hasWorked   bool                 // the cluster has allowed a job since the start
}

// jobHealth is what is known about one job.
type jobHealth struct {
	isKnown    bool  // the cluster has responded to a request about the job
	failure    error // of the latest request, if it concerns only this job
	callsFail  bool  // a due time was left out although the record was readable, and no call has got through since
	leftOutFor error // why a due time was left out, until report has returned that
}

func newHealth() *health {
	return &health{denialsChanged: make(chan struct{}, 1), changed: make(chan struct{}, 1), connections: map[string]error{}}
}

// wake sends a value to a channel, unless one is waiting there.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// setJobs replaces the jobs, and forgets the others.
func (h *health) setJobs(jobs []Job) {
	h.mu.Lock()
	defer h.mu.Unlock()
	byJob, connections := make(map[string]jobHealth, len(jobs)), map[string]error{}
	for _, job := range jobs {
		byJob[job.Name], connections[job.Connection] = h.byJob[job.Name], h.connections[job.Connection]
	}
	h.jobs, h.byJob, h.connections = jobs, byJob, connections
	wake(h.changed)
}

// update changes what is known about a job or its connection.
func (h *health) update(job *Job, change func(j *jobHealth)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	j, isLoaded := h.byJob[job.Name]
	if !isLoaded {
		return
	}
	denials := func() [2]bool { return [2]bool{IsDenial(j.failure), IsDenial(h.connections[job.Connection])} }
	before := denials()
	change(&j)
	h.byJob[job.Name] = j
	if denials() != before {
		wake(h.denialsChanged)
	}
	wake(h.changed)
}

// noteFailure records that a request about a job has failed.
func (h *health) noteFailure(job *Job, err error) {
	h.update(job, func(j *jobHealth) {
		if run.IsOutage(err) || errors.Is(err, sdk.ErrUnauthenticated) {
			h.connections[job.Connection] = err
			return
		}
		j.failure, h.connections[job.Connection] = err, nil
	})
}

// noteAllowed records that the replica has access to a job.
func (h *health) noteAllowed(job *Job) {
	h.update(job, func(j *jobHealth) {
		j.isKnown, j.failure, h.connections[job.Connection], h.hasWorked = true, nil, nil, true
	})
}

// noteCall records that a call of a job has reached the job's lock.
func (h *health) noteCall(job *Job) { h.update(job, func(j *jobHealth) { j.callsFail = false }) }

// noteLeftOut records that a due time got no run on this replica. That counts only if something keeps the job from running.
func (h *health) noteLeftOut(job *Job, haveCallsFailed bool) {
	h.update(job, func(j *jobHealth) {
		j.callsFail = j.callsFail || haveCallsFailed
		j.leftOutFor = cmp.Or(h.failureOf(job, *j), j.leftOutFor)
	})
}

// failureOf returns what keeps a job from running, or nil. The caller must hold mu.
func (h *health) failureOf(job *Job, j jobHealth) error {
	err := cmp.Or(h.connections[job.Connection], j.failure)
	if err == nil && j.callsFail {
		return errCallsFail
	}
	return err
}

// isAccessUncertain reports whether a successful read is too little proof that a job is allowed, because a role may allow only reads.
func (h *health) isAccessUncertain(job *Job) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.hasWorked || IsDenial(h.byJob[job.Name].failure)
}

// denials returns the names of the denied jobs. If every job is denied, and none was ever allowed, atStart is the error of the first job.
func (h *health) denials() (denied map[string]bool, atStart error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	denied = map[string]bool{}
	var first error
	for _, job := range h.jobs {
		for _, err := range []error{h.connections[job.Connection], h.byJob[job.Name].failure} {
			if IsDenial(err) {
				denied[job.Name], first = true, cmp.Or(first, err)
			}
		}
	}
	if h.hasWorked || len(denied) < len(h.jobs) {
		return denied, nil
	}
	return denied, first
}

// jobReport is the state of a job for the notifier.
type jobReport struct {
	job       *Job
	failure   error // nil if the job works, or nothing is known yet
	isLeftOut bool  // a due time was left out since the previous report
	works     bool
}

// report returns the state of each job, in the order of the crontab.
func (h *health) report() (reports []jobReport) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.jobs {
		job := &h.jobs[i]
		j := h.byJob[job.Name]
		failure := h.failureOf(job, j)
		reports = append(reports, jobReport{job, cmp.Or(failure, j.leftOutFor), j.leftOutFor != nil, j.isKnown && failure == nil})
		j.leftOutFor = nil
		h.byJob[job.Name] = j
	}
	return reports
}

// denialCauses returns the warnings about denied jobs, by the name of the job whose record gets each. That is the first allowed job with
// the same connection settings, or else the first allowed job.
func denialCauses(jobs []Job, denied map[string]bool) map[string]string {
	firstAllowed, carriers := "", map[string]string{} // by Job.Connection
	for _, job := range jobs {
		if !denied[job.Name] {
			firstAllowed, carriers[job.Connection] = cmp.Or(firstAllowed, job.Name), cmp.Or(carriers[job.Connection], job.Name)
		}
	}
	names := map[string][]string{} // by carrier
	for _, job := range jobs {
		if denied[job.Name] && firstAllowed != "" {
			carrier := cmp.Or(carriers[job.Connection], firstAllowed)
			names[carrier] = append(names[carrier], job.Name)
		}
	}
	causes := map[string]string{}
	for carrier, list := range names {
		causes[carrier] = jobrecord.DenialCause(list[0])
		if len(list) > 1 {
			causes[carrier] = jobrecord.DenialCause(fmt.Sprintf("%s and %d more", list[0], len(list)-1))
		}
	}
	return causes
}
