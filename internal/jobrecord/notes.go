package jobrecord

import "time"

// notes holds the optional fields of a record that describe no single run. Versions up to 1.3 may drop a note when they rewrite the
// record, and the Python and Node clients preserve a note without knowing it. So no note may prevent a double run, and a reader
// decides from the runs and the time whether a note still applies. Copies of a Record share the notes, so a note is replaced instead
// of changed.
type notes struct {
	// Overdue is the due time for which the job was reported when a pause began, or zero.
	Overdue time.Time `json:"overdue,omitzero"`
}

// currentNotes returns the notes that the runs have not made obsolete.
func (r *Record) currentNotes() notes {
	n := r.notes
	if r.hasRunSince(n.Overdue) {
		n.Overdue = time.Time{}
	}
	return n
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
