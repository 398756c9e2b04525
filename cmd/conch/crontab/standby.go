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

	group    *group // nil before the first tick
	jobs     []Job
	lastTick time.Time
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

// startStandby queues for the lock, if the crontab is named.
func (s *Scheduler) startStandby() {
	if s.Locker == nil {
		return
	}
	b := &standby{events: make(chan lockEvent)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	s.standby = b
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
		hold, err := locker.Acquire(b.ctx, func(holder string) { send(lockEvent{holder: holder}) })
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
	b.failingSince, b.reported = time.Time{}, ""
	for i := range b.jobs {
		s.health.noteAllowed(&b.jobs[i])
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
	for i := range b.jobs {
		s.health.noteFailure(&b.jobs[i], err)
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
	if b.group == nil {
		b.group = newGroup(s.Open(&jobs[0]))
	}
	leftOut := 0
	for i := range jobs {
		job := &jobs[i]
		file.add(order{loadedJob: loadedJob{job: job}, group: b.group, lineCtx: b.ctx, isContested: new(atomic.Bool)}, job)
		grace := job.Schedule.Grace
		if due := job.Schedule.Period(now.Add(-grace)).Begin; b.isFailingFor(due) && due.Add(grace).After(b.lastTick) {
			s.health.noteLeftOut(job, false)
			leftOut++
		}
	}
	if leftOut > 0 {
		s.Warn("this replica could not run %s within the grace time, but another replica may have", report.Count(leftOut, "job"))
	}
	s.reconciler.setFile(file)
	b.jobs, b.lastTick = jobs, now
}

// isFailingFor reports whether the replica has been unable to reach the lock since a due time.
func (b *standby) isFailingFor(due time.Time) bool {
	return !b.failingSince.IsZero() && !due.Before(b.failingSince)
}

// returnToStandby ends the workers after a loss of the lock. It stops no command, because each run holds the lock of its own job.
func (s *Scheduler) returnToStandby() {
	s.Warn("warning: this replica has lost the crontab's lock, and starts no more runs: %s", s.Messages.DescribeError(s.term.hold.Err()))
	s.endTerm()
	for _, j := range s.jobs {
		j.cancel()
	}
	for _, g := range s.groups {
		g.isRetired.Store(true)
		g.store.Close()
	}
	s.jobs, s.groups, s.lastTick = nil, nil, time.Time{}
	s.startStandby()
	s.standby.failingSince = time.Now().Add(-sdk.DefaultTTL)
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
