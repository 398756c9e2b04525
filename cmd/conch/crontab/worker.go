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
	"github.com/conch-lock/conch/internal/jobrecord"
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
	// warningInterval is how often a lasting failure is logged again between due times.
	warningInterval = 10 * time.Minute
	// A worker that waits for a slot announces that for as long again as it has waited, within these limits.
	minStandbyTTL = time.Minute
	maxStandbyTTL = 10 * time.Minute
	// withdrawTimeout limits the last write of a worker, which delays the exit of the process.
	withdrawTimeout = 2 * time.Second
	// maxTurn is how long a call that reports nothing can keep other jobs from starting.
	maxTurn = 10 * time.Second
	// idle is the delay of a worker that only waits for its next order.
	idle = time.Duration(math.MaxInt64)
)

// worker is the goroutine that calls one job. It has at most one call at a time.
type worker struct {
	scheduler *Scheduler
	orders    <-chan order   // holds only the latest order
	requests  <-chan Request // holds only the latest request; nil unless the job's line allows requests

	order // the latest accepted order
	state jobState

	holder      uint64        // the token of another call that must end before the next decision, or 0
	rival       uint64        // the token of a call to which the worker's call has just lost the lock, or 0
	endedHolder uint64        // the token that was last found not to hold the lock; if its run has no recorded end, the run was lost
	runEnded    time.Time     // when the worker's latest run ended
	hasSlot     bool          // the worker holds one of the scheduler's slots
	backoff     time.Duration // the delay after the latest of consecutive failures, or 0
	reported    string        // the failure that was logged last, so that it is not repeated at once
	reportedAt  time.Time
	slotWanted  time.Time // since when the worker waits for a slot, or zero

	line       jobrecord.Line // the hashes of the job's line
	waitLogged time.Time      // the latest due time for which logWait has logged, or zero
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
			w.withdraw()
			return
		case o := <-w.orders:
			w.accept(o)
			freeSlot = nil
			timer.Reset(rand.N(maxSpread))
			continue
		case r := <-w.requests: // A request leaves the timer and the state of the scheduled runs alone.
			onOwnStack(func() { w.serve(r) })
			continue
		case freeSlot <- struct{}{}:
			w.hasSlot = true
		case <-timer.C:
		}
		var delay time.Duration
		var needsSlot bool
		onOwnStack(func() { delay, needsSlot = w.step() })
		w.releaseSlot()
		freeSlot = nil
		if needsSlot {
			freeSlot = w.scheduler.slots
		} else {
			w.slotWanted = time.Time{}
		}
		timer.Reset(delay)
	}
}

func (w *worker) accept(o order) {
	if o.job != w.job {
		w.requests = w.scheduler.watchRequests(o)
		onOwnStack(func() { w.line = hashesOf(o.job) })
	}
	w.order, w.holder, w.backoff, w.reported, w.slotWanted = o, 0, 0, "", time.Time{}
	w.logMissed(w.state.assign(o.loadedJob))
	if w.runEnded.After(o.due) { // The due time has waited for this replica's previous run, and not for the cluster.
		w.state.noteContact()
	}
}

// withdraw lets replicas with another schedule take over the monitoring of the job, because this replica no longer calls it.
func (w *worker) withdraw() {
	if w.job == nil || !w.isContested.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	// After a failure, the job is reported as late, as it is after a crash.
	_ = w.amend(ctx, func(r *once.Record, cluster time.Time) bool { return jobrecord.Withdraw(r, w.job.Schedule, cluster) })
	if w.group.isRetired.Load() { // The request has connected again.
		w.group.store.Close()
	}
}

// onOwnStack calls f in another goroutine. Decoding a record grows a stack, which each idle worker would otherwise keep.
func onOwnStack(f func()) {
	var call sync.WaitGroup
	call.Go(f)
	call.Wait()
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
		w.holder, w.state.lastCallBy = d.holder, time.Time{}
		return 0, false
	case d.isCall && !w.takeSlot():
		return w.announceStandby(d.run), true
	case d.isCall:
		return w.call(d.run, endTurn), false
	case d.delay > 0:
		return d.delay + rand.N(maxSpread), false
	case w.state.mayDeclare:
		return w.nextBackoff(), false
	}
	return idle, false
}

