// Package failedterms finds the elections whose leaders keep failing, and those that were just removed.
//
// The counts are not part of the replicated state. Each node derives them from the changes that it applies, so a node that starts from a
// snapshot knows only the failures after that snapshot. Reading the history instead would miss failures in a busy cell, which compacts
// its history within seconds.
//
// A term that expires soon after its start is a failure, because its leader has probably crashed. A deploy that kills its replicas one
// after the other causes such terms too. But a deploy kills only processes that already ran when it began, whereas a crash loop also
// kills their replacements. So crashes alone make an election failing only after a session has crashed that is newer than the first crash.
package failedterms

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/internal/termreason"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

const (
	// MaxElections limits the elections with a recent failure that are tracked at once.
	MaxElections = 20_000
	// minFailures is the number of consecutive failed terms from which an election is failing.
	minFailures = 4
	// healthyTerm is how long a term must last to clear the failures before it.
	healthyTerm = time.Minute
	// maxHealthyTerm limits that time after a leader whose health check took long to fail.
	maxHealthyTerm = 10 * time.Minute
	// minOutage is how long the cluster time must have stood still during a term for the outage to explain the term's expiry.
	minOutage = time.Second
	// maxAge ends the failures of an election that has been abandoned.
	maxAge = 24 * time.Hour
	// removalAge is how long a removal is reported. An alert on a missing election must learn of it, although compaction may drop the
	// election's record before the next scrape.
	removalAge = time.Hour
	// sweepInterval is the shortest time between two removals of cleared failures while changes are applied.
	sweepInterval = time.Minute
)

// Election describes the consecutive failed terms of one election. Times are Unix milliseconds.
type Election struct {
	Name        string
	Failures    int
	Since       int64  // when the first of these terms ended
	Cause, Host string // of the latest failure; Host may be empty

	failedAt    int64 // when the latest failed term ended
	leaderSince int64 // when the current term began; 0 without a leader
	// clearingTerm is how long the next term must last to clear the failures.
	clearingTerm time.Duration

	crashes       int         // the failures that were crashes
	newestAtCrash sessions.ID // the newest session of the cell at the first crash
	isCrashLoop   bool        // a leader with a newer session has crashed too
}

func (e *Election) isFailing() bool {
	return e.Failures-e.crashes >= minFailures || (e.isCrashLoop && e.Failures >= minFailures)
}

// Cell is the state of the cell after a log entry.
type Cell struct {
	Now           sessions.Time // the cluster time
	NewestSession sessions.ID
}

func (e *Election) isCleared(now int64) bool {
	return (e.leaderSince != 0 && now-e.leaderSince >= e.clearingTerm.Milliseconds()) || now-e.failedAt >= maxAge.Milliseconds()
}

// Tracker counts the failed terms of a cell's elections. The zero value is ready for use. The cell's event loop owns it.
type Tracker struct {
	byName    map[string]*Election
	removedAt map[string]int64 // in Unix milliseconds, for at most MaxElections
	sweptAt   int64            // in Unix milliseconds
}

// Apply follows the changes of a log entry.
func (t *Tracker) Apply(changes []store.Event, cell Cell) {
	for i := range changes {
		if change := &changes[i]; change.Space == store.Elections && !change.Deleted {
			t.applyElection(change, cell)
		}
	}
}

func (t *Tracker) applyElection(change *store.Event, cell Cell) {
	record, err := elections.ReadRecord([]byte(change.Record.Value))
	if err != nil {
		return
	}
	name := change.Record.Key
	delete(t.removedAt, name)
	if record.Removed() {
		t.noteRemoval(name, change.Millis)
		return
	}
	if e := t.byName[name]; e != nil && (e.isCleared(change.Millis) || hasSucceeded(&record)) {
		delete(t.byName, name)
	}
	if record.Ended && !hasSucceeded(&record) {
		t.countIfFailed(change, record.Last, cell)
	}
	if e := t.byName[name]; e != nil {
		e.leaderSince = 0
		if record.Leader != nil {
			e.leaderSince = record.Leader.Since
		}
	}
}

// noteRemoval ends the failures of an election that has been removed.
func (t *Tracker) noteRemoval(name string, nowMillis int64) {
	delete(t.byName, name)
	t.sweepIfDue(nowMillis)
	if t.removedAt == nil {
		t.removedAt = map[string]int64{}
	}
	if len(t.removedAt) < MaxElections {
		t.removedAt[strings.Clone(name)] = nowMillis
	}
}

