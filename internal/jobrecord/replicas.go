package jobrecord

import (
	"maps"
	"time"
)

// This file has the notes in which the replicas of conch cron tell monitoring and each other about their own state.

const (
	// rejectionTTL is how long a rejected crontab is reported after its replica has last confirmed the rejection.
	rejectionTTL = 3 * time.Minute
	// maxUnsupportedBytes limits the text that names an unsupported setting.
	maxUnsupportedBytes = 100
	// maxStandbys limits the replicas that a record lists as waiting.
	maxStandbys = 8
)

// rejection says that a replica still schedules the job from an earlier version of its crontab, or cannot follow the job's line.
type rejection struct {
	// Cause names the setting that the replica cannot follow. It is empty if the replica rejects the whole file.
	Cause string    `json:"cause,omitempty"`
	Host  string    `json:"host"`
	Until time.Time `json:"until"`

	Unknown unknownFields `json:",embed"`
}

// NoteRejectedCrontab records or confirms that a host rejects its edited crontab. It reports whether the record has changed.
func NoteRejectedCrontab(r *Record, host string, now time.Time) bool {
	old := r.notes.Rejected
	if old != nil && old.Cause == "" && old.Until.Sub(now) > rejectionTTL*2/3 {
		return false
	}
	r.notes.Rejected = &rejection{Host: TruncateText(host), Until: now.Add(rejectionTTL).UTC()}
	if old != nil && old.Host == r.notes.Rejected.Host {
		r.notes.Rejected.Unknown = old.Unknown
	}
	return true
}

// SetUnsupported records or confirms that a host cannot follow a setting of the job, or removes the host's note if cause is empty. The host
// calls it once in each interval. It reports whether the record has changed.
func SetUnsupported(r *Record, host, cause string, now time.Time, interval time.Duration) bool {
	ttl := max(rejectionTTL, 4*interval)
	old := r.notes.Rejected
	note := rejection{Cause: clonePrefix(cause, maxUnsupportedBytes), Host: TruncateText(host), Until: now.Add(ttl).UTC()}
	isOwn := old != nil && old.Cause != "" && old.Host == note.Host
	switch {
	case cause == "":
		return isOwn && ClearRejectedCrontab(r, host)
	case isOwn && old.Cause == note.Cause && old.Until.Sub(now) > ttl*2/3:
		return false
	case isOwn:
		note.Unknown = old.Unknown
	case old != nil && old.Until.Sub(now) > ttl/3: // Whoever wrote that note still confirms it.
		return false
	}
	r.notes.Rejected = &note
	return true
}

// ClearRejectedCrontab undoes a host's NoteRejectedCrontab. It reports whether the record has changed.
func ClearRejectedCrontab(r *Record, host string) bool {
	if old := r.notes.Rejected; old == nil || old.Host != TruncateText(host) {
		return false
	}
	r.notes.Rejected = nil
	return true
}

// withdrawal says that a replica with the monitored schedule was stopped, or has lost the job's line.
type withdrawal struct {
	cronID
	At time.Time `json:"at"`

	Unknown unknownFields `json:",embed"`
}

// monitoredCron returns the schedule that decides when the job is late. It is zero unless that is a cron schedule.
func (r *Record) monitoredCron() cronID {
	if d := r.activeDeclaration(); d != nil {
		return cronID{d.Cron, d.Zone}
	}
	if last := r.Last(); last != nil {
		return last.cronID()
	}
	return cronID{}
}

// IsContested reports whether the record shows that other replicas may have another schedule than s.
func IsContested(r *Record, s Schedule) bool {
	monitored := r.monitoredCron()
	return r.notes.Withdrawn != nil || (monitored.Cron != "" && monitored != s.cronID())
}

// Withdraw lets the remaining replicas replace the schedule s, if that is the monitored schedule. Until a replica does so, s stays
// monitored. Withdraw reports whether the record has changed.
func Withdraw(r *Record, s Schedule, now time.Time) bool {
	if r.monitoredCron() != s.cronID() {
		return false
	}
	r.notes.Withdrawn = &withdrawal{cronID: s.cronID(), At: now.UTC()}
	return true
}

// ReplaceWithdrawn declares s, which a replica has had since the time loaded, if the monitored schedule was withdrawn. It reports whether
// the record has changed.
func ReplaceWithdrawn(r *Record, s Schedule, loaded time.Time) bool {
	w := r.currentNotes().Withdrawn
	if w == nil {
		return false
	}
	Declare(r, s, later(w.At, loaded))
	r.notes.Withdrawn = nil
	return true
}

// SetStandby records until when a replica waits for a free slot to run the job. A time that is not after now removes the replica.
// SetStandby reports whether the record has changed.
func SetStandby(r *Record, replica string, now, until time.Time) bool {
	_, wasListed := r.notes.Standbys[replica]
	standbys := map[string]time.Time{}
	maps.Copy(standbys, r.notes.Standbys)
	standbys[replica] = until.UTC()
	maps.DeleteFunc(standbys, func(_ string, end time.Time) bool { return !end.After(now) })
	if len(standbys) > maxStandbys || (!wasListed && !until.After(now)) {
		return false
	}
	r.notes.Standbys = standbys
	return true
}

// HasOtherStandby reports whether another replica than the given one waits for a free slot to run the job.
func HasOtherStandby(r *Record, replica string, now time.Time) bool {
	for other, until := range r.notes.Standbys {
		if other != replica && until.After(now) {
			return true
		}
	}
	return false
}
