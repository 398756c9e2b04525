package once

import (
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// fakeCluster implements Clocked and Lock for one caller at a time.
type fakeCluster struct {
	now     time.Time
	record  []byte
	changed bool // an operator has changed the record since the last Read
	token   uint64
	runs    int
	exit    int
	// afterRead and duringRun are called once, if they are set.
	afterRead, duringRun func()
}

func (c *fakeCluster) TryLock() (Lock, uint64, error) {
	c.token++
	return c, 0, nil
}
func (c *fakeCluster) Lock() (Lock, error) {
	c.token++
	return c, nil
}
func (c *fakeCluster) Pause(d time.Duration) error {
	c.now = c.now.Add(d)
	return nil
}
func (c *fakeCluster) Clock() Clock     { return Clock{Now: c.now} }
func (c *fakeCluster) Token() uint64    { return c.token }
func (c *fakeCluster) Since() time.Time { return c.now }
func (c *fakeCluster) Unlock()          {}

func callAndClear(hook *func()) {
	if f := *hook; f != nil {
		*hook = nil
		f()
	}
}

func (c *fakeCluster) Read() ([]byte, error) {
	c.changed = false
	value := c.record
	callAndClear(&c.afterRead)
	return value, nil
}

func (c *fakeCluster) Write(record []byte) error {
	if c.changed {
		return ErrChanged
	}
	c.record = record
	return nil
}

func (c *fakeCluster) Run(Run) Ending {
	c.runs++
	callAndClear(&c.duringRun)
	if c.exit != 0 {
		return Ending{Exit: c.exit, Err: errFailed}
	}
	return Ending{}
}

func (c *fakeCluster) pauseJob() {
	r, _ := Parse(c.record)
	jobrecord.StartPause(&r, c.now, 0, "ann", "")
	c.record, _ = r.Encode()
	c.changed = true
}

// newFakeCluster returns a cluster at 02:30:05, and a caller of a nightly job that ran a day earlier.
func newFakeCluster(t *testing.T) (*fakeCluster, *Caller) {
	c := &fakeCluster{now: time.Date(2026, 3, 13, 2, 30, 5, 0, time.UTC)}
	caller := &Caller{Cell: c, Schedule: Schedule{Every: 24 * time.Hour, At: 150 * time.Minute}, Now: func() time.Time { return c.now }}
	if err := caller.Call(); err != nil {
		t.Fatal(err)
	}
	c.now, c.runs = c.now.AddDate(0, 0, 1), 0
	return c, caller
}

func (c *fakeCluster) wantRuns(t *testing.T, what string, want int) {
	t.Helper()
	if c.runs != want {
		t.Errorf("%s: the command ran %d times, want %d", what, c.runs, want)
	}
}

func TestPausingJobJustBeforeItStartsSkipsScheduledRun(t *testing.T) {
	c, caller := newFakeCluster(t)
	c.afterRead = c.pauseJob
	var skipped *Skipped
	if err := caller.Call(); !errors.As(err, &skipped) || skipped.Pause == nil {
		t.Errorf("Call returned %v, want a call that is skipped because of the pause", err)
	}
	c.wantRuns(t, "a paused job", 0)
	caller.Extra = true
	if err := caller.Call(); err != nil {
		t.Errorf("a manual run of a paused job returned %v, want no error", err)
	}
	c.wantRuns(t, "a manual run", 1)
	if r, _ := Parse(c.record); !r.Paused(c.now) {
		t.Errorf("the record after a manual run is %s, want the job to stay paused", c.record)
	}
}

func TestPausingJobDuringRunStopsRetries(t *testing.T) {
	c, caller := newFakeCluster(t)
	c.duringRun, c.exit, caller.Retry = c.pauseJob, 3, true
	if err := caller.Call(); !errors.Is(err, errFailed) {
		t.Errorf("Call returned %v, want the command's failure", err)
	}
	c.wantRuns(t, "a job that is paused during its run", 1)
	r, _ := Parse(c.record)
	if !r.Paused(c.now) {
		t.Fatalf("the record is %s, want the job to stay paused", c.record)
	}
	if r.Last().Exit == nil {
		t.Errorf("the record is %s, want the run's exit code", c.record)
	}
}

func TestJobRemovalDuringRunStopsRetries(t *testing.T) {
	c, caller := newFakeCluster(t)
	c.duringRun, c.exit, caller.Retry = func() { c.record, c.changed = nil, true }, 3, true
	if err := caller.Call(); !errors.Is(err, errFailed) {
		t.Errorf("Call returned %v, want the command's failure", err)
	}
	c.wantRuns(t, "a job that is removed during its run", 1)
	if c.record != nil {
		t.Errorf("the record is %s, want the job to stay removed", c.record)
	}
}

func TestCallReportsClockSkewThatChangesThePeriod(t *testing.T) {
	for _, tt := range []struct {
		name            string
		caller, cluster time.Duration // the offsets of the two clocks from the true time
		exit, runs      int
		want            *ClockSkewError
	}{
		{"the cluster is hours behind", 0, -3 * time.Hour, 0, 0, &ClockSkewError{Skew: 3 * time.Hour, Skipped: true}},
		{"the caller is hours behind", -3 * time.Hour, time.Hour, 0, 1, &ClockSkewError{Skew: -4 * time.Hour}},
		{"a failed run with skew", -3 * time.Hour, time.Hour, 3, 1, &ClockSkewError{Skew: -4 * time.Hour, Err: errFailed}},
		{"hours within one period", 3 * time.Hour, 0, 0, 1, nil},
		{"a minute", 0, -time.Minute, 0, 1, nil},
	} {
		c, caller := newFakeCluster(t)
		called := c.now.Add(tt.caller)
		c.now, c.exit, caller.Now = c.now.Add(tt.cluster), tt.exit, func() time.Time { return called }
		err := caller.Call()
		got, _ := err.(*ClockSkewError)
		c.wantRuns(t, tt.name, tt.runs)
		if tt.want == nil {
			if err != nil {
				t.Errorf("%s: Call returned %v, want no error", tt.name, err)
			}
		} else if got == nil || *got != *tt.want {
			t.Errorf("%s: Call returned %#v, want %#v", tt.name, err, tt.want)
		}
	}
}

func TestManualRunExecutesAndReportsClockSkew(t *testing.T) {
	c, caller := newFakeCluster(t)
	called := c.now
	c.now, caller.Extra, caller.Now = c.now.Add(-3*time.Hour), true, func() time.Time { return called }
	var skew *ClockSkewError
	if err := caller.Call(); !errors.As(err, &skew) || skew.Skipped {
		t.Errorf("Call returned %#v, want a ClockSkewError without Skipped", err)
	}
	c.wantRuns(t, "a manual run with clock skew", 1)
}
