package jobrecord

import (
	"strings"
	"time"
)

// This file decides how many live replicas a job needs, so that a crash of its standby warns and a scale-down does not. The live
// replicas keep the result in the job's record, because the listing of a crashed replica vanishes without a trace.

// Need is what a live replica has concluded from the listings about one of its jobs.
type Need uint8

// The conclusions. Only NeedsOne and NeedsTwo change the record.
const (
	NeedUnknown      Need = iota // the replica has seen no other replica
	NeedLeftToOthers             // the replica has seen older replicas, which see this replica in turn
	NeedsOne
	NeedsTwo
)

// UpdateNeed returns a replica's conclusion about a job, given its previous conclusion, its own listing, and the other listings under
// the job's ListingPrefix. An older replica proves no need, because a replica that has crashed and restarted is listed twice for a while.
func UpdateNeed(previous Need, own *Listing, others []*Listing, job string, now time.Time) Need {
	_, base := SplitName(job)
	var hasOlder, hasDeparture bool
	for _, other := range others {
		if own.Crontab != nil {
			other = other.coveringCrontabJob(base)
		}
		switch left := other.leftAt(base); {
		case !left.IsZero():
			// A stopped replica stays listed while its runs finish, and must not excuse the crash of a successor in that time.
			hasDeparture = hasDeparture || previous == NeedUnknown || isRecent(left, now)
		case !other.covers(base):
		case !other.Started.Before(own.Started):
			return NeedsTwo
		default:
			hasOlder = true
		}
	}
	switch {
	case hasOlder:
		return NeedLeftToOthers
	case hasDeparture:
		return NeedsOne
	}
	return previous
}

// covers reports whether the replica runs a job, or did so until it was stopped. base is the base of the job's name.
func (l *Listing) covers(base string) bool {
	_, hasJob := l.Jobs[base]
	return hasJob
}

// leftAt returns when the replica gave up a job on purpose, by a stop or by an edit of its crontab, or else zero.
func (l *Listing) leftAt(base string) time.Time {
	if l.covers(base) {
		return l.Stopped
	}
	return l.Removed[base]
}

// isRecent reports whether a replica that has left at the given time may still be restarting.
func isRecent(left, now time.Time) bool { return now.Sub(left).Abs() < MaxRestartTime }

// NoteNeed records a replica's conclusion, and reports whether the record has changed.
func NoteNeed(r *Record, need Need) bool {
	if need != NeedsOne && need != NeedsTwo {
		return false
	}
	old := r.notes.NeedsStandby
	r.notes.NeedsStandby = need == NeedsTwo
	return r.notes.NeedsStandby != old
}

// LacksStandby reports whether the job has one live replica, and needs two. A paused job needs no replica.
func (s *Summary) LacksStandby(now time.Time) bool {
	return s.Coverage.IsAlone && s.notes.NeedsStandby && WasListed(&s.Record) && !s.Paused(now)
}

// denialPrefix starts the cause of a rejection that names a denied job.
const denialPrefix = "access is denied for "

// DenialCause returns the cause for [SetUnsupported] that tells of other jobs, which the replica may not run. jobs names them.
func DenialCause(jobs string) string { return denialPrefix + jobs }

// deniedJobs returns the argument of DenialCause. ok is false for any other rejection.
func (r *rejection) deniedJobs() (jobs string, ok bool) {
	return strings.CutPrefix(r.Cause, denialPrefix)
}
