package jobrecord

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file defines how the replicas of conch cron are listed. A replica keeps one key of its session for each path that has some of its
// jobs, because permissions and quotas follow paths. The keys are not under KeyPrefix, where every key counts as a job.
//
// A key vanishes with its replica, so the record has a note that the job has had a listed replica.

const (
	// MaxListings limits the keys that a reader examines under one ListingPrefix. With more keys, the replicas are unknown.
	MaxListings = 1000
	// maxListingBytes exceeds the listing of the largest crontab. A larger value is not decoded.
	maxListingBytes = 1 << 20
	// maxLineHashBytes limits the hash that a reader shows.
	maxLineHashBytes = 16

	// MaxRestartTime is how long a replica that was stopped still keeps its jobs from warning.
	MaxRestartTime = 30 * time.Second
	// maxDeployTime is how long replicas may have different lines for a job without a warning.
	maxDeployTime = time.Hour
)

// SplitName splits a job's name after its last slash.
func SplitName(job string) (path, base string) {
	i := strings.LastIndexByte(job, '/') + 1
	return job[:i], job[i:]
}

// ListingPrefix returns the start of the keys that list the replicas of a job. A random ID of each replica follows it.
func ListingPrefix(job string) string {
	path, _ := SplitName(job)
	return path + listingDirectory
}

const listingDirectory = "conch-replicas/"

// ListedPath returns the path of the jobs that a replica's key lists.
func ListedPath(key string) string {
	prefix, _ := SplitName(key)
	return strings.TrimSuffix(prefix, listingDirectory)
}

// IsListingKey reports whether a key is under the ListingPrefix of a job, or is such a prefix.
func IsListingKey(key string) bool {
	path, _ := SplitName(key)
	return strings.HasSuffix("/"+path, "/"+listingDirectory)
}

// Listing is the value of a replica's key. Its times are on the cluster's clock.
type Listing struct {
	Host    string    `json:"host"`
	PID     int       `json:"pid"`
	Started time.Time `json:"started"`
	// Stopped is when the replica was asked to stop, or zero. The key then remains until its session expires.
	Stopped time.Time             `json:"stopped,omitzero"`
	Jobs    map[string]ListedLine `json:"jobs"` // by the base of each job's name; see SplitName
	// Removed says when an edit took each job from the replica, for at least MaxRestartTime. Its keys are like those of Jobs.
	Removed map[string]time.Time `json:"removed,omitempty"`
	// NotesNeed is always set, and is not read. Without it, version 1.8.0 would not warn about a lost standby.
	NotesNeed bool `json:"notes_need,omitempty"`
	// Crontab describes the whole version of a named crontab, or is nil. Each of the Jobs then has the same hash and time.
	Crontab *ListedLine `json:"crontab,omitempty"`
	// HolderToken is the fencing token with which the replica holds the lock of its named crontab, or 0.
	HolderToken uint64 `json:"holder_token,omitempty"`
	// ForeignDue is the first due time that a standby leaves out because [IsForeign] is true for it, or zero.
	ForeignDue time.Time `json:"foreign_due,omitzero"`
}

// ListedLine describes a replica's line for one job.
type ListedLine struct {
	// Hash is equal for equal lines. It is empty until the replica has computed it.
	Hash        string `json:"hash,omitempty"`
	SinceMillis int64  `json:"since_ms"` // when the replica loaded this line, in Unix milliseconds
	AllowsRun   bool   `json:"allow_run,omitempty"`
	// Position is the file and the number of a line in a named crontab, as in "/etc/conch.crontab:12".
	Position string `json:"position,omitempty"`
	// Program is the [Line.Program] of a line in a named crontab. It is empty until the replica has computed it.
	Program string `json:"program,omitempty"`
}

// ParseListing decodes the value of a key. It returns nil for a key that no replica has written. session is the key's owner, or 0.
func ParseListing(value []byte, session uint64) *Listing {
	var l Listing
	if session == 0 || len(value) > maxListingBytes || json.Unmarshal(value, &l) != nil || l.Jobs == nil {
		return nil
	}
	l.Host = clonePrefix(l.Host, maxTextBytes)
	return &l
}

// Replica is a live replica of one job.
type Replica struct {
	Host    string    `json:"host"`
	PID     int       `json:"pid"`
	Started time.Time `json:"started"`
	// LineHash is equal for replicas with the same line, and LineSince is when the replica loaded that line.
	LineHash  string    `json:"line_hash"`
	LineSince time.Time `json:"line_since"`
	AllowsRun bool      `json:"allow_run"` // the replica takes requests to run the job
	// Role is "holder" or "standby" for a replica of a named crontab, and otherwise empty.
	Role string `json:"role,omitempty"`
}

