package crontab

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/sleep"
	"github.com/conch-lock/conch/sdk"
)

// This file moves a replica of a named crontab between standing by and holding the crontab's lock. Only the scheduler's goroutine
// uses its state.

// deniedLockDelay is the time between two requests for a lock that the cluster denies.
const deniedLockDelay = 10 * time.Second

// standby is a replica's wait for the lock of its named crontab. A standby has no workers, because a worker would remember a due time,
// and run it under a new name after the takeover.
type standby struct {
	ctx    context.Context // ends with the wait
	cancel context.CancelFunc
	events chan lockEvent

	group *group
	jobs  atomic.Pointer[[]Job]
	noted time.Time // the time of the last noteLeftOut
	// failingSince is from when the replica may have been unable to reach the lock, or zero while it is in the queue.
	failingSince time.Time
	reported     string // the failure that was logged last
}

// lockEvent is a step of the wait for the lock. Exactly one field is set.
type lockEvent struct {
	holder string // the replica has joined the queue behind this host
	hold   Hold
	err    error
}

// updateRole makes the replica of a named crontab queue for the lock while it has jobs. Without jobs, it leaves the lock and the records
// to the other replicas, so that a failed mount retires nothing.
func (s *Scheduler) updateRole(jobs []Job) {
	switch hasRole := s.standby != nil || s.term != nil; {
	case s.Locker == nil:
	case len(jobs) > 0 && !hasRole:
		s.startStandby(jobs)
	case len(jobs) == 0 && hasRole:
		s.Warn("warning: the crontab has no jobs, so this replica runs none, and its jobs alert unless another replica has them: " +
			"to retire a job, use conch jobs rm")
		s.endStandby()
		s.endWorkers()
	}
}

// startStandby queues for the lock.
func (s *Scheduler) startStandby(jobs []Job) {
	b := &standby{events: make(chan lockEvent), group: newGroup(s.Open(&jobs[0]))}
	b.jobs.Store(&jobs)
	b.ctx, b.cancel = context.WithCancel(context.Background())
	s.standby, s.lastTick = b, time.Time{}
	s.workers.Go(func() { b.queue(s.Locker) })
}

// queue requests the lock until the scheduler has taken it over, or the wait has ended.
func (b *standby) queue(locker Locker) {
	send := func(e lockEvent) (isSent bool) {
		select {
		case b.events <- e:
			return true
		case <-b.ctx.Done():
			return false
		}
	}
	for b.ctx.Err() == nil {
		hold, err := b.acquire(locker, func(holder string) { send(lockEvent{holder: holder}) })
		if err == nil {
			if !send(lockEvent{hold: hold}) {
				hold.Release()
			}
			return
		}
		send(lockEvent{err: err})
		if IsDenial(err) {
			sleep.For(b.ctx, deniedLockDelay)
		} else {
			sleep.For(b.ctx, pollInterval)
		}
	}
}

// acquire is Locker.Acquire for a file that moves no job. The records can change during the wait.
func (b *standby) acquire(locker Locker, onQueued func(holder string)) (Hold, error) {
	if err := checkZones(b.ctx, b.group.store, *b.jobs.Load()); err != nil {
		return nil, err
	}
	hold, err := locker.Acquire(b.ctx, onQueued)
	if err != nil {
		return nil, err
	}
	if err := checkZones(b.ctx, b.group.store, *b.jobs.Load()); err != nil {
		hold.Release()
		return nil, err
	}
	return hold, nil
}

// lockEvents returns nil unless the replica stands by.
func (s *Scheduler) lockEvents() <-chan lockEvent {
	if s.standby == nil {
		return nil
	}
	return s.standby.events
}

// lockLost returns nil unless the replica is the holder.
func (s *Scheduler) lockLost() <-chan struct{} {
	if s.term == nil {
		return nil
	}
	return s.term.hold.Done()
}