// announceStandby says that the worker waits for a slot to make the run next, so that a replica on which the job fails leaves an attempt
// for this replica. It returns the time until the announcement must be renewed.
func (w *worker) announceStandby(next once.Run) (delay time.Duration) {
	if w.slotWanted.IsZero() {
		w.slotWanted = time.Now()
		w.scheduler.Inform("%s: waiting, because this replica is at its limit of %s",
			w.name(), report.Count(w.scheduler.MaxRunning, "running job"))
	}
	if w.job.Attempts < 2 || w.state.hasTried(next) {
		return idle
	}
	ttl := min(max(time.Since(w.slotWanted), minStandbyTTL), maxStandbyTTL)
	err := w.amend(w.lineCtx, func(r *once.Record, cluster time.Time) bool {
		return jobrecord.SetStandby(r, w.state.replica, cluster, cluster.Add(ttl))
	})
	if err != nil {
		return w.nextBackoff()
	}
	return ttl / 2
}

// awaitHolder reports whether the call that the worker waits for may still be running, and when to check again.
func (w *worker) awaitHolder() (delay time.Duration, isWaiting bool) {
	if w.holder == 0 {
		return 0, false
	}
	isHeld, err := w.group.store.IsHeld(w.lineCtx, w.job.Name, w.holder)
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
	found, err := w.group.store.Read(w.lineCtx, w.job.Name)
	if err != nil {
		return decision{}, err
	}
	now := time.Now()
	w.group.noteLatency(now.Sub(began))
	w.noteContact()
	if err := w.checkAccess(); err != nil {
		return decision{}, err
	}
	if (found.ModRevision == 0 || jobrecord.IsUndeclared(&found.Record)) && w.term.holdsBack(&found.Record) {
		return decision{delay: pollInterval}, nil // The sweeper declares the job, possibly with a pause.
	}
	w.logMissed(w.state.settleSuperseded(&found.Record))
	w.noteContest(&found.Record)
	last, _ := found.Record.LastRun()
	isExplained := last.Token == w.endedHolder && w.explainLoss(&found.Record)
	isChanged := w.state.examine(&found.Record, now, found.Clock)
	isMarked, isReleased := jobrecord.SetLine(&found.Record, w.line), w.term.updateSuccession(&found.Record)
	if !isChanged && !isExplained && !isMarked && !isReleased {
		w.state.mayDeclare = false
	} else if isStale := w.update(found); isStale {
		return decision{delay: time.Millisecond}, nil
	}
	d := w.term.restrict(w.state.decide(&found.Record, now, found.Clock), &w.state, &found)
	if d.isCall && w.rival != 0 {
		d.holder = w.rival
	}
	w.rival = 0
	w.logSkip(d.skipped)
	w.logDropped(d.dropped, true)
	if awaited := jobrecord.SuccessionOf(&found.Record).WaitsFor; awaited != nil {
		w.logWait(d, awaited[0], "whose line was edited")
		return decision{delay: pollInterval}, nil
	}
	if !d.isCall {
		return d, nil
	}
	awaited, isInUse, err := w.term.findFlockUser(w.lineCtx, w.job, w.line)
	if isInUse && err == nil {
		w.logWait(d, awaited, "which the previous holder has started, and which may use the line's flock file")
		d = decision{delay: pollInterval}
	}
	return d, err
}

// logWait logs once for each due time that a call waits for the run of another job. It leaves out the short wait after every load.
func (w *worker) logWait(d decision, job, why string) {
	if d.isCall && job != "" && !w.waitLogged.Equal(d.run.Begin) && time.Since(w.loaded) > pollInterval+maxSpread {
		w.waitLogged = d.run.Begin
		w.scheduler.Inform("%s: waiting for the run of %s, %s", w.name(), report.Escape(job), why)
	}
}

// checkAccess follows a successful read. It returns an error if the replica may not write the job's record.
func (w *worker) checkAccess() error {
	health := w.scheduler.health
	if health.isAccessUncertain(w.job) {
		if err := w.group.store.CheckWrite(w.lineCtx, w.job.Name); IsDenial(err) {
			return err
		}
	}
	health.noteAllowed(w.job)
	return nil
}

