package once

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// sharedJob holds the lock and the record of a job in virtual time. Several hosts share the job, and no host crashes.
type sharedJob struct {
	lock chan struct{} // holds a value while the lock is held; waiters are served in order

	mu     sync.Mutex
	token  uint64
	record []byte
	starts []commandStart
}

// commandStart records one start of the command.
type commandStart struct {
	host  string
	after time.Duration // since the start of virtual time, which is midnight
}

// jobHost implements Cell and Lock for one host.
type jobHost struct {
	*sharedJob
	command func(Run) Ending
}

func (m *jobHost) TryLock() (Lock, uint64, error) {
	select {
	case m.lock <- struct{}{}:
		return m.recordGrant(), 0, nil
	default:
		return nil, m.Token(), nil
	}
}

func (m *jobHost) Lock() (Lock, error) {
	m.lock <- struct{}{}
	return m.recordGrant(), nil
}

func (m *jobHost) recordGrant() Lock {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.token++
	return m
}

func (m *jobHost) Token() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.token
}

func (f *sharedJob) Read() ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.record, nil
}

func (f *sharedJob) Write(record []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.record = record
	return nil
}

func (m *jobHost) Run(r Run) Ending {
	m.mu.Lock()
	m.starts = append(m.starts, commandStart{r.Host, time.Since(time.Now().Truncate(24 * time.Hour))})
	m.mu.Unlock()
	return m.command(r)
}

func (m *jobHost) Pause(d time.Duration) error {
	time.Sleep(d)
	return nil
}
func (m *jobHost) Clock() Clock     { return Clock{Now: time.Now()} }
func (m *jobHost) Since() time.Time { return time.Now() }
func (m *jobHost) Unlock()          { <-m.lock }

// startCall starts a call of an hourly job on a host, and lets the call run until it blocks. The returned function waits
// for the result.
func (f *sharedJob) startCall(host string, options Caller, command func(Run) Ending) (result func() error) {
	options.Cell, options.Host, options.Now = &jobHost{f, command}, host, time.Now
	options.Schedule = Schedule{Every: time.Hour}
	done := make(chan error, 1)
	go func() { done <- options.Call() }()
	synctest.Wait()
	return func() error { return <-done }
}

func withSharedJob(t *testing.T, test func(t *testing.T, f *sharedJob)) {
	bubble.Test(t, func(t *testing.T) { test(t, &sharedJob{lock: make(chan struct{}, 1)}) })
}

// commandExiting returns a command that takes the given time, and exits with the next code on each attempt. The last code
// is repeated.
func commandExiting(took time.Duration, codes ...int) func(Run) Ending {
	return func(r Run) Ending {
		time.Sleep(took)
		if code := codes[min(r.Attempt, len(codes))-1]; code != 0 {
			return Ending{Exit: code, Err: errFailed}
		}
		return Ending{}
	}
}

// skippedRun returns the run that a skipped call reports.
func skippedRun(t *testing.T, err error) Run {
	t.Helper()
	var skipped *Skipped
	if !errors.As(err, &skipped) || skipped.Pause != nil {
		t.Fatalf("Call returned the error %v, want a *Skipped error that reports a run and no pause", err)
	}
	return skipped.Run
}

func (f *sharedJob) wantStarts(t *testing.T, want int) {
	t.Helper()
	if len(f.starts) != want {
		t.Errorf("the command started %d times (%v), want %d", len(f.starts), f.starts, want)
	}
}

