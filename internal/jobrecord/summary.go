package jobrecord

import (
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/cron"
)

// maxLockNameBytes is the length of the longest lock or election name.
const maxLockNameBytes = 512

// A job without a recorded grace time gets impliedGrace if its period is longer than that and at most maxImpliedGracePeriod, and its
// last run started within maxPunctualDelay of its period. Other such jobs are called at an unknown time within their periods.
const (
	impliedGrace          = time.Hour
	maxImpliedGracePeriod = 7 * 24 * time.Hour
	maxPunctualDelay      = 5 * time.Minute
)

// Summary is what monitoring needs to know about a job. It is much smaller than the job's record.
type Summary struct {
	// Record contains only the pause and the last run, without its standard error. A declared job may have no run. Each text has a
	// limited length.
	Record
	// Cron and Zone are the cron expression and time zone of the declared schedule, or else of the last run. They may be empty.
	Cron, Zone string
	// Every is the length of that schedule's shortest period, and Grace is its recorded grace time, or 0.
	Every, Grace time.Duration
	// DeclaredSince is when the schedule was declared, or zero if a run has used the schedule.
	DeclaredSince time.Time
	// NextPeriod is the start of the first period that has no run and does not overlap a pause.
	NextPeriod time.Time
	// MissedPeriods counts the missed periods up to the last run or the pause.
	MissedPeriods int
	// AwaitedDue is NextPeriod, or an earlier due time for which the job was already late when it was paused.
	AwaitedDue time.Time
	// LateAfter is when the job becomes late for AwaitedDue, or zero if the job has no grace time.
	LateAfter time.Time
	// LastSuccess is when the latest successful run ended, or zero.
	LastSuccess time.Time
	// LastDuration is how long the latest run with a known end took, or nil.
	LastDuration *time.Duration

	declaredSkip    *skip     // the first due time of the declared schedule, if that due time can get no run
	priorFailure    *Failure  // the failure directly before the last run, or nil
	priorPeriod     time.Time // the start of the period of priorFailure
	earlierFailures int       // failed or lost runs before the last run
	toleratedGap    int       // periods without a run that are normal for this job

	hasPreviousPeriodFailed bool // the period before the last run's period ended with a failure

	declaration *declaration // the active declaration, which Record omits so that its methods evaluate no declared schedule
	outcomes    string       // see recordedOutcomes

	// Coverage is what the job's live replicas mean for its state. Summarize leaves it zero, because the record lists no replicas.
	Coverage Coverage
}

// Summarize returns the summary of a record. ok is false if the job has never run and is not declared.
func Summarize(r Record) (s Summary, ok bool) {
	s.Record, s.declared, s.Runs, s.unknown = r, nil, nil, nil
	if last := r.Last(); last != nil {
		s.Runs = []Run{shortenRun(*last)}
	}
	s.declaration, s.outcomes = changedCopy(r.activeDeclaration(), func(d *declaration) { d.Unknown = nil }), r.recordedOutcomes()
	var grace time.Duration
	switch declared, since, isDeclared := DeclaredSchedule(&r); {
	case isDeclared:
		s.Cron, s.Zone, s.Every, s.DeclaredSince = declared.Cron(), declared.Zone.String(), declared.Every, since
		s.NextPeriod, s.Grace, grace = r.nextDeclaredDue(declared), declared.Grace, declared.Grace
		s.declaredSkip = r.findDeclaredSkip(declared)
		if r.isStillOverdue() {
			s.NextPeriod = r.declared.Overdue
		}
	case r.Last() != nil:
		s.Cron, s.Zone, s.Every, s.Grace = s.Last().Cron, s.Last().Zone, r.every(), s.Last().grace()
		s.NextPeriod, grace = r.nextPeriodBegin(), r.effectiveGrace()
	default:
		return Summary{}, false
	}
	s.notes, s.priorFailure, s.LastSuccess = shortenNotes(r.currentNotes()), shortenFailure(r.failureBeforeLast()), r.lastSuccess()
	if s.priorFailure != nil {
		s.priorPeriod = r.periodOfFailureBeforeLast()
	}
	s.setLateAfter(grace)
	if r.Pause != nil {
		pause := *r.Pause
		pause.User, pause.Reason = clonePrefix(pause.User, maxTextBytes), clonePrefix(pause.Reason, maxTextBytes)
		pause.unknown = nil
		s.Pause, s.MissedPeriods = &pause, pause.Missed
	}
	for i, run := range r.Runs {
		s.MissedPeriods += run.Missed
		if end, ok := EndOf(&run); ok {
			s.LastDuration = new(max(0, end.Sub(run.Started)))
		}
		if i < len(r.Runs)-1 && run.failed(false) {
			s.earlierFailures++
			s.hasPreviousPeriodFailed = i == len(r.Runs)-2
		}
		if IsFloating(&r) { // A floating schedule states only the shortest interval between runs, so longer gaps may be regular.
			s.toleratedGap = max(s.toleratedGap, run.Missed)
		}
	}
	return s, true
}