// update writes a changed record, and reports whether another writer came first. A failure blocks no run.
func (w *worker) update(changed Snapshot) (isStale bool) {
	isWritten, err := w.write(w.lineCtx, changed)
	switch {
	case err == nil:
		w.state.mayDeclare = w.state.mayDeclare && !isWritten
		return !isWritten
	case IsDenial(err): // The declaration stays due, so another step follows.
		w.scheduler.health.noteFailure(w.job, err)
	case !run.IsOutage(err) && w.lineCtx.Err() == nil:
		w.state.mayDeclare = false
		w.warn("cannot update the job's record, so its monitoring may be wrong until its next run: %s", w.scheduler.Messages.DescribeError(err))
	}
	return false
}

// call runs one conch once process, and returns the time until the next step. It ends the worker's turn with the process's first report.
func (w *worker) call(next once.Run, endTurn func()) (delay time.Duration) {
	link, err := w.scheduler.start(w.lineCtx, w.job, nil)
	if err != nil {
		w.state.noteNotStarted(time.Now())
		return w.fail(err)
	}
	defer time.AfterFunc(maxTurn, endTurn).Stop()
	switch last := w.awaitCall(link, endTurn); {
	case last.Progress == child.Busy: // By the next read, the record usually shows the rival's run, which settles the due time.
		w.rival = last.Holder
		return pollInterval
	case last.Progress != child.Started && w.lineCtx.Err() != nil: // The new line takes over the due time.
		return idle
	case last.Progress != child.Started: // Whatever has stopped the call, the record decides whether another call may follow.
		w.state.noteNotStarted(time.Now())
		return w.nextBackoff()
	}
	w.state.owed, w.state.ownRun, w.backoff = time.Time{}, next, 0
	w.runEnded = time.Now()
	if w.job.Retry {
		return ownRetryDelay
	}
	return idle
}

// awaitCall returns the last report of a call once its process has exited. It calls onReport for each report.
func (w *worker) awaitCall(link Link, onReport func()) (last child.Report) {
	defer link.Close()
	defer context.AfterFunc(w.lineCtx, link.RequestStop)()
	for r, ok := link.Receive(); ok; r, ok = link.Receive() {
		last = r
		if r.Progress != child.Unavailable {
			w.scheduler.health.noteCall(w.job)
		}
		onReport()
	}
	return last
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
	w.scheduler.health.noteFailure(w.job, err)
	defer w.noteFailure(time.Now())
	text := w.scheduler.Messages.DescribeError(err)
	if run.IsOutage(err) {
		if w.group.noteOutage() {
			w.scheduler.Warn("warning: jobs such as %s cannot run until this is resolved: %s", w.name(), text)
		}
		return pollInterval
	}
	if text != w.reported || time.Since(w.reportedAt) >= warningInterval {
		w.reported, w.reportedAt = text, time.Now()
		w.scheduler.Warn("warning: %s cannot run until this is resolved: %s", w.name(), text)
	}
	return w.nextBackoff()
}

// nextBackoff returns the time until the next try. Even a short grace time has room for several tries.
func (w *worker) nextBackoff() time.Duration {
	w.backoff = min(max(2*w.backoff, pollInterval), maxFailureBackoff)
	if s := w.job.Schedule; time.Since(s.Period(time.Now()).Begin) < s.Grace {
		return min(w.backoff, max(s.Grace/10, pollInterval))
	}
	return w.backoff
}

func (w *worker) noteFailure(at time.Time) { w.logDropped(w.state.noteFailure(at), false) }

// logDropped logs a due time that failures have kept from its run. dropped may be zero.
func (w *worker) logDropped(dropped time.Time, haveCallsFailed bool) {
	if !dropped.IsZero() {
		w.scheduler.health.noteLeftOut(w.job, haveCallsFailed)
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
		w.scheduler.health.noteLeftOut(w.job, false)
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
	case !skipped.Due.IsZero():
		w.warn("%s", run.DescribeSkippedDue(messages, skipped))
	case !w.state.lastCallBy.IsZero(): // The call has logged its own result.
	case skipped.Pause != nil:
		w.scheduler.Inform("%s: skipped, %s", w.name(), messages.DescribePause(skipped.Pause))
	default:
		w.scheduler.Inform("%s: skipped, %s", w.name(), run.DescribeEarlierRun(messages, skipped.Run, false))
	}
}

func (w *worker) warn(format string, args ...any) {
	w.scheduler.Warn("%s: %s", w.name(), fmt.Sprintf(format, args...))
}

func (w *worker) name() string { return report.Escape(w.job.Name) }

func (w *worker) formatTime(t time.Time) string { return w.scheduler.Messages.FormatTime(t) }