// applyLockEvent reports whether the replica has become the holder, and so needs a tick.
func (s *Scheduler) applyLockEvent(e lockEvent) (isHolder bool) {
	b := s.standby
	if e.err != nil {
		s.noteLockFailure(e.err)
		return false
	}
	s.noteLeftOut(time.Now())
	b.failingSince, b.reported = time.Time{}, ""
	for _, job := range *b.jobs.Load() {
		s.health.noteAllowed(&job)
	}
	if e.hold == nil {
		s.Inform("standing by, because the replica on %s runs the crontab", report.Escape(e.holder))
		return false
	}
	s.Inform("this replica now runs the crontab")
	s.endStandby()
	s.term = s.startTerm(e.hold)
	return true
}

// noteLockFailure records that the replica is not in the lock's queue, and logs a new cause.
func (s *Scheduler) noteLockFailure(err error) {
	b := s.standby
	if b.failingSince.IsZero() { // A session notices that it is cut off only at the end of its TTL.
		b.failingSince = time.Now().Add(-sdk.DefaultTTL)
	}
	for _, job := range *b.jobs.Load() {
		s.health.noteFailure(&job, err)
	}
	cause := s.Messages.DescribeError(err)
	kind := cause
	if !IsDenial(err) { // The texts of one outage differ.
		kind = "outage"
	}
	if _, atStart := s.health.denials(); kind != b.reported && atStart == nil {
		s.Warn("warning: this replica cannot run the crontab until this is resolved: %s", cause)
	}
	b.reported = kind
}

func (s *Scheduler) endStandby() {
	if b := s.standby; b != nil {
		b.cancel()
		b.group.store.Close()
		s.standby = nil
	}
}

// tickStandby is the end of tick for a standby. The reconciler still reports the standby's own problems in the records.
func (s *Scheduler) tickStandby(jobs []Job, file loadedFile, now time.Time) {
	b := s.standby
	for i := range jobs {
		job := &jobs[i]
		file.add(order{job: job, group: b.group, lineCtx: b.ctx, isContested: new(atomic.Bool)}, job)
	}
	s.reconciler.setFile(file)
	b.jobs.Store(&jobs)
	s.noteLeftOut(now)
}

// noteLeftOut reports the due times whose grace time has ended since the last call, while the standby could not reach the lock.
func (s *Scheduler) noteLeftOut(now time.Time) {
	b, leftOut := s.standby, 0
	for _, job := range *b.jobs.Load() {
		grace := job.Schedule.Grace
		if due := job.Schedule.Period(now.Add(-grace)).Begin; b.isFailingFor(due) && due.Add(grace).After(b.noted) {
			s.health.noteLeftOut(&job, false)
			leftOut++
		}
	}
	if leftOut > 0 {
		s.Warn("this replica could not run %s within the grace time, but another replica may have", report.Count(leftOut, "job"))
	}
	b.noted = now
}

// isFailingFor reports whether the replica has been unable to reach the lock since a due time.
func (b *standby) isFailingFor(due time.Time) bool {
	return !b.failingSince.IsZero() && !due.Before(b.failingSince)
}

// returnToStandby queues again after a loss of the lock.
func (s *Scheduler) returnToStandby() {
	s.Warn("warning: this replica has lost the crontab's lock, and starts no more runs: %s", s.Messages.DescribeError(s.term.hold.Err()))
	jobs := s.term.latest.Load().jobs
	s.endWorkers()
	s.startStandby(jobs)
	s.standby.failingSince = time.Now().Add(-sdk.DefaultTTL)
}

// endWorkers ends the term and its workers. It stops no command, because each run holds the lock of its own job.
func (s *Scheduler) endWorkers() {
	s.endTerm()
	for _, j := range s.jobs {
		j.cancel()
	}
	for _, g := range s.groups {
		g.isRetired.Store(true)
		g.store.Close()
	}
	s.jobs, s.groups = nil, nil
}

// endTerm releases the crontab's lock if the replica holds it. The replica's runs continue.
func (s *Scheduler) endTerm() {
	if t := s.term; t != nil {
		t.cancel()
		s.workers.Go(t.hold.Release)
		s.term = nil
	}
}

// hasCall reports whether a call of a matching job is running.
func (s *Scheduler) hasCall(matches func(*Job) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, job := range s.running {
		if matches(job) {
			return true
		}
	}
	return false
}
