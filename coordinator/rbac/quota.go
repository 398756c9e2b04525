package rbac

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/record"
)

// Resource is something that a quota limits.
type Resource uint8

// The resources. The list is append-only, because the numbers are stored.
const (
	OpenSessions  Resource = iota + 1
	HeldLocks              // locks held and elections led
	WaitingClaims          // queue entries: a claim that waits for three locks counts as three
	RequestRate            // requests per second on each node
	StoredKeys             // keys under the quota's path, whichever client wrote them
	KeyBytes               // total size of the keys and values under the quota's path

	numResources
)

// Amounts holds a limit or a usage for each resource, indexed by Resource. A limit of 0 means unlimited.
type Amounts [numResources]uint64

var resourceNames = [numResources]string{
	OpenSessions: "sessions", HeldLocks: "locks", WaitingClaims: "places in queues",
	RequestRate: "requests a second", StoredKeys: "keys", KeyBytes: "bytes of keys and values",
}

// String returns the resource as a plural noun for messages, as in "100 sessions".
func (r Resource) String() string {
	if r == 0 || r >= numResources {
		return fmt.Sprintf("resource %d", uint8(r))
	}
	return resourceNames[r]
}

// Label returns the name of the resource as a metric label value.
func (r Resource) Label() string {
	switch r {
	case WaitingClaims:
		return "waiting"
	case RequestRate:
		return "requests"
	case KeyBytes:
		return "key_bytes"
	}
	return r.String()
}

// Limits on quotas.
const (
	MaxQuotas = 1000
	MaxLimit  = 1 << 50
)

// Everybody is the root path, which covers all identities and all keys in a [Quota].
const Everybody = "/"

// Quota limits the resources of one identity, or the total of all identities under a path that ends in a slash. Lowering a limit
// does not remove resources that are already in use.
type Quota struct {
	// Of is the identity or path that the quota applies to. A path such as /registry/ matches only keys, because no identity
	// starts with a slash.
	Of     string
	Limits Amounts
	// Each limits every single identity under the path, unless the identity's own quota or that of a narrower path sets a limit.
	// It applies only to sessions, locks and queue entries. In a Change, an all-zero Limits or Each keeps the stored values.
	Each Amounts
}

// perIdentityResources lists the resources that Quota.Each can limit.
var perIdentityResources = [...]Resource{OpenSessions, HeldLocks, WaitingClaims}

func (q *Quota) fields(c record.Codec) record.Codec {
	if c.Field(record.QuotaEach, q.Each != Amounts{}) {
		for _, r := range perIdentityResources {
			record.Uint(&c, &q.Each[r])
		}
	}
	return c
}

// Wider returns the parent path of an identity or path, or "" for the root path Everybody.
func Wider(of string) string {
	if of == Everybody {
		return ""
	}
	if i := strings.LastIndexByte(strings.TrimSuffix(of, "/"), '/'); i >= 0 {
		return of[:i+1]
	}
	return Everybody
}

// Key implements [Item].
func (q *Quota) Key() string { return KeyQuota + q.Of }

func (q *Quota) serialize(c record.Codec) record.Codec {
	record.String(&c, &q.Of)
	n := c.Count(int(numResources - 1))
	if n >= int(numResources) {
		c.Fail("a quota of %d resources: %d are known", n, numResources-1)
		return c
	}
	for i := range n {
		record.Uint(&c, &q.Limits[i+1])
	}
	return c
}

func (q *Quota) check() error {
	path, all := strings.CutSuffix(q.Of, "/")
	ofKeys := q.Limits[StoredKeys] > 0 || q.Limits[KeyBytes] > 0
	ofOthers := false
	for r := OpenSessions; r < numResources; r++ {
		n := max(q.Limits[r], q.Each[r])
		ofOthers = ofOthers || (n > 0 && r != StoredKeys && r != KeyBytes)
		if n > MaxLimit {
			return fmt.Errorf("quota of %.100s: %d %v: at most %d are allowed", q.Of, n, r, uint64(MaxLimit))
		}
	}
	for r, n := range q.Each {
		if n > 0 && (!all || !slices.Contains(perIdentityResources[:], Resource(r))) {
			return fmt.Errorf("quota of %.100s: sessions, locks and places in queues can be limited for each identity under a path, which ends with a slash",
				q.Of)
		}
	}
	switch {
	case !ofKeys && !ofOthers:
		return fmt.Errorf("quota of %.100s: it has no limit: remove it instead", q.Of)
	case ofKeys && !all:
		return fmt.Errorf("quota of %.100s: keys are limited under a path: end it with a slash", q.Of)
	case q.Of == Everybody:
		return nil
	case !ofOthers:
		path = strings.TrimPrefix(path, "/")
	}
	return CheckIdentity(path)
}

