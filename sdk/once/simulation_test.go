package once

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	callers                = 200
	ttl                    = 10 * time.Second
	responseLatency        = 2 * time.Millisecond // the response time of the cell
	earlierClockCorrection = -time.Hour           // an earlier correction of the cell's clock
)

// simulatedCell is a cell with one job in virtual time. The cell also tracks the runs of the job's command.
type simulatedCell struct {
	t     *testing.T
	retry bool

	mu     sync.Mutex
	rand   *rand.Rand
	skew   time.Duration // the error of the cell's clock
	token  uint64
	held   bool
	queue  []chan struct{}
	record []byte

	running bool
	starts  int  // the number of starts in this period
	done    bool // a success is recorded for this period
}

func (w *simulatedCell) oneIn(n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n) == 0
}

func (w *simulatedCell) randomDuration(d time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Duration(w.rand.Int64N(int64(d)))
}

// releaseLock passes the lock to the next waiter.
func (w *simulatedCell) releaseLock() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held = false
	if len(w.queue) > 0 {
		close(w.queue[0])
		w.queue = w.queue[1:]
		w.held = true
	}
}

// simulatedHost is the host of one caller. The host crashes at a random time that is chosen in advance.
type simulatedHost struct {
	w         *simulatedCell
	skew      time.Duration
	crashTime time.Time
	lock      *simulatedGrant // the grant that the host holds
	clock     Clock           // the cell's clock at the last Read
}

func (m *simulatedHost) now() time.Time { return time.Now().Add(m.skew) }

// sleepOrDie lets time pass, and crashes the host if the crash time comes first.
func (m *simulatedHost) sleepOrDie(d time.Duration) {
	select {
	case <-time.After(d):
	case <-time.After(time.Until(m.crashTime)):
		m.crash()
	}
}

func (m *simulatedHost) crash() {
	if l := m.lock; l != nil {
		m.lock = nil
		if l.runs {
			m.w.endCommand()
		}
		time.AfterFunc(ttl, m.w.releaseLock)
	}
	runtime.Goexit()
}

func (m *simulatedHost) newGrant() *simulatedGrant {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.token++
	m.lock = &simulatedGrant{m: m, token: w.token, since: time.Now().Add(w.skew)}
	return m.lock
}

func (m *simulatedHost) TryLock() (Lock, uint64, error) {
	m.sleepOrDie(responseLatency)
	m.w.mu.Lock()
	held, holder := m.w.held, m.w.token
	m.w.held = true
	m.w.mu.Unlock()
	if held {
		return nil, holder, nil
	}
	return m.newGrant(), 0, nil
}

func (m *simulatedHost) Lock() (Lock, error) {
	m.sleepOrDie(responseLatency)
	granted := make(chan struct{})
	m.w.mu.Lock()
	if !m.w.held {
		m.w.held = true
		close(granted)
	} else {
		m.w.queue = append(m.w.queue, granted)
	}
	m.w.mu.Unlock()
	select {
	case <-granted:
	case <-time.After(time.Until(m.crashTime)):
		go func() { // the cell still grants the lock to a crashed host until the session expires
			<-granted
			time.Sleep(ttl)
			m.w.releaseLock()
		}()
		m.crash()
	}
	return m.newGrant(), nil
}

func (m *simulatedHost) Read() ([]byte, error) {
	m.sleepOrDie(responseLatency)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.clock = Clock{Now: time.Now().Add(m.w.skew), Moved: earlierClockCorrection}
	return m.w.record, nil
}

func (m *simulatedHost) Clock() Clock { return m.clock }

func (m *simulatedHost) Pause(d time.Duration) error {
	m.sleepOrDie(d)
	return nil
}

type simulatedGrant struct {
	m     *simulatedHost
	token uint64
	since time.Time
	runs  bool
}

func (l *simulatedGrant) Token() uint64    { return l.token }
func (l *simulatedGrant) Since() time.Time { return l.since }

func (l *simulatedGrant) Unlock() {
	if l.m.lock == l {
		l.m.lock = nil
		l.m.w.releaseLock()
	}
}

// Write stores only the newest run, to keep the record small, because every caller reads the record.
func (l *simulatedGrant) Write(record []byte) error {
	r, err := Parse(record)
	if err == nil {
		r.Runs = r.Runs[len(r.Runs)-1:]
		record, err = r.Encode()
	}
	if err != nil {
		return err
	}
	l.m.w.mu.Lock()
	l.m.w.record, l.m.w.done = record, l.m.w.done || r.Last().Succeeded()
	l.m.w.mu.Unlock()
	l.m.sleepOrDie(responseLatency)
	return nil
}

