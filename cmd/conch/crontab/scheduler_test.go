package crontab

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/internal/testing/bubble"
)

func jobsOf(t *testing.T, text string) []Job {
	t.Helper()
	file := Parse(text, testMachine{})
	if file.Errors != nil {
		t.Fatal(file.Errors)
	}
	return file.Jobs
}

func TestPlan(t *testing.T) {
	nightly := jobsOf(t, "# conch: nightly\n30 2 * * * true")
	for name, steps := range map[string][]struct {
		at   string
		jobs []Job
		want string
	}{
		"a due time":                   {{"02:29:59", nightly, ""}, {"02:30:00", nightly, "call 10m0s"}, {"02:31:00", nightly, ""}},
		"a start within the grace":     {{"02:36:00", nightly, "catch-up 4m0s"}, {"02:37:00", nightly, ""}},
		"a start after the grace":      {{"02:40:01", nightly, ""}},
		"added before its due time":    {{"02:29:00", nil, ""}, {"02:30:00", nightly, "call 10m0s"}},
		"missing at its due time":      {{"02:29:00", nightly, ""}, {"02:30:00", nil, ""}, {"02:31:00", nightly, "catch-up 9m0s"}},
		"a short suspension":           {{"02:00:00", nightly, ""}, {"02:39:00", nightly, "call 1m0s"}},
		"a long suspension":            {{"02:00:00", nightly, ""}, {"09:00:00", nightly, "overdue"}, {"09:01:00", nightly, ""}},
		"a clock that was turned back": {{"09:00:00", nightly, ""}, {"02:29:00", nightly, ""}, {"02:30:00", nightly, "call 10m0s"}},
	} {
		var planner Planner
		for _, step := range steps {
			now, _ := time.Parse(time.DateTime, "2026-03-14 "+step.at)
			calls, overdue := planner.Plan(step.jobs, now)
			got := strings.Repeat("overdue", len(overdue))
			for _, c := range calls {
				got += fmt.Sprint(map[bool]string{false: "call ", true: "catch-up "}[c.CatchUp], c.Timeout)
			}
			if got != step.want {
				t.Errorf("%s, at %s: got %q, want %q", name, step.at, got, step.want)
			}
		}
	}
}

// fakeProcesses records what a Scheduler does. Its processes end when the test says so.
type fakeProcesses struct {
	changed chan os.Signal

	mu      sync.Mutex
	lastPID int
	exits   []child.Exit
	events  []string
}

func (p *fakeProcesses) log(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.events = append(p.events, time.Now().UTC().Format("04:05 ")+fmt.Sprintf(format, args...))
}

func (p *fakeProcesses) Start(c Call) (int, error) {
	p.lastPID++
	p.log("start %s as %d", c.Job.Name, p.lastPID)
	return p.lastPID, nil
}

func (p *fakeProcesses) Reap() (exits []child.Exit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	exits, p.exits = p.exits, nil
	return exits
}

func (p *fakeProcesses) Changed() <-chan os.Signal          { return p.changed }
func (p *fakeProcesses) RequestStop()                       { p.log("request stop") }
func (p *fakeProcesses) Signal(pid int, sig syscall.Signal) { p.log("signal %d to %d", sig, pid) }

func (p *fakeProcesses) exit(exits ...child.Exit) {
	p.mu.Lock()
	p.exits = exits
	p.mu.Unlock()
	p.changed <- nil
	synctest.Wait()
}

func TestScheduler(t *testing.T) {
	jobs := jobsOf(t, "# conch: tick\n* * * * * true")
	bubble.Test(t, func(t *testing.T) {
		p, signals := &fakeProcesses{changed: make(chan os.Signal)}, make(chan os.Signal)
		s := &Scheduler{Load: func() []Job { return jobs }, Processes: p, Signals: signals, Log: p.log}
		time.Sleep(45 * time.Second)
		result := make(chan syscall.Signal)
		go func() { result <- s.Run() }()
		time.Sleep(4 * time.Minute)
		p.exit(child.Exit{PID: 1}, child.Exit{PID: 2, Signal: syscall.SIGKILL}, child.Exit{PID: 99, Signal: syscall.SIGKILL})
		signals <- syscall.SIGHUP
		time.Sleep(time.Minute)
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM // A second signal arrives, as timeout(1) sends it.
		p.exit(child.Exit{PID: 3})
		time.Sleep(2 * time.Minute)
		signals <- syscall.SIGINT
		p.exit(child.Exit{PID: 4, Signal: syscall.SIGINT})
		want := []string{
			"01:00 start tick as 1", "02:00 start tick as 2", "03:00 start tick as 3",
			"04:00 tick: not called, because 3 earlier calls have not ended",
			"04:45 tick: conch once died from signal 9",
			"05:00 start tick as 4",
			"05:45 request stop", "05:45 stopping when the running jobs have ended",
			"07:45 signal 2 to 4",
		}
		if forwarded := <-result; forwarded != syscall.SIGINT || !slices.EqualFunc(p.events, want, strings.HasPrefix) {
			t.Errorf("Run returned %v after:\n%s", forwarded, strings.Join(p.events, "\n"))
		}
	})
}
