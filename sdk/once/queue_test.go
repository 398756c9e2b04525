package once

import (
	"errors"
	"testing"
	"time"
)

var errStillQueued = errors.New("the call is still in the queue")

// busyCluster is an Abortable cell whose lock is never granted.
type busyCluster struct {
	*fakeCluster
	whileQueued func()
}

func (c *busyCluster) TryLock() (Lock, uint64, error) { return nil, 1000, nil }
func (c *busyCluster) Lock() (Lock, error)            { return nil, errStillQueued }

func (c *busyCluster) LockUnless(check func() error) (Lock, error) {
	if err := check(); err != nil {
		return nil, errors.New("the call has left the queue before anything happened")
	}
	c.whileQueued()
	if err := check(); err != nil {
		return nil, err
	}
	return c.Lock()
}

func TestQueuedCallStopsWaitingIfJobIsPausedOrStartedElsewhere(t *testing.T) {
	startRun := func(c *fakeCluster, s Schedule) {
		r, _ := Parse(c.record)
		run, _ := r.Next(s, c.now, false)
		run.Started, run.Host = c.now, "winner"
		r.Put(s, run)
		c.record, _ = r.Encode()
	}
	for _, tt := range []struct {
		name   string
		caller Caller
		event  func(*fakeCluster, Schedule)
		want   string
	}{
		{"another call starts the run", Caller{}, startRun, "the job has already started in this period"},
		{"another call starts the last attempt", Caller{Attempts: 1}, startRun, "the job has already started in this period"},
		{"the job is paused", Caller{}, func(c *fakeCluster, _ Schedule) { c.pauseJob() }, "the job is paused"},
		{"the call may have to repeat the run", Caller{Attempts: 2}, startRun, errStillQueued.Error()},
		{"the call joins the run", Caller{Join: true}, startRun, errStillQueued.Error()},
		{"the record is unreadable", Caller{}, func(c *fakeCluster, _ Schedule) { c.record = []byte("x") }, errStillQueued.Error()},
	} {
		c, nightly := newFakeCluster(t)
		caller := tt.caller
		caller.Schedule, caller.Now = nightly.Schedule, func() time.Time { return c.now }
		caller.Cell = &busyCluster{c, func() { tt.event(c, caller.Schedule) }}
		if err := caller.Call(); err == nil || err.Error() != tt.want {
			t.Errorf("%s: Call returned %v, want the error %q", tt.name, err, tt.want)
		}
	}
}
