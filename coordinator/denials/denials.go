// Package denials finds the identities that keep being denied an election, a job or a lock. Such a client leaves no trace in the cell's
// state, so nothing else shows that a standby or a job is missing.
//
// Each node tracks the requests that it has denied, and package peers sends the result to the other nodes. A restart forgets them.
package denials

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/bounds"
)

const (
	// A name must be denied in minAttempts attempts, over at least minDuration. A person may repeat a mistyped command once.
	minAttempts, minDuration = 3, time.Minute
	// The denials within attemptTime count as one attempt, because a command can send several requests.
	attemptTime = 10 * time.Second
	// A denial is reported for twice the longest time between two attempts, within these limits. The upper limit covers a daily job.
	minReported, maxReported = 2 * time.Minute, 25 * time.Hour

	// MaxReported limits the identities that a node reports.
	MaxReported = bounds.WarningsPerKind
	// A Tracker follows maxIdentities identities, with maxNames names each. Beyond that, a newcomer replaces the entry that has been
	// silent for longest, if that has been silent for minReplacedAge.
	maxIdentities, maxNames = 256, 16
	minReplacedAge          = 10 * time.Minute
)

// Denial says that an identity has been denied a name again and again.
type Denial struct {
	Identity string
	Host     string // the client's address in the latest request
	// Kind is rbac.Elections or rbac.Locks. A job counts as its lock.
	Kind  rbac.Kind
	Name  string
	Since int64 // Unix milliseconds
	// EndsAfter is how long after its latest occurrence the denial is reported. It is 0 if a node of version 1.8 has reported it.
	EndsAfter time.Duration
}

// Tracker follows the denied requests of one node. Its zero value is ready for use.
type Tracker struct {
	byIdentity map[string][]*entry // each list is ordered by the time of the first denial
}

type entry struct {
	Denial
	last, lastAttempt int64 // the times of the latest denial, and of the first denial of the latest attempt, in milliseconds
	attempts          int
	isResolved        func() bool
}

// Note records that an authenticated identity lacks a permission. It ignores all permissions but those to campaign, to acquire a lock and
// to write a job's record. isResolved reports whether the client has since got the permission, or has been removed.
func (t *Tracker) Note(identity, host string, need rbac.Need, now int64, isResolved func() bool) {
	kind, name, ok := subjectOf(need)
	if !ok || identity == rbac.Anonymous || !t.reserveEntry(identity, now) {
		return
	}
	list := slices.DeleteFunc(t.byIdentity[identity], func(e *entry) bool { return now-e.last > maxReported.Milliseconds() })
	i := slices.IndexFunc(list, func(e *entry) bool { return e.Kind == kind && e.Name == name })
	if i < 0 && len(list) == maxNames {
		oldest := slices.MinFunc(list, compareLast)
		if now-oldest.last < minReplacedAge.Milliseconds() {
			return
		}
		list = slices.DeleteFunc(list, func(e *entry) bool { return e == oldest })
	}
	if i < 0 {
		i = len(list)
		first := Denial{Identity: identity, Kind: kind, Name: strings.Clone(name), Since: now, EndsAfter: minReported}
		list = append(list, &entry{Denial: first, last: now, lastAttempt: now, attempts: 1})
	}
	e := list[i]
	if now-e.lastAttempt >= attemptTime.Milliseconds() {
		e.lastAttempt, e.attempts = now, e.attempts+1
	}
	gap := time.Duration(now-e.last) * time.Millisecond
	e.Host, e.last, e.isResolved = host, now, isResolved
	e.EndsAfter = min(max(e.EndsAfter, (2*gap).Round(time.Minute)), maxReported)
	t.byIdentity[identity] = list
}

// subjectOf returns the election or the lock that a permission concerns.
func subjectOf(need rbac.Need) (kind rbac.Kind, name string, ok bool) {
	name = need.Names.From
	if need.Names != rbac.Exactly(name) {
		return 0, "", false
	}
	if job, isJob := strings.CutPrefix(name, rbac.Runs); isJob && need.Kind == rbac.Keys && need.Verb == rbac.Write {
		return rbac.Locks, job, bounds.CheckName(job) == nil
	}
	return need.Kind, name, need.Verb == rbac.Acquire && bounds.CheckName(name) == nil
}

func compareLast(a, b *entry) int { return cmp.Compare(a.last, b.last) }

// reserveEntry reports whether the tracker can follow an identity.
func (t *Tracker) reserveEntry(identity string, now int64) bool {
	if t.byIdentity == nil {
		t.byIdentity = map[string][]*entry{}
	}
	if t.byIdentity[identity] != nil || len(t.byIdentity) < maxIdentities {
		return true
	}
	lastOf := func(identity string) int64 { return slices.MaxFunc(t.byIdentity[identity], compareLast).last }
	oldest := slices.MinFunc(slices.Sorted(maps.Keys(t.byIdentity)), func(a, b string) int { return cmp.Compare(lastOf(a), lastOf(b)) })
	if now-lastOf(oldest) < minReplacedAge.Milliseconds() {
		return false
	}
	delete(t.byIdentity, oldest)
	return true
}

// Lasting returns the oldest lasting denial of each identity, for up to MaxReported identities. It forgets those that are resolved.
func (t *Tracker) Lasting(now int64) (found []Denial) {
	for _, identity := range slices.Sorted(maps.Keys(t.byIdentity)) {
		list := slices.DeleteFunc(t.byIdentity[identity], func(e *entry) bool {
			return now-e.last > maxReported.Milliseconds() || (e.isLasting(now) && e.isResolved())
		})
		t.byIdentity[identity] = list
		if len(list) == 0 {
			delete(t.byIdentity, identity)
		}
		if i := slices.IndexFunc(list, func(e *entry) bool { return e.isLasting(now) }); i >= 0 {
			found = append(found, list[i].Denial)
		}
	}
	return Merge(found)
}

func (e *entry) isLasting(now int64) bool {
	return e.attempts >= minAttempts && e.last-e.Since >= minDuration.Milliseconds() && now-e.last <= e.EndsAfter.Milliseconds()
}

// Merge keeps the oldest denial of each identity, and of those the MaxReported oldest. It reorders the list.
func Merge(list []Denial) (merged []Denial) {
	slices.SortStableFunc(list, func(a, b Denial) int { return cmp.Compare(a.Since, b.Since) })
	for _, d := range list {
		if len(merged) < MaxReported && !slices.ContainsFunc(merged, func(m Denial) bool { return m.Identity == d.Identity }) {
			merged = append(merged, d)
		}
	}
	return merged
}