// setLateAfter sets AwaitedDue and LateAfter. A pause only suspends the report of a job that was late before the pause.
func (s *Summary) setLateAfter(grace time.Duration) {
	s.AwaitedDue = s.NextPeriod
	switch overdue := s.notes.Overdue; {
	case !overdue.IsZero() && s.Pause != nil:
		s.AwaitedDue, s.LateAfter = overdue, s.Pause.Until
	case !overdue.IsZero():
		s.AwaitedDue, s.LateAfter = overdue, overdue
	case grace > 0:
		s.LateAfter = s.NextPeriod.Add(grace)
	}
}

// shortenFailure returns the parts of a failure that monitoring reads. f may be nil.
func shortenFailure(f *Failure) *Failure {
	if f == nil {
		return nil
	}
	host, cause := clonePrefix(f.Host, maxTextBytes), clonePrefix(f.Cause, maxCauseBytes)
	return &Failure{Host: host, Exit: f.Exit, Cause: cause, isImplied: f.isImplied}
}

// shortenNotes returns the parts of the notes that monitoring reads.
func shortenNotes(n notes) notes {
	short := notes{Overdue: n.Overdue, Listed: n.Listed, NeedsStandby: n.NeedsStandby, IsInCrontab: n.IsInCrontab}
	short.Position = strings.Clone(ShortenPosition(n.Position))
	if jobs := n.Succession.WaitsFor; len(jobs) > 0 {
		short.Succession.WaitsFor = []string{clonePrefix(strings.Join(jobs, ", "), maxPositionBytes)}
	}
	if n.Skipped != nil {
		short.Skipped = &skip{Due: n.Skipped.Due}
	}
	if n.Rejected != nil {
		short.Rejected = &rejection{
			Cause: clonePrefix(n.Rejected.Cause, maxUnsupportedBytes),
			Host:  clonePrefix(n.Rejected.Host, maxTextBytes), Until: n.Rejected.Until,
		}
	}
	return short
}

// shortenRun drops the details of a run that monitoring does not read, and cuts its other texts to the lengths that clients write.
func shortenRun(run Run) Run {
	run.Host, run.User = clonePrefix(run.Host, maxTextBytes), clonePrefix(run.User, maxTextBytes)
	run.Under, run.Cron = clonePrefix(run.Under, maxLockNameBytes), clonePrefix(run.Cron, cron.MaxExpressionBytes)
	run.Zone, run.Stderr, run.Keeps = clonePrefix(run.Zone, maxZoneBytes), "", ""
	run.Cause, run.Trigger = clonePrefix(run.Cause, maxCauseBytes), clonePrefix(run.Trigger, maxCauseBytes)
	run.replaced, run.first, run.earlier, run.unknown = nil, nil, nil, nil
	run.StoppedBy, run.StopReason = "", ""
	return run
}

// clonePrefix returns at most n bytes of s, and does not keep the rest of s in memory.
func clonePrefix(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.Clone(s[:n])
}

// effectiveGrace returns how long after nextPeriodBegin the next run may start, or 0 if the time of the job's calls is unknown.
func (r *Record) effectiveGrace() time.Duration {
	last := r.Last()
	grace := last.grace()
	isPunctual := last.Started.Sub(last.Begin).Abs() <= maxPunctualDelay
	if grace == 0 && !IsFloating(r) && isPunctual && r.every() > impliedGrace && r.every() <= maxImpliedGracePeriod {
		grace = impliedGrace
	}
	if grace > 0 && last.Cron == "" && r.every() > maxFixedLengthPeriod && r.Pause != nil && r.Pause.Until.After(last.End) {
		grace += time.Hour // The time zone is unknown, and daylight saving time may have ended during the pause.
	}
	return grace
}

// IsLate reports whether the job's next run has not started within the grace time.
func (s *Summary) IsLate(now time.Time) bool { return !s.LateAfter.IsZero() && now.After(s.LateAfter) }

// IsFailing reports whether the last finished run ended with a non-zero exit code, or was lost. A run in progress changes nothing.
// running says that the last run still holds its lock.
func (s *Summary) IsFailing(running bool) bool { return s.currentFailure(running) != nil }

// currentFailure returns the failure of the last finished run, or nil.
func (s *Summary) currentFailure(running bool) *Failure {
	switch last := s.Last(); {
	case last == nil:
	case last.failed(running):
		return last.asFailure()
	case last.Ended == nil && last.Exit == nil:
		return s.priorFailure
	}
	return nil
}

