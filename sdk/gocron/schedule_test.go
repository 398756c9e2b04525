package conchcron

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// schedulerProcess simulates a process that runs a schedule, with its own Locker and clock.
type schedulerProcess struct {
	*Locker
	ahead time.Duration // how far the process's clock is ahead of the true time
	at    time.Time     // the time on the process's clock
}

func newProcesses(t *testing.T, n int, every time.Duration) []*schedulerProcess {
	t.Helper()
	prefix := uniqueName(t) + "/"
	var out []*schedulerProcess
	for range n {
		l, _ := newTestLocker(t, prefix, every)
		p := &schedulerProcess{Locker: l}
		l.ticks.now = func() time.Time { return p.at }
		out = append(out, p)
	}
	return out
}

// tryTick sets the process's clock to at, and reports whether the process gets to run the tick.
func (p *schedulerProcess) tryTick(t *testing.T, at time.Time) (Run, bool) {
	t.Helper()
	p.at = at
	held, err := p.Lock(t.Context(), "job")
	if errors.Is(err, ErrRan) {
		return Run{}, false
	}
	if err != nil {
		t.Fatal(err)
	}
	run := held.(*heldLock).Run
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	return run, true
}

// TestCronTickRunsOnceDespiteClockSkewAndLateSchedulers covers cron schedules, which are due at the same times in all processes, each
// by its own clock. The clocks differ by a few seconds, and the schedulers fire late.
func TestCronTickRunsOnceDespiteClockSkewAndLateSchedulers(t *testing.T) {
	for _, x := range []struct {
		crontab string
		every   time.Duration
		late    time.Duration // the maximum delay of a scheduler
	}{
		{"0 * * * *", time.Hour, 10 * time.Second},
		{"29 * * * *", time.Hour, 2 * time.Minute}, // Some schedulers fire after half past.
		{"30 * * * *", time.Hour, 10 * time.Second},
		{"31 * * * *", time.Hour, 10 * time.Second},
		{"59 * * * *", time.Hour, 2 * time.Minute},
		{"* * * * *", time.Minute, 20 * time.Second},
		{"0,7 * * * *", 7 * time.Minute, 10 * time.Second},
		{"45 17 * * *", 24 * time.Hour, time.Minute},
		{"45 17 * * *", time.Minute, 10 * time.Second},
		{"TZ=Europe/Berlin 30 12 * * *", 24 * time.Hour, time.Minute}, // This spans the clock change at the end of March.
		{"1-59/2 * * * * *", 2 * time.Second, 400 * time.Millisecond},
	} {
		t.Run(fmt.Sprintf("%s every %v", x.crontab, x.every), func(t *testing.T) {
			all := newProcesses(t, 3, x.every)
			all[1].ahead, all[2].ahead = 4*time.Second, -7*time.Second
			rng := rand.New(rand.NewPCG(1, 2))
			at := time.Date(2026, 3, 27, 12, 0, 0, 0, time.UTC)
			cron := gocron.NewDefaultCron(x.every < time.Minute)
			if err := cron.IsValid(x.crontab, time.UTC, at); err != nil {
				t.Fatal(err)
			}
			seen := map[time.Time]bool{}
			for range 12 {
				at = cron.Next(at)
				// The process whose clock is furthest ahead reaches the tick first. No process can see the offsets between the clocks.
				slices.SortFunc(all, func(a, b *schedulerProcess) int { return int(b.ahead - a.ahead) })
				runs := 0
				for _, p := range all {
					r, ran := p.tryTick(t, at.Add(time.Duration(rng.Int64N(int64(x.late)))))
					if !ran {
						continue
					}
					runs++
					if seen[r.Due] {
						t.Errorf("the tick of %v has the same due time %v as an earlier run, want a new due time", at, r.Due)
					}
					seen[r.Due] = true
					if x.late < 15*time.Second && !r.Due.Equal(at) {
						t.Errorf("the run has the due time %v, want the tick's time %v", r.Due, at)
					}
				}
				if runs != 1 {
					t.Errorf("the tick of %v ran %d times, want once", at, runs)
				}
			}
		})
	}
}

// TestIntervalJobRunsOncePerInterval covers interval jobs, whose ticks count from each process's random start time. Together, the
// processes must run the job once per interval, also after the process that ran it has exited. A single process must miss no tick.
func TestIntervalJobRunsOncePerInterval(t *testing.T) {
	const every = time.Minute
	rng := rand.New(rand.NewPCG(3, 4))
	for _, n := range []int{1, 2, 3, 6} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			type ask struct {
				p  *schedulerProcess
				at time.Time
			}
			var asks []ask
			begin := time.Date(2026, 3, 27, 12, 0, 0, 0, time.UTC)
			const intervals = 40
			for i, p := range newProcesses(t, n, every) {
				phase := time.Duration(rng.Int64N(int64(every)))
				for k := range intervals {
					if i == 0 && n > 1 && k >= intervals/2 {
						break // The process has exited.
					}
					late := time.Duration(rng.Int64N(int64(200 * time.Millisecond)))
					asks = append(asks, ask{p, begin.Add(phase + time.Duration(k)*every + late)})
				}
			}
			slices.SortFunc(asks, func(a, b ask) int { return a.at.Compare(b.at) })
			var runs []time.Time
			dues := map[time.Time]bool{}
			for _, a := range asks {
				r, ran := a.p.tryTick(t, a.at)
				if !ran {
					continue
				}
				if len(runs) > 0 {
					if gap := a.at.Sub(runs[len(runs)-1]); gap < every/2 || gap > 2*every+time.Second {
						t.Errorf("%v passed between two runs, want %v to %v", gap, every/2, 2*every+time.Second)
					}
				}
				if dues[r.Due] {
					t.Errorf("two runs have the due time %v, want a different due time for each run", r.Due)
				}
				dues[r.Due] = true
				runs = append(runs, a.at)
			}
			if got := len(runs); got > intervals+1 || got < intervals-2 {
				t.Errorf("the job ran %d times in %d intervals, want %d to %d times", got, intervals, intervals-2, intervals+1)
			}
			if n == 1 && len(runs) != intervals {
				t.Errorf("a single process had %d runs in %d intervals, want one in each", len(runs), intervals)
			}
		})
	}
}

func TestJobWithoutRecordContinuesFromItsLastTickKey(t *testing.T) {
	p, last := newProcesses(t, 1, time.Hour)[0], time.Date(2026, 3, 27, 1, 0, 0, 0, time.UTC)
	if _, err := p.client.Put(t.Context(), p.prefix+"job/last", []byte(last.Format(time.RFC3339Nano))); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		after time.Duration
		want  bool
	}{{time.Second, false}, {time.Hour, true}, {time.Hour + time.Second, false}} {
		if _, ran := p.tryTick(t, last.Add(x.after)); ran != x.want {
			t.Errorf("%v after the stored tick, the job ran: %t, want %t", x.after, ran, x.want)
		}
	}
}
