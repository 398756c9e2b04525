package jobrecord

import (
	"slices"
	"strings"
	"time"
)

// This file has the notes with which the holder of a named crontab follows a line through an edit that changes its name.

// MaxAwaitedJobs limits the jobs of a Succession, and so keeps a record within its limits.
const MaxAwaitedJobs = 50

// Line identifies a line of a named crontab by salted hashes of 16 bits, which are too short to confirm a guess of a secret in the line.
type Line struct {
	Command string `json:"command"` // of the user and the command
	// Program is the hash of the user, the schedule and the command's program. It is empty if the line was removed without a successor.
	Program string `json:"program,omitempty"`
	Flock   string `json:"flock,omitempty"` // of each file that the command passes to flock, separated by spaces
	Zone    string `json:"tz"`              // no hash, but the name of the schedule's time zone
}

// LineOf returns the hashes of the job's line, which are zero if the record has none.
func LineOf(r *Record) Line { return r.notes.Line }

// SetLine marks the record as that of a line in a named crontab, or with a zero Line as that of any other job. It reports whether the
// record has changed.
func SetLine(r *Record, line Line) bool {
	isChanged := SetInCrontab(r, line != Line{})
	if IsJob(r) && r.notes.Line != line {
		r.notes.Line, r.notes.IsUndeclared, isChanged = line, false, true
	}
	return isChanged
}

// MarkUndeclared marks a record that conch cron --run has created before the holder of the named crontab knew the line. It reports whether
// the record has changed.
func MarkUndeclared(r *Record) bool {
	isChanged := SetInCrontab(r, true)
	r.notes.IsUndeclared = r.notes.IsUndeclared || isChanged
	return isChanged
}

// IsUndeclared reports whether the job's name counts as new although it has a record; see MarkUndeclared.
func IsUndeclared(r *Record) bool { return r.notes.IsUndeclared }

// SetPosition records the file and the number of the job's line, and reports whether the record has changed.
func SetPosition(r *Record, position string) bool {
	old := r.notes.Position
	r.notes.Position = ShortenPosition(position)
	return r.notes.Position != old
}

// Succession names the vanished jobs of which a new job may be an edit. The new job waits until their records are gone.
type Succession struct {
	WaitsFor []string `json:"waits_for"`
	// TakesOver is the one of them whose history passes to the new job when its run has ended, or is empty.
	TakesOver string `json:"takes_over,omitempty"`
}

// SuccessionOf returns what a new job waits for. The result is zero for any other job.
func SuccessionOf(r *Record) Succession { return r.notes.Succession }

// SetSuccession changes the result of SuccessionOf, and reports whether the record has changed.
func SetSuccession(r *Record, s Succession) bool {
	old := r.notes.Succession
	r.notes.Succession = s
	return old.TakesOver != s.TakesOver || !slices.Equal(old.WaitsFor, s.WaitsFor)
}

// TakeOver returns the record of a new job that continues the history of a vanished job. The new job must not have run. It has started
// with a copy of the vanished job's pause, and an operator may have paused or resumed either name since.
func TakeOver(fresh, vanished Record, now time.Time) Record {
	switch own, wasPaused := fresh.Pause, vanished.Paused(now); {
	case fresh.Paused(now) && (!wasPaused || !own.Until.Equal(vanished.Pause.Until)):
		CopyPause(&vanished, own, now)
	case !fresh.Paused(now) && wasPaused && fresh.declared != nil && vanished.Pause.From.Before(fresh.declared.Since):
		EndPause(&vanished, now, false)
	}
	vanished.notes.Line, vanished.notes.Succession = fresh.notes.Line, Succession{WaitsFor: fresh.notes.Succession.WaitsFor}
	return vanished
}

// CopyPause pauses a job until the end of another job's pause.
func CopyPause(r *Record, p *Pause, now time.Time) {
	StartPause(r, now, 0, p.User, p.Reason)
	r.Pause.Until = p.Until
}

// describeWait returns the part of [Summary.Problem] that names the run for which a new job waits, or "".
func (s *Summary) describeWait() string {
	if jobs := s.notes.Succession.WaitsFor; len(jobs) > 0 {
		return "waits for the run of " + ShortenPosition(strings.Join(jobs, ", ")) + ", whose line was edited"
	}
	return ""
}
