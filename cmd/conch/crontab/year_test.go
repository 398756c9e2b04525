package crontab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/tier"
)

// yearJobs are the jobs of the simulation. matches restates each expression, so that the expected due times do not come from the
// evaluator under test.
var yearJobs = []struct {
	expression   string
	grace        time.Duration // 0 for the default
	followsClock bool
	matches      func(wall time.Time) bool
}{
	{"30 2 * * *", 0, false, func(w time.Time) bool { return w.Minute() == 30 && w.Hour() == 2 }},
	{"0 0 * * 1-5", time.Hour, false, func(w time.Time) bool { return w.Minute() == 0 && w.Hour() == 0 && w.Weekday()%6 != 0 }},
	{"0 3 1 * *", 12 * time.Hour, false, func(w time.Time) bool { return w.Minute() == 0 && w.Hour() == 3 && w.Day() == 1 }},
	{"*/30 2,23 * * *", 0, true, func(w time.Time) bool { return w.Minute()%30 == 0 && (w.Hour() == 2 || w.Hour() == 23) }},
}

// yearJob is a job's lock and record, and what the simulation expects of the job. It implements once.Cell and once.Lock.
type yearJob struct {
	year    *year
	grace   time.Duration
	record  []byte
	summary jobrecord.Summary // of record
	token   uint64

	dueTimes       []time.Time  // so far
	runs           map[int]int  // by index in dueTimes
	reportedLate   map[int]bool // by index in dueTimes
	couldRun       map[int]bool // by index in dueTimes: a replica could reach the cluster within the grace time
	recordedMisses int
	declarations   int
}

func (j *yearJob) TryLock() (once.Lock, uint64, error) {
	j.token++
	return j, 0, nil
}

// Write keeps only the last run, which makes the simulation several times faster.
func (j *yearJob) Write(record []byte) error {
	r, err := once.Parse(record)
	if err != nil {
		return err
	}
	r.Runs = r.Runs[len(r.Runs)-1:]
	return j.store(r)
}

func (j *yearJob) store(r once.Record) (err error) {
	j.summary, _ = jobrecord.Summarize(r)
	j.record, err = r.Encode()
	return err
}

func (j *yearJob) Run(run once.Run) once.Ending {
	latest := len(j.dueTimes) - 1
	if latest < 0 || !run.Begin.Equal(j.dueTimes[latest]) {
		j.year.t.Fatalf("at %v, the job %q ran for the due time %v, want the latest of its due times so far, %v",
			j.year.now, run.Cron, run.Begin, j.dueTimes[max(latest, 0):])
	}
	j.runs[latest]++
	j.recordedMisses += run.Missed
	return once.Ending{}
}

func (j *yearJob) Lock() (once.Lock, error)  { return j, nil }
func (j *yearJob) Read() ([]byte, error)     { return j.record, nil }
func (j *yearJob) Pause(time.Duration) error { return nil }
func (j *yearJob) Token() uint64             { return j.token }
func (j *yearJob) Since() time.Time          { return j.year.now }
func (j *yearJob) Unlock()                   {}

// replica is a conch cron process.
type replica struct {
	jobs      []replicaJob // in the order of the file; nil until the first tick
	lastTick  time.Time
	skew      time.Duration // how far its clock is ahead
	downUntil time.Time
	wasDown   bool
}

// replicaJob is what the scheduler and the worker of a replica know about a job.
type replicaJob struct {
	loaded  loadedJob
	state   jobState
	hasStep bool // the worker has not reached the cluster since its last order
}

// year is the state of the simulation. Its steps are minutes, and commands take no time.
type year struct {
	t    *testing.T
	rand *rand.Rand
	now  time.Time // the cluster's clock

	file      []Job
	jobs      map[string]*yearJob
	replicas  [3]replica
	outageEnd time.Time // of the cluster
}

