package jobrecord

import (
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// This file has what records and listings say about a named crontab, whose jobs are directly under its name.

// IsInCrontab reports whether the job belongs to a named crontab, whose holder deletes the record when the job's line is gone.
func IsInCrontab(r *Record) bool { return r.notes.IsInCrontab }

// SetInCrontab changes the result of IsInCrontab, and reports whether the record has changed. It leaves a record without a job empty.
func SetInCrontab(r *Record, isInCrontab bool) bool {
	if r.notes.IsInCrontab == isInCrontab || !IsJob(r) {
		return false
	}
	r.notes.IsInCrontab = isInCrontab
	return true
}

// maxPositionBytes limits a ListedLine.Position.
const maxPositionBytes = 200

// ShortenPosition returns a line's file and number as a listing stores them. It drops the start of a long path, and replaces what a
// terminal would interpret, because any client can write a listing.
func ShortenPosition(position string) string {
	if len(position) > maxPositionBytes {
		position = "..." + position[len(position)-maxPositionBytes+len("..."):]
	}
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, position)
}

// FindReplicas returns the live replicas of a job with the record r, in the order of their hosts. listings are all those under the job's
// ListingPrefix. Every replica of a named crontab counts for all jobs of that crontab, whatever its version, so that a deploy causes no
// warning.
func FindReplicas(listings []*Listing, r *Record, job string, now time.Time) ([]Replica, Coverage) {
	if !IsInCrontab(r) {
		return findListed(listings, job, now)
	}
	_, base := SplitName(job)
	views := make([]*Listing, len(listings))
	for i, l := range listings {
		views[i] = l.coveringCrontabJob(base)
	}
	replicas, c := findListed(views, job, now)
	c.Position = cmp.Or(c.Position, ShortenPosition(r.notes.Position))
	for _, l := range listings {
		if l.Stopped.IsZero() && !l.ForeignDue.IsZero() && l.ForeignDue.Before(now) {
			c.ForeignHost = cmp.Or(l.Host, "an unknown host")
		}
	}
	return replicas, c
}

// IsForeign reports whether a standby has a wholly different crontab than the holder among others: they share neither the name nor the
// program of a line. It returns false while that is unknown.
func IsForeign(standby *Listing, others []*Listing) bool {
	holder := findHolder(others)
	if standby.HolderToken != 0 || holder == nil || !holder.Stopped.IsZero() {
		return false
	}
	programs := map[string]bool{}
	for _, line := range holder.Jobs {
		programs[line.Program] = true
	}
	for base, line := range standby.Jobs {
		if holder.covers(base) || programs[line.Program] || line.Program == "" {
			return false
		}
	}
	return !programs[""] && len(standby.Jobs) > 0
}

// coveringCrontabJob returns the listing, or a copy that has a job of the replica's named crontab although its version lacks the line.
func (l *Listing) coveringCrontabJob(base string) *Listing {
	if l.Crontab == nil || l.covers(base) {
		return l
	}
	view := *l
	view.Jobs = map[string]ListedLine{base: *l.Crontab}
	return &view
}

// The values of Replica.Role.
const (
	roleHolder  = "holder"
	roleStandby = "standby"
)

// findHolder returns the listing of a named crontab's latest holder, or nil. A holder that has crashed stays listed for a while.
func findHolder(listings []*Listing) (holder *Listing) {
	for _, l := range listings {
		if l.HolderToken != 0 && (holder == nil || l.HolderToken > holder.HolderToken) {
			holder = l
		}
	}
	return holder
}

func (l *Listing) role(holder *Listing) string {
	switch {
	case l.Crontab == nil:
		return ""
	case l == holder:
		return roleHolder
	}
	return roleStandby
}

// findPosition returns the file and the line of a job in the holder's version, or else in any version that has the job.
func findPosition(listings []*Listing, holder *Listing, base string) (position string) {
	for _, l := range listings {
		if own := l.Jobs[base].Position; own != "" && (position == "" || l == holder) {
			position = own
		}
	}
	return ShortenPosition(position)
}

// WithPosition returns a job's name for a message, followed by its file and line if they are known.
func (c Coverage) WithPosition(name string) string {
	if c.Position == "" {
		return name
	}
	return name + " (" + c.Position + ")"
}
