package once

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/conch-lock/conch/internal/testing/tier"
)

const (
	callers = 200
	ttl     = 10 * time.Second
	answer  = 2 * time.Millisecond // of the cell
	moved   = -time.Hour           // by which the cell's clock was corrected before
)

// world is a cell with one job, and what its commands do, in virtual time.
type world struct {
	t     *testing.T
	retry bool

	mu     sync.Mutex
	rand   *rand.Rand
	skew   time.Duration // of the cell's clock
	token  uint64
	held   bool
	queue  []chan struct{}
	record []byte

	running bool
	starts  int  // in this period
	done    bool // a success is written down for it
}

func (w *world) chance(n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n) == 0
}

func (w *world) upTo(d time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Duration(w.rand.Int64N(int64(d)))
}

// release gives the lock to the next in line.
func (w *world) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held = false
	if len(w.queue) > 0 {
		close(w.queue[0])
		w.queue = w.queue[1:]
		w.held = true
	}
}

// machine is a caller's. It dies at a time that is drawn before.
type machine struct {
	w     *world
	skew  time.Duration
	dies  time.Time
	lock  *grant // that it holds
	clock Clock  // at the last Read
}

func (m *machine) now() time.Time { return time.Now().Add(m.skew) }

// pass lets time pass, in which the machine may die.
func (m *machine) pass(d time.Duration) {
	select {
	case <-time.After(d):
	case <-time.After(time.Until(m.dies)):
		m.die()
	}
}

func (m *machine) die() {
	if l := m.lock; l != nil {
		m.lock = nil
		if l.runs {
			m.w.ended()
		}
		time.AfterFunc(ttl, m.w.release)
	}
	runtime.Goexit()
}

func (m *machine) grant() *grant {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.token++
	m.lock = &grant{m: m, token: w.token, since: time.Now().Add(w.skew)}
	return m.lock
}

func (m *machine) TryLock() (Lock, uint64, error) {
	m.pass(answer)
	m.w.mu.Lock()
	held, holder := m.w.held, m.w.token
	m.w.held = true
	m.w.mu.Unlock()
	if held {
		return nil, holder, nil
	}
	return m.grant(), 0, nil
}

func (m *machine) Lock() (Lock, error) {
	m.pass(answer)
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
	case <-time.After(time.Until(m.dies)):
		go func() { // the cell grants the lock to the dead until it has noticed
			<-granted
			time.Sleep(ttl)
			m.w.release()
		}()
		m.die()
	}
	return m.grant(), nil
}

func (m *machine) Read() ([]byte, error) {
	m.pass(answer)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.clock = Clock{Now: time.Now().Add(m.w.skew), Moved: moved}
	return m.w.record, nil
}

func (m *machine) Clock() Clock { return m.clock }

func (m *machine) Pause(d time.Duration) error {
	m.pass(d)
	return nil
}

type grant struct {
	m     *machine
	token uint64
	since time.Time
	runs  bool
}

func (l *grant) Token() uint64    { return l.token }
func (l *grant) Since() time.Time { return l.since }

func (l *grant) Unlock() {
	if l.m.lock == l {
		l.m.lock = nil
		l.m.w.release()
	}
}

// Write keeps the newest run alone, since all callers read it.
func (l *grant) Write(record []byte) error {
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
	l.m.pass(answer)
	return nil
}

var errFailed = errors.New("the command failed")

// Run is the command. It takes up to an hour, and fails once in three times.
func (l *grant) Run(r Run) Ending {
	w := l.m.w
	w.mu.Lock()
	if w.running {
		w.t.Errorf("two commands run at %v", time.Now())
	}
	if w.running, w.starts = true, w.starts+1; w.starts > 1 && !w.retry {
		w.t.Errorf("the period from %v is started again", r.Begin)
	}
	if now, _ := Parse(w.record); now.Last() == nil || now.Last().Exit != nil {
		w.t.Errorf("the run for the period from %v is not written down", r.Begin)
	}
	if w.done {
		w.t.Errorf("the period from %v is started after its success", r.Begin)
	}
	w.mu.Unlock()
	l.runs = true
	l.m.pass(w.upTo(time.Hour))
	l.runs = false
	w.ended()
	if w.chance(3) {
		return Ending{Exit: 1, Err: errFailed}
	}
	return Ending{}
}

func (w *world) ended() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = false
}

// Two hundred machines, whose clocks and the cell's differ by up to a minute, call at the
// begin of each of many days by their own clocks, some again later, and a third of them
// dies on the way. Half of the calls do not know the cell's clock. Each day is started once, and with Retry until it has succeeded.
func TestSimulation(t *testing.T) {
	for _, retry := range []bool{false, true} {
		name := "once"
		if retry {
			name = "retry"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { simulate(t, retry) })
		})
	}
}

func simulate(t *testing.T, retry bool) {
	w := &world{t: t, retry: retry, rand: rand.New(rand.NewPCG(1, 2))}
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	s := Schedule{Every: 24 * time.Hour, At: 150 * time.Minute, Zone: berlin}
	minute := func() time.Duration { return w.upTo(time.Minute) - 30*time.Second }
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
				m := &machine{w: w, skew: skew, dies: day.End}
				if w.chance(3) {
					m.dies = day.Begin.Add(w.upTo(time.Hour))
				}
				m.pass(day.Begin.Sub(m.now()) + w.upTo(time.Second))
				c := Caller{Cell: m, Schedule: s, Retry: retry, Host: "h", Now: m.now}
				if w.chance(2) {
					c.Cell = struct{ Cell }{m} // without the clock, as programs for the released package have it
				}
				err := c.Call()
				if w.chance(10) { // as from a crontab that calls again and again
					m.pass(w.upTo(12 * time.Hour))
					err = c.Call()
				}
				if skipped := new(Skipped); err != nil && !errors.As(err, &skipped) && !errors.Is(err, errFailed) {
					t.Errorf("a call returned %v", err)
				}
			})
		}
		calls.Wait()
		r, err := Parse(w.record)
		last := r.Last()
		switch {
		case err != nil || last == nil || !last.Begin.Equal(day.Begin) || last.Missed > 0:
			t.Fatalf("the newest run is %+v, %v; want one of the day from %v", last, err, day.Begin)
		case w.starts == 0 && last.Exit != nil:
			t.Fatalf("%+v is written down and was not started", last)
		case retry && !last.Succeeded():
			t.Fatalf("no run of the day from %v has succeeded: %+v", day.Begin, last)
		}
	}
}