var errFailed = errors.New("the command failed")

// Run simulates the command, which takes up to an hour and fails in one of three runs.
func (l *simulatedGrant) Run(r Run) Ending {
	w := l.m.w
	w.mu.Lock()
	if w.running {
		w.t.Errorf("two commands run concurrently at %v, want at most one", time.Now())
	}
	w.running, w.starts = true, w.starts+1
	if w.starts > 1 && !w.retry {
		w.t.Errorf("the command started %d times in the period from %v, want once without Retry", w.starts, r.Begin)
	}
	if now, _ := Parse(w.record); now.Last() == nil || now.Last().Exit != nil {
		w.t.Errorf("the command for the period from %v started with the record %s, want an unfinished run in it", r.Begin, w.record)
	}
	if w.done {
		w.t.Errorf("the command started again in the period from %v, want no start after a success", r.Begin)
	}
	w.mu.Unlock()
	l.runs = true
	l.m.sleepOrDie(w.randomDuration(time.Hour))
	l.runs = false
	w.endCommand()
	if w.oneIn(3) {
		return Ending{Exit: 1, Err: errFailed}
	}
	return Ending{}
}

func (w *simulatedCell) endCommand() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = false
}

// TestJobRunsOncePerDayDespiteSkewAndCrashes simulates two hundred machines whose clocks differ from each other and from the cell's
// clock by up to a minute. Each machine calls at the start of each of many days by its own clock, some call again later, and a third of
// them die midway. Half of the calls do not know the cell's clock. Each day's job must start once, or with Retry until it has succeeded.
func TestJobRunsOncePerDayDespiteSkewAndCrashes(t *testing.T) {
	tier.Require(t, tier.CI, "simulates many days")
	for _, retry := range []bool{false, true} {
		name := "once"
		if retry {
			name = "retry"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) { runSimulation(t, retry) })
		})
	}
}

func runSimulation(t *testing.T, retry bool) {
	w := &simulatedCell{t: t, retry: retry, rand: rand.New(rand.NewPCG(1, 2))}
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	s := Schedule{Every: 24 * time.Hour, At: 150 * time.Minute, Zone: berlin}
	minute := func() time.Duration { return w.randomDuration(time.Minute) - 30*time.Second }
	skews := make([]time.Duration, callers)
	for i := range skews {
		skews[i] = minute()
	}
	day := s.Period(time.Now())
	periods := 310 // from January 1, this includes the start and the end of daylight saving time
	if tier.Includes(tier.CI) {
		periods = 1000
	}
	for range periods {
		day = s.Period(day.End)
		time.Sleep(time.Until(day.Begin.Add(-time.Minute)))
		w.skew, w.starts, w.done = minute(), 0, false
		var calls sync.WaitGroup
		for _, skew := range skews {
			calls.Go(func() {
				m := &simulatedHost{w: w, skew: skew, crashTime: day.End}
				if w.oneIn(3) {
					m.crashTime = day.Begin.Add(w.randomDuration(time.Hour))
				}
				m.sleepOrDie(day.Begin.Sub(m.now()) + w.randomDuration(time.Second))
				c := Caller{Cell: m, Schedule: s, Retry: retry, Host: "h", Now: m.now}
				if w.oneIn(2) {
					c.Cell = struct{ Cell }{m} // hides the Clock method, like a Cell written for the released package
				}
				err := c.Call()
				if w.oneIn(10) { // like a crontab that calls repeatedly
					m.sleepOrDie(w.randomDuration(12 * time.Hour))
					err = c.Call()
				}
				if skipped := new(Skipped); err != nil && !errors.As(err, &skipped) && !errors.Is(err, errFailed) {
					t.Errorf("Call returned %v, want no error, a skipped call or the command's failure", err)
				}
			})
		}
		calls.Wait()
		r, err := Parse(w.record)
		last := r.Last()
		switch {
		case err != nil || last == nil:
			t.Fatalf("the record is %s (error %v), want a run of the day from %v", w.record, err, day.Begin)
		case !last.Begin.Equal(day.Begin):
			t.Fatalf("the newest run belongs to the period from %v, want the period from %v", last.Begin, day.Begin)
		case last.Missed > 0:
			t.Fatalf("the newest run reports %d missed periods, want 0", last.Missed)
		case w.starts == 0 && last.Exit != nil:
			t.Fatalf("the run %+v is recorded with an exit code, but its command never started", last)
		case retry && !last.Succeeded():
			t.Fatalf("the last run of the day from %v is %+v, want a successful run", day.Begin, last)
		}
	}
}