// hasSucceeded reports whether a leader has just resigned without a reason, after using its term. Some clients resign by closing
// their session.
func hasSucceeded(r *elections.Record) bool {
	return r.Ended && (r.Last.Ended == locks.Released || r.Last.Ended == locks.Closed) && r.Last.Note == nil && r.PassedOn == nil
}

// countIfFailed counts the term that a change has ended, if the leader's work has failed.
func (t *Tracker) countIfFailed(change *store.Event, term locks.Tenure, cell Cell) {
	before, err := elections.ReadRecord([]byte(change.Prev.Value))
	if err != nil || before.Leader == nil {
		return
	}
	cause, hasFailed := failureOf(term, before.Leader, cell.Now, change.Millis)
	if !hasFailed {
		return
	}
	t.sweepIfDue(change.Millis)
	e := t.byName[change.Record.Key]
	if e == nil {
		if len(t.byName) >= MaxElections {
			return
		}
		if t.byName == nil {
			t.byName = map[string]*Election{}
		}
		e = &Election{Name: strings.Clone(change.Record.Key), Since: change.Millis}
		t.byName[e.Name] = e
	}
	e.Failures++
	e.Cause, e.Host, e.failedAt = cause, before.Leader.Labels.Map()["host"], change.Millis
	e.clearingTerm = healthyTerm
	if lasted := time.Duration(change.Millis-before.Leader.Since) * time.Millisecond; cause == UnhealthyCause {
		e.clearingTerm = min(max(healthyTerm, 2*lasted), maxHealthyTerm) // The usual check fails only after a minute without progress.
	}
	if cause == crashCause {
		e.crashes++
		e.newestAtCrash = cmp.Or(e.newestAtCrash, cell.NewestSession)
		e.isCrashLoop = e.isCrashLoop || term.Session > e.newestAtCrash
	}
}

const crashCause = "its session expired within a minute, as after a crash"

// failureOf returns why a leader's work has failed. The term has ended at the given cluster time and wall-clock time.
func failureOf(term locks.Tenure, leader *elections.Leader, now sessions.Time, nowMillis int64) (cause string, hasFailed bool) {
	switch limit := leader.Hold.Ends(); {
	case term.Ended == locks.Expired && limit != 0 && limit <= now:
		return "the maximum time as leader expired", true
	case term.Ended == locks.Expired:
		lasted := time.Duration(nowMillis-leader.Since) * time.Millisecond
		outage := lasted - time.Duration((now-leader.ElectedAt)/sessions.Millisecond)*time.Millisecond
		return crashCause, lasted < healthyTerm && outage < minOutage
	}
	return ReportedFailure(term)
}

// UnhealthyCause is the cause of a term whose leader has resigned after failing its health check.
const UnhealthyCause = "the health check failed"

// ReportedFailure returns the cause, if the leader of a term has resigned because its work or its health check failed.
func ReportedFailure(term locks.Tenure) (cause string, hasFailed bool) {
	if term.EndedUnhealthy() {
		return UnhealthyCause, true
	}
	if term.Note != nil && (term.Ended == locks.Released || term.Ended == locks.Closed) {
		if cause, ok := termreason.Cause(term.Note.Reason); ok {
			return cause, true
		}
	}
	return "", false
}

func (t *Tracker) sweepIfDue(nowMillis int64) {
	if nowMillis-t.sweptAt >= sweepInterval.Milliseconds() {
		t.sweep(nowMillis)
	}
}

// sweep forgets the elections whose failures are cleared, and old removals.
func (t *Tracker) sweep(nowMillis int64) {
	t.sweptAt = nowMillis
	maps.DeleteFunc(t.byName, func(_ string, e *Election) bool { return e.isCleared(nowMillis) })
	maps.DeleteFunc(t.removedAt, func(_ string, at int64) bool { return nowMillis-at >= removalAge.Milliseconds() })
}

// Report is the state of a Tracker at one time.
type Report struct {
	Failing []Election // in name order
	Removed []string   // the elections that were removed within removalAge, in name order
	IsFull  bool       // failures of further elections are not counted
}

// Report returns the elections that are failing at the given time on the cluster's wall clock.
func (t *Tracker) Report(nowMillis int64) (r Report) {
	t.sweep(nowMillis)
	for _, e := range t.byName {
		if e.isFailing() {
			r.Failing = append(r.Failing, *e)
		}
	}
	slices.SortFunc(r.Failing, func(a, b Election) int { return cmp.Compare(a.Name, b.Name) })
	r.Removed = slices.Sorted(maps.Keys(t.removedAt))
	r.IsFull = len(t.byName) >= MaxElections
	return r
}