func TestHostsShareAttemptLimitAndBackoff(t *testing.T) {
	withSharedJob(t, func(t *testing.T, f *sharedJob) {
		var results []func() error
		for _, host := range []string{"a", "b", "c"} {
			results = append(results, f.startCall(host, Caller{Attempts: 4}, commandExiting(10*time.Second, 5)))
		}
		for _, result := range results {
			_ = result()
		}
		var times []time.Duration
		for i, s := range f.starts {
			times = append(times, s.after/time.Second)
			if i > 0 && s.host == f.starts[i-1].host {
				t.Errorf("host %s retried its own failed run, want one of the waiting hosts to retry", s.host)
			}
		}
		if want := []time.Duration{0, 11, 23, 37}; !slices.Equal(times, want) {
			t.Errorf("the runs started at the seconds %d, want %d", times, want)
		}
		if run := skippedRun(t, f.startCall("d", Caller{Attempts: 4}, commandExiting(0, 0))()); run.Attempt != 4 || run.MaxAttempts != 4 {
			t.Errorf("a later call found attempt %d of %d, want attempt 4 of 4", run.Attempt, run.MaxAttempts)
		}
		time.Sleep(time.Hour)
		if err := f.startCall("d", Caller{Attempts: 4}, commandExiting(0, 0))(); err != nil {
			t.Errorf("a call in the next period returned %v, want a new attempt and no error", err)
		}
	})
}

func TestFailedJobReturnsItsErrorUnlessRetrySucceedsOrCallerJoinsOtherRun(t *testing.T) {
	for _, tt := range []struct {
		name       string
		join       bool
		secondExit int
		wantsOwn   bool
	}{
		{"another machine succeeds", false, 0, false},
		{"another machine fails", false, 6, true},
		{"a joined run fails", true, 6, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withSharedJob(t, func(t *testing.T, f *sharedJob) {
				options, command := Caller{Attempts: 2, Join: tt.join}, commandExiting(time.Minute, 5, tt.secondExit)
				first, second := f.startCall("a", options, command), f.startCall("b", options, command)
				err := first()
				_ = second()
				if tt.wantsOwn != errors.Is(err, errFailed) {
					t.Fatalf("the first call returned the error %v, want %s", err,
						map[bool]string{true: "its own command's failure", false: "the result of the other host's retry"}[tt.wantsOwn])
				}
				if !tt.wantsOwn {
					if exit := *skippedRun(t, err).Exit; exit != tt.secondExit {
						t.Errorf("the first call reports exit code %d, want the second run's %d", exit, tt.secondExit)
					}
				}
			})
		})
	}
}

func TestRetryIsSkippedIfPeriodEndsDuringBackoff(t *testing.T) {
	withSharedJob(t, func(t *testing.T, f *sharedJob) {
		command := commandExiting(time.Hour-500*time.Millisecond, 5)
		first, second := f.startCall("a", Caller{Attempts: 3}, command), f.startCall("b", Caller{Attempts: 3}, command)
		if err := first(); !errors.Is(err, errFailed) {
			t.Fatalf("the first call returned %v, want the command's failure", err)
		}
		if host := skippedRun(t, second()).Host; host != "a" {
			t.Errorf("the second call reports a run on host %q, want a", host)
		}
		f.wantStarts(t, 1)
	})
}

// TestUnlimitedRetryBackoffDoesNotDelayOtherHosts pins the timing of version 1.1, on which scripts with their own timeout or retry loop
// depend.
func TestUnlimitedRetryBackoffDoesNotDelayOtherHosts(t *testing.T) {
	withSharedJob(t, func(t *testing.T, f *sharedJob) {
		command := commandExiting(0, 5, 5, 5, 0)
		first := f.startCall("a", Caller{Retry: true}, command)
		time.Sleep(4 * time.Second)
		if err := f.startCall("b", Caller{Retry: true}, command)(); err != nil {
			t.Fatalf("the second call returned %v, want no error; the command started at %v", err, f.starts)
		}
		if host := skippedRun(t, first()).Host; host != "b" {
			t.Errorf("the first call reported a run on host %q, want b", host)
		}
		want := []commandStart{{"a", 0}, {"a", time.Second}, {"a", 3 * time.Second}, {"b", 4 * time.Second}}
		if !slices.Equal(f.starts, want) {
			t.Errorf("the command's starts (host and time) are %v, want %v", f.starts, want)
		}
	})
}