// Coverage is what the listings say about a job. The zero value causes no warning, and also stands for listings that cannot be read.
type Coverage struct {
	IsEmpty   bool // no replica is listed, and none has left within MaxRestartTime
	IsAlone   bool // one replica is listed, and none has left within MaxRestartTime
	Disagrees bool // two replicas have had different lines for longer than maxDeployTime
	// ForeignHost is the host of a standby that has missed a due time because it has another crontab under the same name, or is empty.
	ForeignHost string
	// Position is the job's file and line if its crontab is named, and otherwise empty. It has only printable characters.
	Position string
}

// findListed is [FindReplicas] for the replicas that list the job.
func findListed(listings []*Listing, job string, now time.Time) (replicas []Replica, c Coverage) {
	_, base := SplitName(job)
	var hasLeft bool
	var settledHash string
	holder := findHolder(listings)
	for _, l := range listings {
		if left := l.leftAt(base); !left.IsZero() || !l.covers(base) {
			hasLeft = hasLeft || isRecent(left, now)
			continue
		}
		if l.HolderToken != 0 && l != holder { // A live replica would have listed the loss of its lock, so this replica is dead or cut off.
			hasLeft = true
			continue
		}
		line := l.Jobs[base]
		since := time.UnixMilli(min(max(line.SinceMillis, 0), latestTime.UnixMilli())).UTC()
		hash := clonePrefix(line.Hash, maxLineHashBytes)
		role := l.role(holder)
		replicas = append(replicas, Replica{l.Host, l.PID, l.Started, hash, since, line.AllowsRun && role != roleStandby, role})
		if line.Hash != "" && now.Sub(since) > maxDeployTime {
			settledHash = cmp.Or(settledHash, line.Hash)
			c.Disagrees = c.Disagrees || line.Hash != settledHash
		}
	}
	c.IsEmpty, c.IsAlone = len(replicas) == 0 && !hasLeft, len(replicas) == 1 && !hasLeft
	c.Position = findPosition(listings, holder, base)
	slices.SortFunc(replicas, func(a, b Replica) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.PID, b.PID)) })
	return replicas, c
}

// WasListed reports whether the job has had a listed replica, and no other scheduler has run the job since.
func WasListed(r *Record) bool { return !r.notes.Listed.IsZero() }

// NoteListed records that a replica is listed for the job. It reports whether the record has changed.
func NoteListed(r *Record, now time.Time) bool {
	if WasListed(r) {
		return false
	}
	r.notes.Listed, r.notes.NeedsStandby = now.UTC().Truncate(time.Millisecond), false
	return true
}

// ClearListed is for a replica that may not write its listing. If the replica's host has made the last run since NoteListed, ClearListed
// removes that note, so that the job does not warn for as long as only such replicas run it. It reports whether the record has changed.
func ClearListed(r *Record, host string) bool {
	last := r.Last()
	if !WasListed(r) || last == nil || last.Host != TruncateText(host) || !last.Started.After(r.notes.Listed) {
		return false
	}
	r.notes.Listed = time.Time{}
	return true
}

// PutFromReplica is like [Record.Put] for a run of conch cron, and keeps the note of NoteListed.
func PutFromReplica(r *Record, s Schedule, run Run) {
	listed := r.notes.Listed
	r.Put(s, run)
	r.notes.Listed = listed
}

// LacksReplica reports whether the job has lost its last listed replica. A paused job needs no replica.
func (s *Summary) LacksReplica(now time.Time) bool {
	return s.Coverage.IsEmpty && WasListed(&s.Record) && !s.Paused(now)
}

// DescribeCoverage returns the part of [Summary.Problem] that concerns the job's replicas, or "".
func (s *Summary) DescribeCoverage(now time.Time) string {
	switch {
	case s.LacksReplica(now):
		return "has no live replica"
	case s.Coverage.ForeignHost != "":
		return fmt.Sprintf("shares its --crontab-name with another crontab on %q, whose lines do not run", s.Coverage.ForeignHost)
	case s.LacksStandby(now):
		return "has lost a replica, and has only one left"
	case s.Coverage.Disagrees:
		return "has had different lines on its replicas for over an hour"
	}
	return ""
}
