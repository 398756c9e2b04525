package sessions

import "fmt"

// A lease is a session opened through a compatible API, such as etcd's. A lease may have a longer TTL than a native session, and
// its client may choose its ID.

// MinLeaseTTL and MaxLeaseTTL limit the TTL of a lease.
const (
	MinLeaseTTL = Second
	MaxLeaseTTL = 9_000_000_000 * Second
)

// CheckLeaseTTL returns an error if the TTL of a lease in milliseconds is not allowed.
func CheckLeaseTTL(millis uint64) error {
	if millis < uint64(MinLeaseTTL/Millisecond) || millis > uint64(MaxLeaseTTL/Millisecond) {
		return fmt.Errorf("TTL %d ms of a lease: %d to %d ms are allowed", millis, MinLeaseTTL/Millisecond, MaxLeaseTTL/Millisecond)
	}
	return nil
}

// maxSmallChosenID is the largest client-chosen lease ID that advances the ID counter, so that no other session ever gets the
// same ID. Larger IDs need no such step, because the counter takes very long to reach them.
const maxSmallChosenID = 1<<32 - 1

// Lease creates a lease, or returns the session that was already created with the same nonce. The lease gets the ID wanted or,
// if wanted is 0, an ID that no session has ever had.
func (t *Table) Lease(nonce Nonce, wanted ID, ttl Duration, now Time, revision uint64) (*Session, error) {
	if s := t.FindByNonce(nonce); s != nil {
		return s, nil
	}
	if wanted != 0 && (!t.Reusable(wanted) || t.byID[wanted] != nil) {
		return nil, fmt.Errorf("session %d: %w: choose another one", wanted, ErrExists)
	}
	if err := t.checkCapacity(); err != nil {
		return nil, err
	}
	id := wanted
	switch {
	case wanted == 0:
		for id = t.nextLeaseID(); t.byID[id] != nil; id = t.nextLeaseID() {
		}
	case wanted <= maxSmallChosenID:
		t.lastID = max(t.lastID, wanted)
	}
	return t.create(&Session{ID: id, TTL: ttl, Nonce: nonce, Created: revision, Deadline: now + ttl}), nil
}

// nextLeaseID advances the ID counter and returns its value in a form that Open never assigns. The ID stays below 2^53, the
// limit of exact integers in JSON. Its low 32 bits are a large number, because some clients treat them as a TTL in seconds.
func (t *Table) nextLeaseID() ID {
	const half = 1 << 31
	t.lastID++
	return 1<<52 | t.lastID/half<<32 | half | t.lastID%half
}

// Reusable reports whether a lease can get an ID that an earlier session had.
func (t *Table) Reusable(id ID) bool { return id > t.lastOpenedID || id <= t.start }

// StartAbove makes the table assign only IDs above start. Clients can still choose lower IDs for leases.
func (t *Table) StartAbove(start ID) {
	t.start, t.lastID, t.lastOpenedID = start, max(t.lastID, start), max(t.lastOpenedID, start)
}

// Renew replaces the TTL and the labels of a session, and restarts the TTL. The deadline may become earlier.
func (t *Table) Renew(id ID, ttl Duration, labels Labels, now Time) {
	if s := t.byID[id]; s != nil {
		t.prepareUpdate(s)
		s.TTL, s.Labels, s.Deadline = ttl, labels, now+ttl
		t.deadlines.Fix(s)
	}
}
