package crontab

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk/once"
)

const (
	// maxSpread limits the random delay before a decision, which spreads the jobs over the replicas.
	maxSpread = time.Second
	// pollInterval is the time between two checks of another replica's run, and between two reads during an outage.
	pollInterval = time.Second
	// maxFailureBackoff limits the time between two tries after a failure that is no outage, such as a denied name.
	maxFailureBackoff = time.Minute
	// ownRetryDelay is how long a replica waits after its own attempt, so that another replica tends to take the next.
	ownRetryDelay = 4 * time.Second
	// maxTurn is how long a call that reports nothing can keep other jobs from starting.
	maxTurn = 10 * time.Second
	// idle is the delay of a worker that only waits for its next order.
	idle = time.Duration(math.MaxInt64)
)

// order is a message from the scheduler to a worker.
type order struct {
	loadedJob
	group *group
	// lineCtx ends when the job's line is changed or removed, or the scheduler stops.
	lineCtx context.Context
	// isNewDue reports that no earlier order has brought the due time to the worker.
	isNewDue bool
}

// worker is the goroutine that calls one job. It has at most one call at a time.
type worker struct {
	scheduler *Scheduler
	orders    <-chan order // holds only the latest order

	state   jobState
	group   *group
	lineCtx context.Context

	holder      uint64        // the token of another call that must end before the next decision, or 0
	rival       uint64        // the token of a call to which the worker's call has just lost the lock, or 0
	endedHolder uint64        // the token that was last found not to hold the lock; if its run has no recorded end, the run was lost
	runEnded    time.Time     // when the worker's latest run ended
	hasSlot     bool          // the worker holds one of the scheduler's slots
	backoff     time.Duration // the delay after the latest of consecutive failures, or 0
	reported    string        // the failure that was logged last, so that it is not repeated
}

// run takes a step whenever the previous step or a new order asks for one, until ctx ends.
func (w *worker) run(ctx context.Context) {
	timer := time.NewTimer(idle)
	defer timer.Stop()
	defer w.releaseSlot()
	var freeSlot chan<- struct{} // nil unless the worker waits for a slot
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-w.orders:
			w.accept(o)
			freeSlot = nil
			timer.Reset(rand.N(maxSpread))
			continue
		case freeSlot <- struct{}{}:
			w.hasSlot = true
		case <-timer.C:
		}
		delay, needsSlot := w.stepOnOwnStack()
		w.releaseSlot()
		freeSlot = nil
		if needsSlot {
			freeSlot = w.scheduler.slots
		}
		timer.Reset(delay)
	}
}

func (w *worker) accept(o order) {
	w.group, w.lineCtx, w.holder, w.backoff, w.reported = o.group, o.lineCtx, 0, 0, ""
	w.logMissed(w.state.assign(o.loadedJob))
	if w.runEnded.After(o.due) { // The due time has waited for this replica's previous run, and not for the cluster.
		w.state.noteContact()
	}
}

// stepOnOwnStack calls step in another goroutine. Decoding a record grows a stack, which each idle worker would otherwise keep.
func (w *worker) stepOnOwnStack() (delay time.Duration, needsSlot bool) {
	var step sync.WaitGroup
	step.Go(func() { delay, needsSlot = w.step() })
	step.Wait()
	return delay, needsSlot
}

// step reads the job's record, and starts a call if the job needs one. It returns the time until the next step.
func (w *worker) step() (delay time.Duration, needsSlot bool) {
	if delay, isWaiting := w.awaitHolder(); isWaiting {
		return delay, false
	}
	queued := time.Now()
	endTurn := w.group.takeTurn(w.lineCtx)
	if endTurn == nil {
		return idle, false
	}
	defer endTurn()
	if len(w.orders) > 0 { // The next due time has come while the worker waited for its turn.
		return idle, false
	}
	if failed := w.group.failedAt(); failed.After(queued) { // The outage has kept this worker from its turn.
		w.noteFailure(failed)
	}
	d, err := w.decide()
	if err != nil {
		return w.fail(err), false
	}
	switch {
	case d.holder != 0 && d.holder != w.endedHolder:
		w.holder = d.holder
		return 0, false
	case d.isCall && !w.takeSlot():
		w.scheduler.Inform("%s: waiting, because this replica is at its limit of %s",
			w.name(), report.Count(w.scheduler.MaxRunning, "running job"))
		return idle, true
	case d.isCall:
		return w.call(endTurn), false
	case d.delay > 0:
		return d.delay + rand.N(maxSpread), false
	case w.state.mayDeclare:
		return w.nextBackoff(), false
	}
	return idle, false
}

// awaitHolder reports whether the call that the worker waits for may still be running, and when to check again.
func (w *worker) awaitHolder() (delay time.Duration, isWaiting bool) {
	if w.holder == 0 {
		return 0, false
	}
	isHeld, err := w.group.store.IsHeld(w.lineCtx, w.state.job.Name, w.holder)
	if err != nil {
		return w.fail(err), true
	}
	w.noteContact()
	if !isHeld {
		w.holder, w.endedHolder = 0, w.holder
	}
	return pollInterval, isHeld
}

