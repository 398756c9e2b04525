package once

import (
	"cmp"
	"errors"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// maxWriteAttempts limits how often a caller reads and writes the record while operators keep changing it.
const maxWriteAttempts = 10

// Cell is a Caller's interface to the cluster: the job's lock and its record.
type Cell interface {
	// TryLock acquires the lock if it is free. Otherwise l is nil, and holder is the holder's token, or 0 if unknown.
	TryLock() (l Lock, holder uint64, err error)
	// Lock blocks until it has acquired the lock.
	Lock() (Lock, error)
	// Read returns the current record, or no bytes if there is none.
	Read() ([]byte, error)
	// Pause sleeps for d. It returns early with an error if the call must end.
	Pause(d time.Duration) error
}

// Clocked is a Cell that also reports the cluster's clock, so that periods follow corrections of that clock.
// Without it, the only source of cluster time is Lock.Since.
type Clocked interface {
	Cell
	// Clock returns the cluster's clock as of the last Read.
	Clock() Clock
}

// Abortable is a Cell that can leave the lock's queue. Without it, a call that has queued before another call recorded the period's run
// waits until that run has ended.
type Abortable interface {
	Cell
	// LockUnless is like Lock, but calls check about once a second while it waits. If check returns an error, LockUnless withdraws its
	// request, releases the lock if it was granted meanwhile, and returns that error. check calls Read, and must not be running when
	// LockUnless returns.
	LockUnless(check func() error) (Lock, error)
}

// Lock is a job's lock while it is held.
type Lock interface {
	Token() uint64
	// Since returns when the lock was granted, on the cluster's clock.
	Since() time.Time
	// Write replaces the record if the lock is held; otherwise it returns ErrLost. It should return ErrChanged instead of
	// writing if the record has changed since the last Read or Write. Otherwise a run overwrites a pause that starts during the run.
	Write(record []byte) error
	// Run runs the command.
	Run(r Run) Ending
	Unlock()
}

// Amendable is a Lock that can record the result of a run even if the lock is lost after the run has ended. Without it, an outage at the
// end of a run makes the run count as lost, and a caller with Retry repeats the run.
type Amendable interface {
	Lock
	// Amend reads the record, calls change, and writes the record by compare-and-swap, unless change returns false. It does not check the
	// lock, because change affects only the run with the lock's token. It starts again if the record has changed, and retries in an outage
	// for the job's grace time. The lock's session must stay open meanwhile.
	Amend(change func(*Record) bool)
}

// maxStderrBytes is how much of Ending.Stderr a record keeps.
const maxStderrBytes = 2 << 10

// Ending describes how a run of the command ended.
type Ending struct {
	Exit  int
	Err   error // Call returns this error if the run is its last
	Lost  bool  // the lock was lost before the command ended
	Final bool  // the caller must exit, so no retry may follow
	// Stderr is the command's standard error, or the end of it. The record keeps the last 2 KiB if the run has failed.
	Stderr string
	// Output is the caller's own excerpt of the command's output. If it is set, the record keeps up to 8 KiB of it instead of Stderr.
	Output string
	// Cause is stored in the run unless the lock was lost; see [Run]. After "not_started", a later call within the schedule's Grace runs
	// the command even without Retry, so that cause must be certain.
	Cause string
}

// Caller makes one attempt to run a job.
type Caller struct {
	Cell       Cell
	Schedule   Schedule         // with Extra, only needed for a job that has never run and that conch cron has not declared
	Retry      bool             // retry until a run succeeds
	Extra      bool             // run now, even if the job already ran in this period
	Host, User string           // the caller, as stored in the record
	Now        func() time.Time // the caller's clock

	// Attempts implies Retry if it is positive, and limits the runs of all callers in one period.
	Attempts int
	// Join makes a call that would be skipped wait for the end of the period's run, so that [Skipped] has the run's result. A run
	// without an end time was lost. The Cell's Lock method should have no timeout.
	Join bool
	// RetryDelay is the shortest time between the end of a failed run and its repetition, whichever caller made that run.
	RetryDelay time.Duration
	// Keeps is stored in each run; see [Run].
	Keeps string
	// Requested says that User has asked for the Extra run from another machine.
	Requested bool
	// Replica says that a replica of conch cron makes the call. After a scheduled run of any other caller, the job no longer warns
	// that it has no replica.
	Replica bool

	state   jobrecord.CallState
	failure *Ending       // of the current call's latest run, if that has failed
	skew    time.Duration // the clock skew that has moved the current call into another period, or 0
}

// Call runs the command if it is due in this period, and returns the Err of its last run. It returns a [*Skipped] if the command
// is not due, and a [*ClockSkewError] if a wrong clock has moved the call into another period.
func (c *Caller) Call() error {
	c.state, c.failure, c.skew = jobrecord.CallState{}, nil, 0
	err := c.runUntilDone()
	var skipped *Skipped
	switch isSkipped := errors.As(err, &skipped); {
	case c.skew == 0, isSkipped && skipped.Pause != nil:
		return err
	case isSkipped:
		return &ClockSkewError{Skew: c.skew, Skipped: true}
	}
	return &ClockSkewError{Skew: c.skew, Err: err}
}

// runAndUnlock runs the command once if it is due, and releases the lock. The Run is zero if nothing was started.
func (c *Caller) runAndUnlock(lock Lock) (Run, Ending) {
	defer lock.Unlock()
	began := c.Now()
	r, run, err := c.recordStart(lock)
	for attempt := 1; errors.Is(err, ErrChanged) && attempt < maxWriteAttempts; attempt++ {
		r, run, err = c.recordStart(lock)
	}
	if err != nil {
		return Run{}, Ending{Err: err, Lost: errors.Is(err, ErrLost), Final: !errors.Is(err, ErrLost)}
	}
	e := lock.Run(run)
	if !e.Lost {
		c.recordEnd(lock, r, run, c.Now().Sub(began), e)
	}
	return run, e
}

// acquireLock acquires the job's lock. If the lock is held, the call is skipped if the job is paused, or is already running for
// the same period. The call waits for that run with Join, or if it may have to repeat the run.
func (c *Caller) acquireLock() (Lock, error) {
	if c.Extra {
		return c.Cell.Lock()
	}
	began := c.Now()
	lock, holder, err := c.Cell.TryLock()
	if lock != nil || err != nil {
		return lock, err
	}
	r, clock, err := c.readRecord()
	if err != nil {
		return nil, err
	}
	switch step := jobrecord.Plan(&r, c.describe(clock), c.state); {
	case step.Action == jobrecord.ActionPaused, !c.Join && step.Run != nil && step.Run.Token == holder:
		return nil, c.skip(&r, step)
	case c.Join:
		c.joinPeriod(&r, c.Schedule.Called(began, clock.Now))
	}
	return c.waitForLock()
}

// waitForLock queues for the job's lock. The call leaves the queue once it has nothing to run, unless it needs the result of another
// caller's run.
func (c *Caller) waitForLock() (Lock, error) {
	if cell, ok := c.Cell.(Abortable); ok && !c.Extra && !c.Join && c.failure == nil {
		return cell.LockUnless(c.checkStillDue)
	}
	return c.Cell.Lock()
}

// checkStillDue returns the call's result if the call has nothing more to run.
func (c *Caller) checkStillDue() error {
	r, clock, err := c.readRecord()
	if err != nil {
		return nil // The call keeps its place, and reads the record again once it has the lock.
	}
	if step := jobrecord.Plan(&r, c.describe(clock), c.state); step.Action != jobrecord.ActionWait {
		return c.skip(&r, step)
	}
	return nil
}

// describe returns the planner's view of the caller, without the lock.
func (c *Caller) describe(clock Clock) jobrecord.Call {
	call := c.settings()
	call.Called, call.Clock = c.Now(), clock
	return call
}

// settings returns the part of describe that no clock affects.
func (c *Caller) settings() jobrecord.Call {
	call := jobrecord.Call{
		Schedule: c.Schedule, Retry: c.Retry, Policy: jobrecord.RetryPolicy{Attempts: c.Attempts, MinDelay: c.RetryDelay},
		Replica: c.Replica, Host: c.Host, User: c.User, Keeps: c.Keeps,
	}
	switch {
	case c.Extra && c.Requested:
		call.Trigger = jobrecord.TriggerRequest
	case c.Extra:
		call.Trigger = jobrecord.TriggerManual
	}
	return call
}

// skip returns the result of a call whose step ends it without a run.
func (c *Caller) skip(r *Record, step jobrecord.Step) error {
	c.skew = cmp.Or(step.Skew, c.skew)
	switch {
	case step.Action == jobrecord.ActionPaused:
		return &Skipped{Pause: r.Pause}
	case step.Run != nil:
		return &Skipped{Run: *step.Run, Due: step.SkippedDue}
	case c.Extra:
		return ErrNone
	}
	return ErrPeriodEnded
}

// recordStart writes the start of the run that is due to the job's record. It returns the record as written.
func (c *Caller) recordStart(lock Lock) (Record, Run, error) {
	r, clock, err := c.readRecord()
	if err != nil {
		return r, Run{}, err
	}
	call := c.describe(clock)
	call.Token, call.Since = lock.Token(), lock.Since()
	step := jobrecord.Plan(&r, call, c.state)
	if step.IsChanged {
		err = writeRecord(lock, r)
	}
	if errors.Is(err, ErrChanged) || (err != nil && step.Action == jobrecord.ActionRun) { // A skip stands even if its note is missing.
		return r, Run{}, err
	}
	c.state = step.State
	switch step.Action {
	case jobrecord.ActionRun:
		c.skew = cmp.Or(step.Skew, c.skew)
		return r, *step.Run, nil
	case jobrecord.ActionWait:
		return r, Run{}, backoffError(step.Delay)
	}
	return r, Run{}, c.skip(&r, step)
}

// recordEnd writes how a run ended, and preserves the changes that operators made to the record r during the run. If the write
// fails, the run is reported as lost.
func (c *Caller) recordEnd(lock Lock, r Record, run Run, took time.Duration, e Ending) {
	run.Cause = e.Cause
	addResult := func(r *Record) bool {
		if !jobrecord.EndRun(r, run, took, &e.Exit) {
			return false
		}
		jobrecord.KeepStderr(r, run.Token, cmp.Or(e.Output, jobrecord.LastBytes(e.Stderr, maxStderrBytes)))
		return true
	}
	if amendable, ok := lock.(Amendable); ok {
		amendable.Amend(addResult)
		return
	}
	for range maxWriteAttempts {
		if !addResult(&r) || !errors.Is(writeRecord(lock, r), ErrChanged) {
			return
		}
		var err error
		r, _, err = c.readRecord()
		if err != nil {
			return
		}
	}
}

// readRecord returns the job's record, adjusted for corrections of the cluster's clock. It also returns that clock if the Cell
// reports it.
func (c *Caller) readRecord() (Record, Clock, error) {
	var clock Clock
	value, err := c.Cell.Read()
	if err != nil {
		return Record{}, clock, err
	}
	if cell, ok := c.Cell.(Clocked); ok {
		clock = cell.Clock()
	}
	r, err := Parse(value)
	r.Correct(c.Schedule.Zone, clock)
	return r, clock, err
}

func writeRecord(lock Lock, r Record) error {
	value, err := r.Encode()
	if err != nil {
		return err
	}
	return lock.Write(value)
}
