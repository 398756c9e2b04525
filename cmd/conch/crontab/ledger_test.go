package crontab

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// ledger checks a history against what users rely on. It knows the crontabs, the faults and the commands that ran, and never reads the
// job's record. All times count from midnight.
//
//  1. A command starts only for a due time that a crontab has announced, and again only as its line allows.
//  2. A due time runs if a replica is able to run it within its grace time.
//  3. A due time without a run is reported until the next run, unless it was paused.
//  4. A failure is reported until a success, and a rejected file until its repair.
//  5. Nothing else is reported.
//  6. A reported job alerts, unless it is paused or its line promises another attempt. No other job alerts.
type ledger struct {
	cluster *fakeCluster
	now     time.Duration
	events  []string

	live                    []*modelReplica
	lines                   map[modelLine]bool // the lines that the cluster may take for current; see forgetOldLines
	lineOf                  map[*Job]modelLine
	pausedFrom, pausedUntil time.Duration // the latest pause
	calmSince               time.Duration // the latest change of the replicas, or sample with a fault or a running command
	mayHaveStaleLine        bool          // a replica has left without a word, and no run has followed
	rejectedAt              time.Duration // the latest sample at which a replica rejected its file

	runs []fakeRun // as of the latest sample
	dues []*dueTime
}

// modelReplica is what the ledger knows about a replica.
type modelReplica struct {
	*fakeReplica
	line           modelLine
	ableSince      time.Duration // the latest sample at which the replica could not have started a command
	rejectingSince time.Duration // the latest sample at which the replica had no rejection to report, or could not report it
}

// dueTime is a due time of one of the ledger's lines.
type dueTime struct {
	at        time.Duration
	line      modelLine
	announcer *modelReplica // a replica that had the line at the due time, or nil
	isSole    bool          // the ledger had no other schedule
	isPaused  bool
	// isUnknown says that the cluster may never have learned of the due time, because it was monitoring another schedule.
	isUnknown          bool
	minGrace, maxGrace time.Duration // of the ledger's lines since the due time
}

func (l *ledger) logf(format string, args ...any) {
	l.events = append(l.events, fmt.Sprintf("%v: ", l.now)+fmt.Sprintf(format, args...))
}

func (l *ledger) failf(format string, args ...any) {
	l.cluster.t.Fatalf("at %v, %s\n%s", l.now, fmt.Sprintf(format, args...), strings.Join(l.events, "\n"))
}

func (l *ledger) noteLoad(r *modelReplica, line modelLine) {
	l.logf("%s loads %v", r.name, line)
	if l.lines == nil {
		l.lines, l.lineOf = map[modelLine]bool{}, map[*Job]modelLine{}
	}
	jobs, _ := r.load()
	l.lines[line], l.lineOf[&jobs[0]], l.calmSince = true, line, l.now
	r.line, r.ableSince, r.rejectingSince = line, l.now, l.now
}

func (l *ledger) noteStop(r *modelReplica, isKill bool) {
	l.logf("%s stops (killed: %t)", r.name, isKill)
	l.live = slices.DeleteFunc(l.live, func(other *modelReplica) bool { return other == r })
	hasOwnGrace := slices.ContainsFunc(l.live, func(other *modelReplica) bool { return other.line.grace != r.line.grace })
	l.mayHaveStaleLine = l.mayHaveStaleLine || isKill || hasOwnGrace || l.now-l.calmSince <= 2*time.Minute
	l.calmSince = l.now
}

// check takes a sample, and applies all rules.
func (l *ledger) check() {
	known := len(l.runs)
	var isDown bool
	var failedStart time.Duration
	l.cluster.set(func() {
		l.runs, isDown, failedStart = slices.Clone(l.cluster.runs), l.cluster.readErr != nil, l.cluster.failedStart
	})
	problem := l.cluster.problem("job")
	l.observeReplicas(isDown)
	l.addDueTimes()
	for i := known; i < len(l.runs); i++ {
		l.logf("%v for %v", l.runs[i], l.runs[i].due)
		l.checkStart(l.runs[i], l.runs[:i])
	}
	l.forgetOldLines()
	l.checkFailure(problem, failedStart)
	l.checkAlert(problem, failedStart)
	l.checkRejection(problem)
	l.checkDueTimes(problem, isDown, failedStart)
}

// lastRun returns the latest run, or a successful run at midnight.
func (l *ledger) lastRun() fakeRun {
	if len(l.runs) == 0 {
		return fakeRun{ended: 1}
	}
	return l.runs[len(l.runs)-1]
}