// NearLimit reports whether usage has reached 90% of any limit of the quota, other than the request rate.
func (q *Quota) NearLimit(used Amounts) bool {
	for r := OpenSessions; r < numResources; r++ {
		if limit := q.Limits[r]; limit > 0 && r != RequestRate && used[r] >= limit-limit/10 {
			return true
		}
	}
	return false
}

// Applies reports whether the quota limits an identity.
func (q *Quota) Applies(identity string) bool {
	return q.Of == identity || q.Of == Everybody || (strings.HasSuffix(q.Of, "/") && strings.HasPrefix(identity, q.Of))
}

// Limits reports whether the table has any quota.
func (t *Table) Limits() bool { return !t.empty() && t.quotas.Len() > 0 }

// ForEach returns the per-identity limit (Quota.Each) that applies to an identity for a resource, or 0 if there is none.
func (t *Table) ForEach(identity string, r Resource) uint64 {
	if !t.Limits() {
		return 0
	}
	for of := identity; of != ""; of = Wider(of) {
		q, ok := t.quotas.Get(of)
		switch {
		case !ok:
		case q.Each[r] > 0:
			return q.Each[r]
		case q.Limits[r] > 0 && of != Everybody:
			return 0
		}
	}
	return 0
}

// countIfPerIdentityOnly returns 1 if the quota has only per-identity limits, and 0 otherwise.
func (q *Quota) countIfPerIdentityOnly() int {
	if q.Limits == (Amounts{}) {
		return 1
	}
	return 0
}

// Quotas returns the number of quotas that limit a total, which excludes quotas with only per-identity limits.
func (t *Table) Quotas() int {
	if t.empty() {
		return 0
	}
	return t.quotas.Len() - t.perIdentityOnlyQuotas
}

// Quota returns the quota set on exactly this identity or path, or nil.
func (t *Table) Quota(of string) *Quota {
	if t.empty() {
		return nil
	}
	q, _ := t.quotas.Get(of)
	return q
}

// First returns the initial table of a new cell, and its rows. The default quota limits each identity to a quarter of the cell's
// capacity, so that one careless client cannot starve the others.
func First() (*Table, []Row) {
	e := &editor{next: newTable()}
	e.put(&Quota{Of: Everybody, Each: Amounts{OpenSessions: 250_000, HeldLocks: 1_000_000, WaitingClaims: 1_000_000}})
	return e.next, e.rows
}

// applyQuota sets or removes a quota. The administrator of a path can change the quotas below the path, but not the quota of the
// path itself.
func (e *editor) applyQuota(x *Quota, remove bool) error {
	above := Everything
	if path := strings.TrimSuffix(Wider(x.Of), "/"); path != "" {
		above = Under(path)
	}
	if err := e.requireAdminOf(above); err != nil {
		return err
	}
	had := e.next.Quota(x.Of) != nil
	switch {
	case remove && !had:
		return reject(ErrMissing, "%s has no quota", x.Of)
	case remove:
		e.next.remove(x.Key())
		e.rows = append(e.rows, Row{Key: x.Key()})
	case !had && e.next.quotas.Len() >= MaxQuotas:
		return reject(ErrLimit, "%d quotas, which is the limit", MaxQuotas)
	default:
		next := *x
		if was := e.next.Quota(x.Of); was != nil {
			if x.Limits == (Amounts{}) {
				next.Limits = was.Limits
			}
			if x.Each == (Amounts{}) {
				next.Each = was.Each
			}
		}
		e.put(&next)
	}
	return nil
}