// TestEachDueTimeInSimulatedYearRunsOnceOrIsReportedLate runs three replicas with skewed clocks through daylight saving time, restarts,
// suspensions and outages. Each due time must run exactly once, or be reported as late from the end of its grace time. No
// other time may be reported.
func TestEachDueTimeInSimulatedYearRunsOnceOrIsReportedLate(t *testing.T) {
	tier.Require(t, tier.CI, "simulates a year")
	zones := []string{"Europe/Berlin"}
	if tier.Includes(tier.Jobs) {
		zones = append(zones, "America/Santiago", "Australia/Lord_Howe", "America/New_York")
	}
	for seed, name := range zones {
		t.Run(name, func(t *testing.T) {
			zone, err := time.LoadLocation(name)
			if err != nil {
				t.Fatal(err)
			}
			y := newYear(t, zone, uint64(seed))
			y.run(zone)
			y.checkDueTimes()
		})
	}
}

func newYear(t *testing.T, zone *time.Location, seed uint64) *year {
	y := &year{t: t, rand: rand.New(rand.NewPCG(seed, 0)), jobs: map[string]*yearJob{}}
	for _, spec := range yearJobs {
		s, err := once.ParseCron(spec.expression, zone)
		if err != nil {
			t.Fatal(err)
		}
		if spec.grace > 0 {
			s.Grace = spec.grace
		}
		y.file = append(y.file, Job{Name: spec.expression, Schedule: s})
		y.jobs[spec.expression] = &yearJob{
			year: y, grace: s.Grace, runs: map[int]int{}, reportedLate: map[int]bool{}, couldRun: map[int]bool{},
		}
	}
	for i := range y.replicas {
		y.replicas[i].wasDown = true
	}
	return y
}

// run simulates a year of faults. They start before the first due time, and end early enough for every job to run again.
func (y *year) run(zone *time.Location) {
	start := time.Date(2026, time.December, 31, 18, 0, 0, 0, zone)
	faults := once.Period{Begin: start, End: start.AddDate(1, 0, -2)}
	end := start.AddDate(1, 0, 4)
	handled := wallTime(start, zone)
	for minute := start; minute.Before(end); minute = minute.Add(time.Minute) {
		wall, isAnyDue := wallTime(minute, zone), false
		for _, spec := range yearJobs {
			due := spec.followsClock && spec.matches(wall)
			for w := handled.Add(time.Minute); !spec.followsClock && !w.After(wall); w = w.Add(time.Minute) {
				due = due || spec.matches(w)
			}
			if due {
				j := y.jobs[spec.expression]
				j.dueTimes, isAnyDue = append(j.dueTimes, minute), true
			}
		}
		if wall.After(handled) {
			handled = wall
		}
		if minute.After(faults.Begin) && minute.Before(faults.End) {
			y.injectFault(minute)
		}
		for i := range y.replicas {
			y.tick(&y.replicas[i], minute, isAnyDue)
		}
		y.monitor(minute)
	}
}