func (l *ledger) observeReplicas(isDown bool) {
	last := l.lastRun()
	for _, r := range l.live {
		isCutOff := isDown || r.has(allRejected)
		if isCutOff || last.ended == 0 || r.has(callRejected) || r.has(startFails) {
			r.ableSince, l.calmSince = l.now, l.now
		}
		_, isRejected := r.load()
		if isRejected {
			l.rejectedAt = l.now
		}
		if isCutOff || !isRejected {
			r.rejectingSince = l.now
		}
	}
}

// forgetOldLines requires the cluster to know the only installed line, once the replicas have had 90 s without any disturbance.
func (l *ledger) forgetOldLines() {
	if len(l.live) == 0 || slices.ContainsFunc(l.live, func(r *modelReplica) bool { return r.line != l.live[0].line }) {
		return
	}
	if l.lastRun().due > l.calmSince {
		l.mayHaveStaleLine = false
	}
	if !l.mayHaveStaleLine && l.now-l.calmSince >= 90*time.Second {
		l.lines = map[modelLine]bool{l.live[0].line: true}
	}
}

func (l *ledger) hasOnlySchedule(s modelSchedule) bool {
	for line := range l.lines {
		if line.modelSchedule != s {
			return false
		}
	}
	return true
}

// addDueTimes adds the due times since the previous sample.
func (l *ledger) addDueTimes() {
	minute := l.now.Truncate(time.Minute)
	for line := range l.lines {
		if l.now-minute >= sampleInterval || !line.isDue(minute) {
			continue
		}
		d := &dueTime{at: minute, line: line, isSole: l.hasOnlySchedule(line.modelSchedule), minGrace: line.grace}
		if i := slices.IndexFunc(l.live, func(r *modelReplica) bool { return r.line == line }); i >= 0 {
			d.announcer = l.live[i]
		}
		l.dues = append(l.dues, d)
	}
}

// checkStart applies rule 1.
func (l *ledger) checkStart(run fakeRun, earlier []fakeRun) {
	line, previous, attempt := l.lineOf[run.line], fakeRun{ended: 1}, 1
	for _, previous = range earlier {
		if previous.due == run.due {
			attempt++
		}
	}
	isAnnounced := slices.ContainsFunc(l.dues, func(d *dueTime) bool { return d.at == run.due })
	if previous.line != nil && l.lineOf[previous.line].isDue(run.due) { // The rollback of a schedule that never ran catches up.
		isAnnounced = isAnnounced || line.isDue(run.due)
	}
	switch {
	case run.at > l.pausedFrom && run.at < l.pausedUntil:
		l.failf("%v started during a pause", run)
	case previous.ended == 0 || previous.ended > run.at:
		l.failf("%v overlaps %v", run, previous)
	case !isAnnounced || run.at < run.due-2*time.Second:
		l.failf("%v is for %v, want a due time that was announced and has come", run, run.due)
	case attempt == 1 && !run.line.Retry && run.at > max(run.due, previous.ended)+l.longestGrace(run.due)+time.Minute:
		l.failf("%v started after the grace time of %v", run, run.due)
	case attempt == 1:
	case !previous.hasFailed || !run.line.Retry || (run.line.Attempts > 0 && attempt > run.line.Attempts):
		l.failf("%v is attempt %d for %v, which %v does not allow after %v", run, attempt, run.due, line, previous)
	case run.at < previous.at+line.retryDelay:
		l.failf("%v follows %v within its --retry-delay", run, previous)
	}
}

// longestGrace returns the longest grace time that any line has had since a due time.
func (l *ledger) longestGrace(due time.Duration) (longest time.Duration) {
	for line := range l.lines {
		longest = max(longest, line.grace)
	}
	for _, d := range l.dues {
		if d.at == due {
			longest = max(longest, d.maxGrace)
		}
	}
	return longest
}

// checkFailure applies rules 4 and 5 to failures.
func (l *ledger) checkFailure(problem string, failedStart time.Duration) {
	var finished fakeRun
	for _, run := range l.runs {
		if run.ended != 0 {
			finished = run
		}
	}
	if want := finished.hasFailed || failedStart > finished.at; isFailure(problem) != want {
		l.failf("the problem is %q, but the last finished run has failed: %t", problem, want)
	}
}

// isFailure reports whether a problem begins with the failure of a run.
func isFailure(problem string) bool {
	return strings.HasPrefix(problem, "failed") || strings.HasPrefix(problem, "lost") || strings.HasPrefix(problem, "was stopped")
}

// checkAlert applies rule 6.
func (l *ledger) checkAlert(problem string, failedStart time.Duration) {
	state := l.cluster.state("job")
	isOnlyFailure := isFailure(problem) && !strings.Contains(problem, ", and ")
	switch {
	case state.Alerts() == (problem != ""):
	case state.Alerts():
		l.failf("the state %v alerts, but the job has no problem", state)
	case !isOnlyFailure:
		l.failf("the state %v does not alert, but the problem is %q", state, problem)
	case l.now > l.pausedUntil && !l.isRetryPromised(failedStart):
		l.failf("the state is %v, but the problem is %q, and no pause or retry excuses that", state, problem)
	}
}

