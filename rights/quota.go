package rights

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/record"
)

// Resource is something that a quota limits.
type Resource uint8

// The resources, append-only: their numbers are in the state.
const (
	OpenSessions  Resource = iota + 1
	HeldLocks              // and elections that are led
	WaitingClaims          // places in queues: a claim that waits for three locks has three
	RequestRate            // on each node
	StoredKeys             // by their names, of all clients
	KeyBytes               // of names and values

	resources
)

// Amounts are a number for each resource, which is its place. 0: no limit, or nothing is used.
type Amounts [resources]uint64

var resourceNames = [resources]string{
	OpenSessions: "sessions", HeldLocks: "locks", WaitingClaims: "places in queues",
	RequestRate: "requests a second", StoredKeys: "keys", KeyBytes: "bytes of keys and values",
}

// String is the resource after a number.
func (r Resource) String() string {
	if r == 0 || r >= resources {
		return fmt.Sprintf("resource %d", uint8(r))
	}
	return resourceNames[r]
}

// Label is the resource in metrics: a word.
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

// Bounds of quotas.
const (
	MaxQuotas = 1000
	MaxLimit  = 1 << 50
)

// Everybody is all identities and all keys together, for a [Quota].
const Everybody = "/"

// Quota limits what an identity may have, or with a slash at its end all under that path
// together. What is there stays, also when it is more than a limit that was lowered.
type Quota struct {
	// Of is the identity or path. No identity is under /registry/, but keys can be.
	Of     string
	Limits Amounts
	// Each limits what every identity under the path may have by itself, where neither its own quota nor that of a
	// narrower path does. Only sessions, locks and places in queues are limited so. In a change, Limits or Each
	// without any limit stay as they are.
	Each Amounts
}

// ofEach are the resources that a quota can limit for each identity.
var ofEach = [...]Resource{OpenSessions, HeldLocks, WaitingClaims}

func (q *Quota) fields(c record.Codec) record.Codec {
	if c.Field(record.QuotaEach, q.Each != Amounts{}) {
		for _, r := range ofEach {
			record.Uint(&c, &q.Each[r])
		}
	}
	return c
}

// Wider returns the path that an identity or path is under; empty: there is none.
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

func (q *Quota) code(c record.Codec) record.Codec {
	record.String(&c, &q.Of)
	n := c.Count(int(resources - 1))
	if n >= int(resources) {
		c.Fail("a quota of %d resources: %d are known", n, resources-1)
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
	for r := OpenSessions; r < resources; r++ {
		n := max(q.Limits[r], q.Each[r])
		ofOthers = ofOthers || n > 0 && r != StoredKeys && r != KeyBytes
		if n > MaxLimit {
			return fmt.Errorf("quota of %.100s: %d %v: at most %d are allowed", q.Of, n, r, uint64(MaxLimit))
		}
	}
	for r, n := range q.Each {
		if n > 0 && (!all || !slices.Contains(ofEach[:], Resource(r))) {
			return fmt.Errorf("quota of %.100s: sessions, locks and places in queues can be limited for each identity under a path, which ends with a slash", q.Of)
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

// Scarce reports whether nine tenths of something that the quota limits are used. Requests a second are not
// counted.
func (q *Quota) Scarce(used Amounts) bool {
	for r := OpenSessions; r < resources; r++ {
		if limit := q.Limits[r]; limit > 0 && r != RequestRate && used[r] >= limit-limit/10 {
			return true
		}
	}
	return false
}

// Applies reports whether the quota limits an identity.
func (q *Quota) Applies(identity string) bool {
	return q.Of == identity || q.Of == Everybody || strings.HasSuffix(q.Of, "/") && strings.HasPrefix(identity, q.Of)
}

// Limits reports whether there are quotas.
func (t *Table) Limits() bool { return !t.empty() && t.quotas.Len() > 0 }

// ForEach returns what an identity may have of a resource as each under some path may; 0: any number.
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

// onlyEach is 1 for a quota that limits nothing but what each identity has.
func (q *Quota) onlyEach() int {
	if q.Limits == (Amounts{}) {
		return 1
	}
	return 0
}

// Quotas returns the number of quotas of what an identity or path has altogether.
func (t *Table) Quotas() int {
	if t.empty() {
		return 0
	}
	return t.quotas.Len() - t.each
}

// Quota finds the quota of exactly an identity or path; nil: there is none.
func (t *Table) Quota(of string) *Quota {
	if t.empty() {
		return nil
	}
	q, _ := t.quotas.Get(of)
	return q
}

// First returns the table of a new cell, with its row. One identity can have a quarter of what the cell has room for, so
// that a careless client leaves the others theirs.
func First() (*Table, []Row) {
	e := &editor{next: newTable()}
	e.put(&Quota{Of: Everybody, Each: Amounts{OpenSessions: 250_000, HeldLocks: 1_000_000, WaitingClaims: 1_000_000}})
	return e.next, e.rows
}

// quota sets or removes a quota. The administrator of a path can change the quotas within it, but not that of
// the path itself.
func (e *editor) quota(x *Quota, remove bool) error {
	above := Everything
	if path := strings.TrimSuffix(Wider(x.Of), "/"); path != "" {
		above = Under(path)
	}
	if err := e.administer(above); err != nil {
		return err
	}
	had := e.next.Quota(x.Of) != nil
	switch {
	case remove && !had:
		return refuse(ErrMissing, "%s has no quota", x.Of)
	case remove:
		e.next.remove(x.Key())
		e.rows = append(e.rows, Row{Key: x.Key()})
	case !had && e.next.quotas.Len() >= MaxQuotas:
		return refuse(ErrLimit, "%d quotas, which is the limit", MaxQuotas)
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