// wallTime returns what the zone's clock shows at t, as a time in UTC.
func wallTime(t time.Time, zone *time.Location) time.Time {
	_, offset := t.In(zone).Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// injectFault starts a fault about every 8 hours.
func (y *year) injectFault(minute time.Time) {
	if y.rand.IntN(8*60) > 0 {
		return
	}
	longest := []int{5, 20, 3 * 60, 30 * 60}[y.rand.IntN(4)]
	until := minute.Add(time.Duration(1+y.rand.IntN(longest)) * time.Minute)
	kind := y.rand.IntN(5)
	if kind == 0 {
		y.outageEnd = until
		return
	}
	chosen := y.rand.IntN(len(y.replicas))
	for i := range y.replicas {
		r := &y.replicas[i]
		switch {
		case kind == 1 && i == chosen: // The machine is suspended.
			r.downUntil, r.wasDown = until, true
		case kind == 2 || i == chosen: // A deployment restarts all replicas, or one replica crashes.
			*r = replica{downUntil: until, wasDown: true, skew: time.Duration(y.rand.IntN(50_001)-25_000) * time.Millisecond}
		}
	}
}

// tick runs a replica at the start of a minute on its own clock. It leaves out the ticks that cannot give an order.
func (y *year) tick(r *replica, minute time.Time, isAnyDue bool) {
	if minute.Before(r.downUntil) {
		return
	}
	if r.jobs == nil {
		r.jobs = make([]replicaJob, len(y.file))
	}
	for i := range r.jobs {
		j := &r.jobs[i]
		if isAnyDue || r.wasDown {
			previous := j.loaded
			j.loaded.advance(&y.file[i], r.lastTick, minute)
			if j.loaded != previous {
				j.state.assign(j.loaded)
				j.hasStep = true
			}
		}
		switch {
		case !j.hasStep:
		case minute.Before(y.outageEnd):
			j.state.noteFailure(minute.Add(time.Minute - pollInterval)) // This is the minute's last read.
		default:
			y.step(&j.state, minute, r.skew)
			j.hasStep = false
		}
	}
	r.lastTick, r.wasDown = minute, false
}

// step does what a worker does when it can reach the cluster.
func (y *year) step(s *jobState, now time.Time, skew time.Duration) {
	j := y.jobs[s.job.Name]
	y.now = now.Add(-skew)
	record, err := once.Parse(j.record)
	if err != nil {
		y.t.Fatal(err)
	}
	s.noteContact()
	if s.examine(&record, now, once.Clock{Now: y.now}) {
		j.declarations++
		if err := j.store(record); err != nil {
			y.t.Fatal(err)
		}
	}
	switch d := s.decide(&record, now, once.Clock{Now: y.now}); {
	case d.delay > 0:
		y.step(s, now.Add(d.delay), skew)
	case d.isCall:
		caller := once.Caller{Cell: j, Schedule: s.job.Schedule, Now: func() time.Time { return now }}
		if err := caller.Call(); err != nil { // A call that is skipped has cost a process for nothing.
			y.t.Fatalf("at %v, Call for the job %q returned %v, want the job to run without an error", now, s.job.Name, err)
		}
		s.owed = time.Time{}
	}
}

// monitor checks in the middle of a minute that a job is reported exactly if a due time since its last run is past its grace time.
func (y *year) monitor(minute time.Time) {
	now := minute.Add(30 * time.Second)
	canRun := !minute.Before(y.outageEnd) && slices.ContainsFunc(y.replicas[:], func(r replica) bool { return !minute.Before(r.downUntil) })
	for _, job := range y.file {
		j := y.jobs[job.Name]
		latest := len(j.dueTimes) - 1
		if latest < 0 {
			continue
		}
		if canRun && now.Before(j.dueTimes[latest].Add(j.grace)) {
			j.couldRun[latest] = true
		}
		isLate, want := j.summary.IsLate(now), false
		for i := latest; i >= 0 && j.runs[i] == 0; i-- {
			if now.After(j.dueTimes[i].Add(j.grace)) {
				want, j.reportedLate[i] = true, isLate
			}
		}
		if isLate != want {
			y.t.Fatalf("at %v, IsLate = %t for the job %q, want %t", now, isLate, job.Name, want)
		}
	}
}

func (y *year) checkDueTimes() {
	total, late := 0, 0
	for name, j := range y.jobs {
		missed := 0
		for i, due := range j.dueTimes {
			outcome := fmt.Sprintf("%d runs, late: %t", j.runs[i], j.reportedLate[i])
			want := "1 runs, late: false"
			if !j.couldRun[i] {
				want = "0 runs, late: true"
				missed++
			}
			if outcome != want {
				y.t.Errorf("the job %q, due at %v: got the outcome %q, want %q", name, due, outcome, want)
			}
		}
		if j.recordedMisses != missed {
			y.t.Errorf("%s: the history has %d missed periods, want %d", name, j.recordedMisses, missed)
		}
		if j.declarations != 1 {
			y.t.Errorf("the schedule of the job %q was written to its record %d times, want once", name, j.declarations)
		}
		total, late = total+len(j.dueTimes), late+missed
	}
	y.t.Logf("%d due times, of which %d were reported as late", total, late)
	if late < total/50 || late > total/2 {
		y.t.Errorf("%d of %d due times were late, want 2%% to 50%% so that both outcomes are covered", late, total)
	}
}
