package jobrecord

import (
	"maps"
	"slices"
	"time"
)

// notes holds the optional fields of a record that describe no single run. A writer preserves a note that it does not know, without
// updating it. So no note may prevent a double run, and a reader decides from the runs and the time whether a note still applies.
// Copies of a Record share the notes, so a note is replaced instead of changed.
type notes struct {
	// Overdue is the due time for which the job was reported when a pause began, or zero.
	Overdue time.Time `json:"overdue,omitzero"`
	// LastSuccess is the end of the latest successful run, once the record no longer has that run.
	LastSuccess time.Time   `json:"last_success,omitzero"`
	Skipped     *skip       `json:"skipped,omitempty"`
	Rejected    *rejection  `json:"rejected,omitempty"`
	Withdrawn   *withdrawal `json:"withdrawn,omitempty"`
	// Listed is when a replica of conch cron first noted that it is listed for the job, or zero; see listing.go.
	Listed time.Time `json:"listed,omitzero"`
	// NeedsStandby says that the job needs two live replicas. It applies only together with Listed; see need.go.
	NeedsStandby bool `json:"needs_standby,omitempty"`
	// IsInCrontab says that the job belongs to the named crontab directly above its name; see crontab.go.
	IsInCrontab bool `json:"in_crontab,omitempty"`
	// The next four notes apply only to such a job; see line.go. Position stands in for the listings if no replica is live.
	Position     string     `json:"position,omitempty"`
	Line         Line       `json:"line,omitzero"`
	Succession   Succession `json:"succession,omitzero"`
	IsUndeclared bool       `json:"undeclared,omitempty"`
	// Standbys says, by a random ID of each replica, until when the replica waits for a free slot.
	Standbys map[string]time.Time `json:"standbys,omitempty"`
}

// currentNotes returns the notes that the runs have not made obsolete.
func (r *Record) currentNotes() notes {
	n := r.notes
	if r.hasRunSince(n.Overdue) {
		n.Overdue = time.Time{}
	}
	if !n.LastSuccess.After(r.lastRetainedSuccess()) {
		n.LastSuccess = time.Time{}
	}
	if n.Skipped != nil && n.Skipped.isObsolete(r) {
		n.Skipped = nil
	}
	if n.Rejected != nil && r.hasRunSince(n.Rejected.Until) {
		n.Rejected = nil
	}
	if w := n.Withdrawn; w != nil && w.cronID != r.monitoredCron() {
		n.Withdrawn = nil
	}
	n.Standbys = maps.Clone(n.Standbys)
	maps.DeleteFunc(n.Standbys, func(_ string, until time.Time) bool { return r.hasRunSince(until) })
	return n
}

// lastSuccess returns the end of the job's latest successful run, or zero.
func (r *Record) lastSuccess() time.Time { return later(r.notes.LastSuccess, r.lastRetainedSuccess()) }

// lastRetainedSuccess is like lastSuccess, but covers only the record's runs.
func (r *Record) lastRetainedSuccess() time.Time {
	for _, run := range slices.Backward(r.Runs) {
		if run.Succeeded() && run.Ended != nil {
			return *run.Ended
		}
	}
	return time.Time{}
}

// hasRunSince reports whether a run has started at or after t. A run that an early clock has started counts from its due time.
func (r *Record) hasRunSince(t time.Time) bool {
	last := r.Last()
	return last != nil && !later(last.Started, last.Begin).Before(t)
}

// keepOverdue makes a job that is late or has missed a period stay late until its next run.
func (r *Record) keepOverdue(now time.Time) {
	if s, ok := Summarize(*r); ok && s.describeAbsence(now) != "" {
		r.notes.Overdue = s.AwaitedDue.UTC()
	}
}