// IgnorePriorFailure is for a check that is part of the job's run in progress. Such a job could otherwise never succeed again.
func (s *Summary) IgnorePriorFailure() { s.priorFailure = nil }

// FailureIdentity returns the start of the period in which the last finished run has failed, and a text that is equal for failures with
// the same cause. The text is empty if the job is not failing.
func (s *Summary) FailureIdentity(running bool) (period time.Time, cause string) {
	f := s.currentFailure(running)
	if f == nil {
		return time.Time{}, ""
	}
	period = s.Last().Begin
	if f == s.priorFailure {
		period = s.priorPeriod
	}
	if f.Cause == CauseSignal || f.Cause == CauseExpired { // Not every writer records these causes, or not at once.
		return period, FailureLabel(f.Exit, "")
	}
	return period, FailureLabel(f.Exit, f.Cause)
}

// FailedRuns counts the recorded runs that failed or were lost.
func (s *Summary) FailedRuns(running bool) int {
	if last := s.Last(); last != nil && last.failed(running) {
		return s.earlierFailures + 1
	}
	return s.earlierFailures
}

// SkippedDue returns the due time that is reported because it has lost its run to another schedule, or zero.
func (s *Summary) SkippedDue(now time.Time) time.Time {
	switch noted, declared := s.notes.Skipped, s.declaredSkip; {
	case s.Paused(now):
	case noted != nil:
		return noted.Due
	case declared != nil && now.Sub(declared.Due) > s.Grace: // No replica was there to note the skip.
		return declared.Due
	}
	return time.Time{}
}

// HasRejectedCrontab reports whether a replica schedules the job from an earlier version of its crontab, or cannot follow its line.
func (s *Summary) HasRejectedCrontab(now time.Time) bool {
	return s.notes.Rejected != nil && now.Before(s.notes.Rejected.Until)
}

// DescribeRejectedCrontab returns the part of [Summary.Problem] that tells of a rejected crontab, or "".
func (s *Summary) DescribeRejectedCrontab(now time.Time) string {
	if !s.HasRejectedCrontab(now) {
		return ""
	}
	if jobs, ok := s.notes.Rejected.deniedJobs(); ok {
		return fmt.Sprintf("has a replica on %q that is denied access to %q", s.notes.Rejected.Host, jobs)
	}
	if note := s.notes.Rejected; note.Cause != "" {
		return fmt.Sprintf("has a setting that the replica on %q cannot follow: %q", note.Host, note.Cause)
	}
	return fmt.Sprintf("is in a crontab that a replica cannot reload on %q", s.notes.Rejected.Host)
}

// Problem says why the job needs attention, such as "failed with exit code 3", or returns "" for a healthy job. While a job is paused,
// its missing runs are not reported.
func (s *Summary) Problem(now time.Time, running bool) string {
	var problems []string
	if f := s.currentFailure(running); f != nil {
		problems = append(problems, f.describe())
	}
	if absence := s.describeAbsence(now); absence != "" {
		if problems != nil && strings.HasPrefix(absence, "has missed") {
			absence += " since"
		}
		problems = append(problems, absence)
		if wait := s.describeWait(); wait != "" {
			problems = append(problems, wait)
		}
	}
	if due := s.SkippedDue(now); !due.IsZero() {
		problems = append(problems, "skipped its run of "+formatDue(due)+", because it had already run under another schedule")
	}
	if rejection := s.DescribeRejectedCrontab(now); rejection != "" {
		problems = append(problems, rejection)
	}
	if coverage := s.DescribeCoverage(now); coverage != "" {
		problems = append(problems, coverage)
	}
	return strings.Join(problems, ", and ")
}

func formatDue(due time.Time) string { return due.UTC().Format("2006-01-02 15:04:05 MST") }

// describeAbsence says which runs are missing since the last run, or returns "" if none is overdue. It evaluates no cron expression,
// because a server calls it for thousands of jobs.
func (s *Summary) describeAbsence(now time.Time) string {
	isLate, missed := s.IsLate(now), 0
	if s.Cron == "" && (isLate || s.LateAfter.IsZero()) {
		_, missed = s.Missed(now)
	}
	if s.Pause != nil && !s.Paused(now) {
		missed += s.Pause.Missed
	}
	switch {
	case missed > s.toleratedGap && missed == 1:
		return "has missed 1 period"
	case missed > s.toleratedGap:
		return fmt.Sprintf("has missed %d periods", missed)
	case isLate:
		return "is late for its run of " + formatDue(s.AwaitedDue)
	}
	return ""
}
