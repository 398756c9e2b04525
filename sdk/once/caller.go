package once

import (
	"cmp"
	"errors"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// The backoff after a failed run doubles with each attempt, within these limits.
const (
	minRetryBackoff = time.Second
	maxRetryBackoff = 5 * time.Minute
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

// Ending describes how a run of the command ended.
type Ending struct {
	Exit  int
	Err   error // Call returns this error if the run is its last
	Lost  bool  // the lock was lost during the run
	Final bool  // the caller must exit, so no retry may follow
}

// Caller makes one attempt to run a job.
type Caller struct {
	Cell       Cell
	Schedule   Schedule         // not needed with Extra
	Retry      bool             // retry until a run succeeds
	Extra      bool             // run now, even if the job already ran in this period
	Host, User string           // the caller, as stored in the record
	Now        func() time.Time // the caller's clock

	skew time.Duration // the clock skew that has moved the current call into another period, or 0
}

// Call runs the command if it is due in this period, and returns the Err of its last run. It returns a [*Skipped] if the command
// is not due, and a [*ClockSkewError] if a wrong clock has moved the call into another period.
func (c *Caller) Call() error {
	c.skew = 0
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

// runUntilDone runs the command if it is due and, with Retry, repeats it until it succeeds.
func (c *Caller) runUntilDone() error {
	var last Ending
	lock, err := c.acquireLock()
	for isRetry := false; err == nil; isRetry = true {
		run, e := c.runAndUnlock(lock, isRetry)
		if errors.Is(e.Err, errNoRetry) {
			return last.Err
		}
		if last = e; !c.Retry || e.Final || e.Exit == 0 && !e.Lost {
			return e.Err
		}
		if err = c.Cell.Pause(c.retryBackoff(run.Attempt)); err == nil {
			lock, err = c.Cell.Lock()
		}
	}
	return err
}

// errNoRetry means that a failed run cannot be retried, because its period has ended, or the job was paused or removed.
var errNoRetry = errors.New("the job's failed run cannot be retried: its period has ended, or the job was paused or removed")

// runAndUnlock runs the command once if it is due, and releases the lock. If isRetry is set, it runs the command only for the
// period of the failed run.
func (c *Caller) runAndUnlock(lock Lock, isRetry bool) (Run, Ending) {
	defer lock.Unlock()
	began := c.Now()
	r, run, err := c.recordStart(lock, isRetry)
	for attempt := 1; errors.Is(err, ErrChanged) && attempt < maxWriteAttempts; attempt++ {
		r, run, err = c.recordStart(lock, isRetry)
	}
	if err != nil {
		return run, Ending{Err: err, Lost: errors.Is(err, ErrLost), Final: !errors.Is(err, ErrLost)}
	}
	e := lock.Run(run)
	if !e.Lost {
		c.recordEnd(lock, r, run, c.Now().Sub(began), e.Exit)
	}
	return run, e
}

// acquireLock acquires the job's lock. If the lock is held, the call is skipped if the job is paused, or is already running for
// the same period. With Retry the call waits for that run, because it may have to repeat the run.
func (c *Caller) acquireLock() (Lock, error) {
	if c.Extra {
		return c.Cell.Lock()
	}
	lock, holder, err := c.Cell.TryLock()
	if lock != nil || err != nil {
		return lock, err
	}
	r, clock, err := c.readRecord()
	if err != nil {
		return nil, err
	}
	called := c.Now()
	if r.Paused(cmp.Or(clock.Now, called)) {
		return nil, &Skipped{Pause: r.Pause}
	}
	if last := r.Last(); !c.Retry && last != nil && last.Token == holder && c.Schedule.Called(called, clock.Now).Before(last.End) {
		c.noteSkew(called, clock.Now)
		return nil, &Skipped{Run: *last}
	}
	return c.Cell.Lock()
}

// noteSkew makes Call return a ClockSkewError if the skew between the two clocks moves the call into another period.
func (c *Caller) noteSkew(called, cluster time.Time) {
	if jobrecord.IsMovedBySkew(c.Schedule, called, cluster) {
		c.skew = called.Sub(cluster)
	}
}

// recordStart determines which run is due, and writes its start to the job's record. It returns the record as written.
func (c *Caller) recordStart(lock Lock, isRetry bool) (Record, Run, error) {
	r, clock, err := c.readRecord()
	if err != nil {
		return r, Run{}, err
	}
	called, now := c.Now(), clock.Now
	if now.IsZero() {
		now = lock.Since()
	}
	run, err := c.dueRun(&r, called, now, isRetry)
	if err != nil {
		return r, run, err
	}
	run.Token, run.Host, run.User = lock.Token(), jobrecord.TruncateText(c.Host), jobrecord.TruncateText(c.User)
	run.At(called, clock)
	if !now.IsZero() {
		run.Started = now.UTC()
	}
	r.Put(c.Schedule, run)
	if err = writeRecord(lock, r); err == nil {
		c.noteSkew(called, now)
	}
	return r, *r.Last(), err
}

// dueRun returns the run that the call may start. called is the caller's time, and now is the cluster's time, if known.
func (c *Caller) dueRun(r *Record, called, now time.Time, isRetry bool) (Run, error) {
	if c.Extra {
		if r.Last() == nil {
			return Run{}, ErrNone
		}
		c.Schedule = jobrecord.LastSchedule(r, c.Schedule.Zone)
		return jobrecord.ExtraRun(r, c.Schedule, c.Schedule.Called(called, now)), nil
	}
	paused := r.Paused(cmp.Or(now, called))
	run, due := r.Next(c.Schedule, c.Schedule.Called(called, now), c.Retry)
	switch {
	case isRetry && (paused || due && run.Attempt == 1):
		return run, errNoRetry
	case paused:
		return run, &Skipped{Pause: r.Pause}
	case !due:
		c.noteSkew(called, now)
		return run, &Skipped{Run: *r.Last()}
	}
	return run, nil
}

// recordEnd writes how a run ended, and preserves the changes that operators made to the record r during the run. If the write
// fails, the run is reported as lost.
func (c *Caller) recordEnd(lock Lock, r Record, run Run, took time.Duration, exit int) {
	for range maxWriteAttempts {
		if !jobrecord.EndRun(&r, run, took, &exit) || !errors.Is(writeRecord(lock, r), ErrChanged) {
			return
		}
		var err error
		if r, _, err = c.readRecord(); err != nil {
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

// retryBackoff returns how long to wait after the given number of failed runs in one period.
func (c *Caller) retryBackoff(attempts int) time.Duration {
	return min(minRetryBackoff<<min(max(attempts-1, 0), 10), maxRetryBackoff, c.Schedule.Every/10)
}