// isRetryPromised reports whether a retry is running, or is at most a minute overdue.
func (l *ledger) isRetryPromised(failedStart time.Duration) bool {
	const maxBackoff, maxLateness = 4 * time.Second, time.Minute // The model's lines have at most three attempts.
	last := l.lastRun()
	if failedStart > last.at { // The ledger does not know the line of a command that could not start.
		return l.now <= failedStart+90*time.Second+maxLateness
	}
	attempts := 0
	for _, run := range l.runs {
		if run.due == last.due {
			attempts++
		}
	}
	if last.ended == 0 {
		return attempts <= last.line.Attempts
	}
	return attempts < last.line.Attempts && l.now <= last.ended+max(last.line.RetryDelay, maxBackoff)+maxLateness
}

// checkRejection applies rules 4 and 5 to rejected files.
func (l *ledger) checkRejection(problem string) {
	isReported := strings.Contains(problem, "cannot reload")
	if isReported && (l.rejectedAt == 0 || l.now-l.rejectedAt > 5*time.Minute) {
		l.failf("the problem is %q, but no replica rejects its file", problem)
	}
	for _, r := range l.live {
		if !isReported && l.now-r.rejectingSince > 90*time.Second {
			l.failf("the problem is %q, want the rejected file of %s reported", problem, r.name)
		}
	}
}

// checkDueTimes applies rules 2, 3 and 5 to the due times.
func (l *ledger) checkDueTimes(problem string, isDown bool, failedStart time.Duration) {
	isLate, isSkipped := strings.Contains(problem, "late") || strings.Contains(problem, "missed"), strings.Contains(problem, "skipped")
	mayBeLate, mayBeSkipped, isPaused := false, false, l.now <= l.pausedUntil
	for _, d := range l.dues {
		age, isOpen := l.now-d.at, l.lastRun().at < d.at
		if l.lastRun().at > d.at+d.line.period()+d.maxGrace {
			continue
		}
		mayBeSkipped = mayBeSkipped || l.followsOtherSchedule(d)
		if !isOpen {
			continue
		}
		l.updateDueTime(d, isDown)
		mayBeLate = mayBeLate || age > d.minGrace
		switch {
		case d.isPaused || d.isUnknown || isPaused:
		case age > d.maxGrace && !isLate && !isSkipped && failedStart < d.at:
			l.failf("the problem is %q, want a report of the due time %v, which had no run", problem, d.at)
		case age < d.minGrace && l.hasOnlySchedule(d.line.modelSchedule) && !l.followsOtherSchedule(d):
			l.checkNobodyCouldRun(d)
		}
	}
	if (isLate && (!mayBeLate || l.now < l.pausedUntil)) || (isSkipped && !mayBeSkipped) {
		l.failf("the problem is %q, but no due time lacks its run", problem)
	}
}

// updateDueTime applies a sample to a due time that no run has followed.
func (l *ledger) updateDueTime(d *dueTime, isDown bool) {
	for line := range l.lines {
		d.minGrace, d.maxGrace = min(d.minGrace, line.grace), max(d.maxGrace, line.grace)
	}
	d.isPaused = d.isPaused || (l.pausedUntil > d.at && l.pausedFrom <= d.at+d.maxGrace)
	if l.now-d.at < sampleInterval && !d.isSole {
		last := l.lastRun()
		d.isUnknown = d.announcer == nil || isDown || d.announcer.has(allRejected) || last.ended == 0
	}
}

// followsOtherSchedule reports whether the rule against double runs may apply to a due time. That rule also counts a retry that could not
// start, because an earlier attempt may have run.
func (l *ledger) followsOtherSchedule(d *dueTime) bool {
	var counted []fakeRun
	l.cluster.set(func() { counted = slices.Concat(l.runs, l.cluster.unstartedRetries) })
	for _, run := range counted {
		if run.at < d.at && d.at-run.due <= 30*time.Minute && l.lineOf[run.line].modelSchedule != d.line.modelSchedule {
			return !slices.ContainsFunc(l.runs, func(run fakeRun) bool { return run.due == d.at })
		}
	}
	return false
}

// checkNobodyCouldRun applies rule 2 to a due time within its grace time.
func (l *ledger) checkNobodyCouldRun(d *dueTime) {
	for _, r := range l.live {
		if able := l.now - max(r.ableSince, d.at); able > d.maxGrace/10+2*sampleInterval {
			l.failf("the due time %v has no run, although %s has been able to run it for %v", d.at, r.name, able)
		}
	}
}
