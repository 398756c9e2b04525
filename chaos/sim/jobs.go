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

// jobs simulates machines that request one job per period, as conch once does from a crontab. Some machines and a minority of the
// nodes have wrong clocks.
type jobs struct {
	w     *world
	right time.Duration // since when a majority of the nodes has had right clocks, and the cell has applied its first entry
	ran   []once.Run
	// decidedAt is when a caller built each job record. A write whose outcome is unknown can commit much later, after a quorum loss.
	decidedAt map[string]time.Duration
}

const (
	jobCallers = 4
	jobKey     = "once/job"
	jobEvery   = 10 * time.Second
	// jobTimeout is how long a call goes on, and clockSettleTime how long the cell may take to agree on the time.
	jobTimeout      = 4 * time.Second
	clockSettleTime = 8 * time.Second
)

var jobSchedule = once.Schedule{Every: jobEvery}

var (
	jobRan     = coverage.Register("job run in its period")
	jobSkipped = coverage.Register("call for a job that had run")
	jobMisled  = coverage.Register("job called while the clock of a leader was wrong")
)

// newJobs starts the callers, unless monotonic clocks jump in this run: a cell cannot distinguish such a jump from elapsed time.
func newJobs(w *world) {
	if w.settings.work&(Auth|Degradation|Corruption) != 0 || w.settings.weights[faultClockJump] > 0 {
		return
	}
	j := &jobs{w: w, decidedAt: map[string]time.Duration{}}
	w.jobs = j
	for i := range jobCallers {
		c := &jobCaller{jobs: j, process: newProcess(w, 1<<21+i, w.newRNG(rngJobs, uint64(i)))}
		if i == 0 {
			c.off = randomDuration(c.rng, -time.Hour, time.Hour)
			if c.withProbability(0.5) {
				w.skewWallClock(w.nodes[c.rng.IntN(len(w.nodes))], randomDuration(c.rng, -time.Hour, time.Hour))
			}
		}
		w.after(jobEvery, c.waitForPeriod)
	}
	w.after(0, j.trackClocks)
}

// trackClocks records since when the cell is required to know the correct time.
func (j *jobs) trackClocks() {
	if !j.w.correctClocksPrevail(j.w.knownVoters()) || j.w.witness.machine.Level() < machine.Writable {
		j.right = j.w.now
	}
	j.w.after(50*time.Millisecond, j.trackClocks)
}

// correctClocksPrevail reports whether a majority of the voters is running with a correct clock. It excludes the limit that
// docs/scheduling.md states: with two wrong clocks out of five, all three other nodes must respond.
func (w *world) correctClocksPrevail(voters []*node) bool {
	var wrong, correct, silent int
	for _, n := range voters {
		switch {
		case n.wall != 0:
			wrong++
		case n.up:
			correct++
			if w.isSilent(n, voters) {
				silent++
			}
		}
	}
	if len(voters) == 5 && wrong == 2 && silent > 0 {
		return false
	}
	return 2*correct > len(voters)
}

// isSilent reports whether a running node is paused, or cannot exchange messages with one of the other voters.
func (w *world) isSilent(n *node, voters []*node) bool {
	return w.now < n.paused || slices.ContainsFunc(voters, func(peer *node) bool {
		return peer != n && (w.isCut(n.id, peer.id) || w.isCut(peer.id, n.id))
	})
}

// timeKnownSince reports whether the cell has been required to know the correct time since the given moment.
func (j *jobs) timeKnownSince(since time.Duration) bool { return j.right+clockSettleTime < since }

// jobCaller is a machine with a crontab.
type jobCaller struct {
	*jobs
	client
	off    time.Duration // the error of the caller's clock
	called time.Duration // when the present call began; 0: there is none
}

// wallTime returns the reading of the caller's wall clock.
func (c *jobCaller) wallTime() time.Time {
	return time.UnixMilli(c.w.settings.epoch).UTC().Add(c.w.now + c.off)
}

// waitForPeriod waits for the next period by the machine's clock.
func (c *jobCaller) waitForPeriod() {
	now := c.wallTime()
	c.w.after(jobSchedule.Period(now).End.Sub(now)+randomDuration(c.rng, 0, 200*time.Millisecond), func() {
		c.called = c.w.now
		c.node = c.randomNode()
		c.readRecord()
		c.waitForPeriod()
	})
}

