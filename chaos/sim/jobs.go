package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/sdk/once"
)

// jobs are machines that call for one job in each period, as conch once does from a crontab. The clocks of some machines
// are wrong, and those of a minority of the nodes.
type jobs struct {
	w     *world
	right time.Duration // since when a majority of the nodes has had right clocks, and the cell at least level 4
	ran   []once.Run
	// decidedAt is when a caller built each job record. A write whose outcome is unknown can commit much later, after a quorum loss.
	decidedAt map[string]time.Duration
}

const (
	jobCallers = 4
	jobKey     = "once/job"
	jobEvery   = 10 * time.Second
	// jobPatience is how long a call goes on, and jobSettles how long the cell may take to agree on the time.
	jobPatience = 4 * time.Second
	jobSettles  = 8 * time.Second
)

var jobSchedule = once.Schedule{Every: jobEvery}

var (
	jobRan     = coverage.Register("job run in its period")
	jobSkipped = coverage.Register("call for a job that had run")
	jobMisled  = coverage.Register("job called while the clock of a leader was wrong")
)

// newJobs begins to call, unless steady clocks jump: no cell can tell that from time that passes.
func newJobs(w *world) {
	if w.set.work&(Rights|Ailing|Damaged) != 0 || w.set.weights[faultClockJump] > 0 {
		return
	}
	j := &jobs{w: w, decidedAt: map[string]time.Duration{}}
	w.jobs = j
	for i := range jobCallers {
		c := &jobCaller{jobs: j, client: client{process: newProcess(w, 1<<21+i, w.stream(streamJobs, uint64(i)))}}
		if i == 0 {
			c.off = between(c.rng, -time.Hour, time.Hour)
			if c.chance(0.5) {
				w.setWrong(w.nodes[c.rng.IntN(len(w.nodes))], between(c.rng, -time.Hour, time.Hour))
			}
		}
		w.after(jobEvery, c.begin)
	}
	w.after(0, j.watch)
}

// watch notes since when the cell must know the time.
func (j *jobs) watch() {
	voters, wrong := j.w.voters(), 0
	for _, n := range voters {
		if n.wall != 0 || !n.up {
			wrong++
		}
	}
	if len(voters) == 0 || 2*wrong >= len(voters) || j.w.witness.machine.Level() < 4 {
		j.right = j.w.now
	}
	j.w.after(50*time.Millisecond, j.watch)
}

// known reports whether the cell has had to know the time since a moment.
func (j *jobs) known(since time.Duration) bool { return j.right+jobSettles < since }

// jobCaller is a machine with a crontab.
type jobCaller struct {
	*jobs
	client
	off    time.Duration // by which its clock is wrong
	called time.Duration // when the present call began; 0: there is none
}

// clock is what the caller's clock shows.
func (c *jobCaller) shows() time.Time { return time.UnixMilli(0).UTC().Add(c.w.now + c.off) }

// begin waits for the next period by the machine's clock.
func (c *jobCaller) begin() {
	now := c.shows()
	c.w.after(jobSchedule.Period(now).End.Sub(now)+between(c.rng, 0, 200*time.Millisecond), func() {
		c.called = c.w.now
		c.node = c.anyNode()
		c.read()
		c.begin()
	})
}

// again repeats a call that had no answer.
func (c *jobCaller) again(of time.Duration) {
	c.w.after(between(c.rng, 200*time.Millisecond, 500*time.Millisecond), func() {
		if c.called == of && c.w.now < of+jobPatience {
			c.node = c.anyNode()
			c.read()
		}
	})
}

// read reads the record and the cell's clock, and runs the job if that is due.
func (c *jobCaller) read() {
	of := c.called
	c.again(of)
	c.unary(c.w.node(c.node), c.newCall("range", &api.RangeRequest{Key: []byte(jobKey), Clock: true}, func(r *api.Response) {
		if found := r.GetRange(); found != nil && c.called == of {
			c.judged(recordOf(found), once.Clock{Now: time.UnixMilli(found.Clock.UnixMs), Moved: time.Duration(found.Clock.MovedMs) * time.Millisecond})
		}
	}))
}

// judged decides whether the period needs the run.
func (c *jobCaller) judged(rec store.Record, clock once.Clock) {
	r, err := once.Parse([]byte(rec.Value))
	c.w.check(Harness, err)
	r.Correct(time.UTC, clock)
	called := c.shows()
	run, due := r.Next(jobSchedule, jobSchedule.Called(called, clock.Now), false)
	if !due {
		c.skipped(r.Last())
		return
	}
	run.At(called, clock)
	run.Host = fmt.Sprint(c.id)
	r.Put(jobSchedule, run)
	value, err := r.Encode()
	c.w.check(Harness, err)
	c.decidedAt[string(value)] = c.w.now
	of := c.called
	c.unary(c.w.node(c.node), c.command(&machine.Txn{Txn: store.Txn{
		Compares: []store.Compare{{Target: store.TargetMod, Relation: store.Equal, Key: jobKey, Number: rec.Mod}},
		Success:  []store.Op{{Put: &store.PutOp{Key: jobKey, Value: value}}},
	}}, func(p machine.Reply, err error) {
		if err == nil && p.Txn != nil && p.Txn.Succeeded && c.called == of {
			c.called = 0
		}
	}))
}

// skipped judges a call that was told that the period has its run.
func (c *jobCaller) skipped(last *once.Run) {
	of := c.called
	c.called = 0
	c.w.sometimes(jobSkipped)
	if p := jobSchedule.Period(c.trueTime(of)); c.off == 0 && c.known(of) && !slices.ContainsFunc(c.ran, func(r once.Run) bool { return r.Begin.Equal(p.Begin) }) {
		c.w.fail(Periods, "caller %d was told at %v that the period from %v has its run, and the last one is %+v", c.id, c.w.now, p.Begin, last)
	}
}

func (j *jobs) trueTime(t time.Duration) time.Time { return time.UnixMilli(0).UTC().Add(t) }

// recorded judges a run when it is written down.
func (j *jobs) recorded(value string) {
	if j == nil {
		return
	}
	r, err := once.Parse([]byte(value))
	j.w.check(Harness, err)
	run := *r.Last()
	j.w.sometimes(jobRan)
	if l := j.w.leader(); l != nil && l.wall != 0 {
		j.w.sometimes(jobMisled)
	}
	if j.known(j.w.now-jobPatience) && slices.ContainsFunc(j.ran, func(r once.Run) bool { return r.Begin.Equal(run.Begin) }) {
		j.w.fail(Periods, "the period from %v has a second run: %+v", run.Begin, run)
	}
	decidedAt, ok := j.decidedAt[value]
	if !ok {
		j.w.fail(Periods, "no caller wrote the job record %s", value)
	}
	now := j.trueTime(decidedAt)
	if j.known(decidedAt-jobPatience) && (run.Begin.After(now.Add(2*time.Second)) || run.End.Before(now.Add(-jobPatience-2*time.Second))) {
		j.w.fail(Periods, "at %v, a caller started a run for the period from %v", now, run.Begin)
	}
	j.ran = append(j.ran, run)
}