// decide reads the job's record, declares the job if that is needed, and decides about a call.
func (w *worker) decide() (decision, error) {
	began := time.Now()
	found, err := w.group.store.Read(w.lineCtx, w.state.job.Name)
	if err != nil {
		return decision{}, err
	}
	now := time.Now()
	w.group.noteLatency(now.Sub(began))
	w.noteContact()
	w.logMissed(w.state.settleSuperseded(&found.Record))
	if !w.state.examine(&found.Record, now, found.Clock) {
		w.state.mayDeclare = false
	} else if isStale := w.declare(found); isStale {
		return decision{delay: time.Millisecond}, nil
	}
	d := w.state.decide(&found.Record, now, found.Clock)
	if d.isCall && w.rival != 0 {
		d.holder = w.rival
	}
	w.rival = 0
	w.logSkip(d.skipped)
	return d, nil
}

// declare writes a record with the job's declaration, and reports whether another writer came first. A failure blocks no run.
func (w *worker) declare(changed Snapshot) (isStale bool) {
	value, err := changed.Record.Encode()
	isWritten := false
	if err == nil {
		isWritten, err = w.group.store.Write(w.lineCtx, w.state.job.Name, value, changed.ModRevision)
	}
	switch {
	case err == nil:
		w.state.mayDeclare = !isWritten
		return !isWritten
	case !run.IsOutage(err) && w.lineCtx.Err() == nil:
		w.state.mayDeclare = false
		w.warn("cannot declare the job, so its schedule is not monitored before its next run: %s", w.scheduler.Messages.DescribeError(err))
	}
	return false
}

// call runs one conch once process, and returns the time until the next step. It ends the worker's turn with the process's first report.
func (w *worker) call(endTurn func()) (delay time.Duration) {
	link, err := w.scheduler.start(w.lineCtx, w.state.job)
	if err != nil {
		return w.fail(err)
	}
	defer link.Close()
	defer context.AfterFunc(w.lineCtx, link.RequestStop)()
	defer time.AfterFunc(maxTurn, endTurn).Stop()
	var last child.Report
	for r, ok := link.Receive(); ok; r, ok = link.Receive() {
		last = r
		endTurn()
	}
	switch {
	case last.Progress == child.Busy: // By the next read, the record usually shows the rival's run, which settles the due time.
		w.rival = last.Holder
		return pollInterval
	case last.Progress == child.Unavailable:
		return w.nextBackoff()
	case last.Progress != child.Started && w.lineCtx.Err() != nil: // The new line takes over the due time.
		return idle
	}
	w.state.owed, w.backoff = time.Time{}, 0
	if last.Progress != child.Started {
		return idle
	}
	w.runEnded = time.Now()
	if w.state.job.Retry {
		return ownRetryDelay
	}
	return idle
}

// takeSlot reports whether the worker has one of the scheduler's slots, or could take one without waiting.
func (w *worker) takeSlot() bool {
	if w.hasSlot {
		return true
	}
	select {
	case w.scheduler.slots <- struct{}{}:
		w.hasSlot = true
	default:
	}
	return w.hasSlot
}

func (w *worker) releaseSlot() {
	if w.hasSlot {
		<-w.scheduler.slots
		w.hasSlot = false
	}
}

// fail logs a failure that is new, and returns the time until the next try. An outage is logged once for the whole group.
func (w *worker) fail(err error) (delay time.Duration) {
	if w.lineCtx.Err() != nil {
		return idle
	}
	defer w.noteFailure(time.Now())
	text := w.scheduler.Messages.DescribeError(err)
	if run.IsOutage(err) {
		if w.group.noteOutage() {
			w.scheduler.Warn("warning: jobs such as %s cannot run until this is resolved: %s", w.name(), text)
		}
		return pollInterval
	}
	if text != w.reported {
		w.reported = text
		w.scheduler.Warn("warning: %s cannot run until this is resolved: %s", w.name(), text)
	}
	return w.nextBackoff()
}

func (w *worker) nextBackoff() time.Duration {
	w.backoff = min(max(2*w.backoff, pollInterval), maxFailureBackoff)
	return w.backoff
}

func (w *worker) noteFailure(at time.Time) {
	if dropped := w.state.noteFailure(at); !dropped.IsZero() {
		w.warn("not called for %s, because the grace time has passed", w.formatTime(dropped))
	}
}

// noteContact records that the cluster has responded.
func (w *worker) noteContact() {
	w.state.noteContact()
	if w.group.endOutage() {
		w.scheduler.Warn("the cluster is available again")
	}
}

// logMissed logs a due time that had no run before the next due time. due may be zero.
func (w *worker) logMissed(due time.Time) {
	if !due.IsZero() {
		w.warn("not called for %s, because it was still waiting at its next due time", w.formatTime(due))
	}
}

// logSkip logs why a due time needs no call. reason may be nil.
func (w *worker) logSkip(reason error) {
	var skipped *once.Skipped
	switch messages := w.scheduler.Messages; {
	case reason == nil:
	case !errors.As(reason, &skipped):
		w.warn("%v", reason)
	case skipped.Pause != nil:
		w.scheduler.Inform("%s: skipped, %s", w.name(), messages.DescribePause(skipped.Pause))
	default:
		w.scheduler.Inform("%s: skipped, %s", w.name(), run.DescribeEarlierRun(messages, skipped.Run, false))
	}
}

func (w *worker) warn(format string, args ...any) {
	w.scheduler.Warn("%s: %s", w.name(), fmt.Sprintf(format, args...))
}

func (w *worker) name() string { return report.Escape(w.state.job.Name) }

func (w *worker) formatTime(t time.Time) string { return w.scheduler.Messages.FormatTime(t) }