func TestJoinReportsResultOfRunningJob(t *testing.T) {
	lost := func(Run) Ending {
		time.Sleep(time.Minute)
		return Ending{Exit: 70, Err: errFailed, Lost: true}
	}
	for name, tt := range map[string]struct {
		command func(Run) Ending
		exit    int // -1 for a lost run
	}{
		"success":                  {commandExiting(time.Minute, 0), 0},
		"failure":                  {commandExiting(time.Minute, 3), 3},
		"a run of several periods": {commandExiting(150*time.Minute, 4), 4},
		"a lost run":               {lost, -1},
	} {
		t.Run(name, func(t *testing.T) {
			withSharedJob(t, func(t *testing.T, f *sharedJob) {
				first := f.startCall("a", Caller{}, tt.command)
				run := skippedRun(t, f.startCall("b", Caller{Join: true}, tt.command)())
				_ = first()
				if (run.Ended == nil) != (tt.exit < 0) {
					t.Fatalf("the joined run has the end time %v, want %s", run.Ended,
						map[bool]string{true: "none because the run was lost", false: "a time because the run finished"}[tt.exit < 0])
				}
				if tt.exit >= 0 && *run.Exit != tt.exit {
					t.Errorf("the joined run has exit code %d, want %d", *run.Exit, tt.exit)
				}
				f.wantStarts(t, 1)
			})
		})
	}
}

// TestJoiningCallReportsOnlyResultOfItsOwnPeriod has one call in each of three periods wait for a run of the first period.
func TestJoiningCallReportsOnlyResultOfItsOwnPeriod(t *testing.T) {
	withSharedJob(t, func(t *testing.T, f *sharedJob) {
		running := f.startCall("a", Caller{}, commandExiting(150*time.Minute, 4))
		var joined []func() error
		for _, host := range []string{"b", "c", "d"} {
			joined = append(joined, f.startCall(host, Caller{Join: true}, commandExiting(0, 0)))
			time.Sleep(time.Hour)
		}
		_ = running()
		first, second, third := joined[0](), joined[1](), joined[2]()
		if exit := *skippedRun(t, first).Exit; exit != 4 {
			t.Errorf("the call of the first period reports exit code %d, want 4", exit)
		}
		if !errors.Is(second, ErrPeriodEnded) {
			t.Errorf("the call of the second period returned %v, want ErrPeriodEnded", second)
		}
		if third != nil {
			t.Errorf("the call of the third period returned %v, want no error", third)
		}
		f.wantStarts(t, 2)
	})
}

func TestOnlyTheNewestFailedRunKeepsStderr(t *testing.T) {
	withSharedJob(t, func(t *testing.T, f *sharedJob) {
		for _, step := range []struct {
			exit   int
			stderr string
			want   []string
		}{
			{1, "first", []string{"first"}},
			{0, "progress", []string{"first", ""}},
			{2, "bad \xff\xfe byte", []string{"", "", "bad \ufffd byte"}},
			{3, strings.Repeat("€", 1000), []string{"", "", "", strings.Repeat("€", 2048/3)}},
			{4, "", []string{"", "", "", "", ""}},
		} {
			_ = f.startCall("a", Caller{}, func(Run) Ending { return Ending{Exit: step.exit, Stderr: step.stderr} })()
			r, err := Parse(f.record)
			var got []string
			for _, run := range r.Runs {
				got = append(got, run.Stderr)
			}
			if err != nil || !slices.Equal(got, step.want) {
				t.Errorf("after exit code %d, the runs have the stderr %q (error %v), want %q", step.exit, got, err, step.want)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestRetryDelayAppliesToEveryCaller(t *testing.T) {
	withSharedJob(t, func(t *testing.T, f *sharedJob) {
		options := Caller{Retry: true, RetryDelay: 10 * time.Minute}
		broken := f.startCall("broken", options, commandExiting(time.Minute, 1))
		if err := f.startCall("healthy", options, commandExiting(time.Minute, 0))(); err != nil {
			t.Errorf("the healthy call returned %v, want no error", err)
		}
		_ = broken()
		if want := []commandStart{{"broken", 0}, {"healthy", 11 * time.Minute}}; !slices.Equal(f.starts, want) {
			t.Errorf("the starts are %v, want %v", f.starts, want)
		}
	})
}