// retryLater retries a call that got no response.
func (c *jobCaller) retryLater(of time.Duration) {
	c.w.after(randomDuration(c.rng, 200*time.Millisecond, 500*time.Millisecond), func() {
		if c.called == of && c.w.now < of+jobTimeout {
			c.node = c.randomNode()
			c.readRecord()
		}
	})
}

// readRecord reads the record and the cell's clock, and runs the job if that is due.
func (c *jobCaller) readRecord() {
	of := c.called
	c.retryLater(of)
	c.sendUnary(c.w.nodeByID(c.node), c.newCall("range", &api.RangeRequest{Key: []byte(jobKey), Clock: true}, func(r *api.Response) {
		found := r.GetRange()
		switch {
		case found == nil || c.called != of:
		case found.Clock == nil:
			// Without the cell's clock nothing caps a caller's skew, as CHANGELOG.md states. A caller with a wrong clock
			// therefore retries on another node.
			if c.off == 0 {
				c.runIfDue(recordOf(found), once.Clock{})
			}
		default:
			c.runIfDue(recordOf(found), once.Clock{
				Now:   time.UnixMilli(found.Clock.UnixMs),
				Moved: time.Duration(found.Clock.MovedMs) * time.Millisecond,
			})
		}
	}))
}

// runIfDue runs the job if the current period still needs a run.
func (c *jobCaller) runIfDue(rec store.Record, clock once.Clock) {
	r, err := once.Parse([]byte(rec.Value))
	c.w.check(Harness, err)
	r.Correct(time.UTC, clock)
	called := c.wallTime()
	run, due := r.Next(jobSchedule, jobSchedule.Called(called, clock.Now), false)
	if !due {
		c.checkSkipped(r.Last())
		return
	}
	run.At(called, clock)
	run.Host = fmt.Sprint(c.id)
	r.Put(jobSchedule, run)
	value, err := r.Encode()
	c.w.check(Harness, err)
	c.decidedAt[string(value)] = c.w.now
	of := c.called
	c.sendUnary(c.w.nodeByID(c.node), c.commandCall(&machine.Txn{Txn: store.Txn{
		Compares: []store.Compare{{Target: store.TargetMod, Relation: store.Equal, Key: jobKey, Number: rec.Mod}},
		Success:  []store.Op{{Put: &store.PutOp{Key: jobKey, Value: value}}},
	}}, func(p machine.Reply, err error) {
		if err == nil && p.Txn != nil && p.Txn.Succeeded && c.called == of {
			c.called = 0
		}
	}))
}

// checkSkipped checks a call that was skipped because the job had already run in its period.
func (c *jobCaller) checkSkipped(last *once.Run) {
	of := c.called
	c.called = 0
	c.w.cover(jobSkipped)
	if p := jobSchedule.Period(c.trueTime(of)); c.off == 0 && c.timeKnownSince(of) &&
		!slices.ContainsFunc(c.ran, func(r once.Run) bool { return r.Begin.Equal(p.Begin) }) {
		c.w.fail(Periods, "caller %d was told at %v that the period from %v has its run, and the last one is %+v",
			c.id, c.w.now, p.Begin, last)
	}
}

func (j *jobs) trueTime(t time.Duration) time.Time {
	return time.UnixMilli(j.w.settings.epoch).UTC().Add(t)
}

// checkRecordedRun checks a run when its record is written.
func (j *jobs) checkRecordedRun(value string) {
	if j == nil {
		return
	}
	r, err := once.Parse([]byte(value))
	j.w.check(Harness, err)
	run := *r.Last()
	j.w.cover(jobRan)
	if l := j.w.currentLeader(); l != nil && l.wall != 0 {
		j.w.cover(jobMisled)
	}
	if j.timeKnownSince(j.w.now-jobTimeout) && slices.ContainsFunc(j.ran, func(r once.Run) bool { return r.Begin.Equal(run.Begin) }) {
		j.w.fail(Periods, "the period from %v has a second run: %+v", run.Begin, run)
	}
	decidedAt, ok := j.decidedAt[value]
	if !ok {
		j.w.fail(Periods, "no caller wrote the job record %s", value)
	}
	now := j.trueTime(decidedAt)
	if j.timeKnownSince(decidedAt-jobTimeout) &&
		(run.Begin.After(now.Add(2*time.Second)) || run.End.Before(now.Add(-jobTimeout-2*time.Second))) {
		j.w.fail(Periods, "at %v, a caller started a run for the period from %v", now, run.Begin)
	}
	j.ran = append(j.ran, run)
}
