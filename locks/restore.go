package locks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Restorer rebuilds a table from stored lock records and claim rows.
type Restorer struct {
	t       *Table
	held    []*Claim // one single-part claim for each holder of each lock; Finish merges the parts of a claim
	waiters []*Claim
	rec     Record // decoding buffer, reused for every record

	lost      []*LostGrant
	lostNames map[Name]bool // the locks in which a lost grant keeps a place

	gracePeriods  map[*Claim]gracePeriod // the grace periods of the restored waiters
	locksWithRows []*Lock                // locks whose holders are stored in separate rows

	newestParkedOrder uint64 // the highest Claim.Order of a parked lock
}

// NewRestorer returns a Restorer that fills the empty table t. locks is the expected number of locks, as a capacity hint.
func NewRestorer(t *Table, locks int) *Restorer {
	if t.storedRecord != nil {
		locks = min(locks, t.awakeLocks)
	}
	t.byName, t.byID = make(map[Name]*Lock, locks), make(map[ClaimID]*Claim, locks)
	return &Restorer{t: t, held: make([]*Claim, 0, locks), gracePeriods: map[*Claim]gracePeriod{}}
}

// Lost restores the lost grants. Call it before any lock is restored.
func (r *Restorer) Lost(grants []*LostGrant) {
	r.lost, r.lostNames = grants, map[Name]bool{}
	for _, g := range grants {
		for _, it := range g.Items {
			r.lostNames[it.Name] = true
		}
	}
}

// HasLost reports whether a lost grant keeps a place in a lock.
func (r *Restorer) HasLost(n Name) bool { return r.lostNames[n] }

// Lock restores a lock from its newest record. Call it in order of lock names.
func (r *Restorer) Lock(n Name, data []byte) error {
	if err := r.rec.Read(data); err != nil {
		return fmt.Errorf("lock %q: %w", n, err)
	}
	r.Record(n, &r.rec)
	return nil
}

// Record restores a lock from an already decoded record. The caller may reuse rec afterwards.
func (r *Restorer) Record(n Name, rec *Record) {
	if !r.HasLost(n) && ((rec.Free() && rec.Delayed == 0) || r.restoreParked(n, rec)) {
		return
	}
	l := r.t.newStoredLock(n, rec)
	r.t.byName[l.Name] = l
	if l.delayedUntil != 0 {
		r.t.delays.Push(l)
		r.t.setSurplus(l, rec.Surplus)
	}
	if rec.Apart > 0 {
		l.hasHolderRows, l.unwrittenHolders = true, int32(-rec.Apart)
		r.locksWithRows = append(r.locksWithRows, l)
	}
	for i := range rec.Holders {
		r.held = append(r.held, newStoredClaim(l, &rec.Holders[i]))
	}
}

// Holder restores a holder from its separate row. Call it after all lock records have been restored.
func (r *Restorer) Holder(n Name, row []byte) error {
	h, err := ReadHolder(row)
	if err != nil {
		return fmt.Errorf("lock %q: %w", n, err)
	}
	l := r.t.Get(n)
	if l == nil || !l.hasHolderRows {
		return fmt.Errorf("lock %q: a row of its holder with token %d, which its record does not count", n, h.Token)
	}
	r.held = append(r.held, newStoredClaim(l, &h))
	return nil
}

// newStoredLock returns the lock of a record, without its holders. It copies the name, which may be part of a large string.
func (t *Table) newStoredLock(n Name, rec *Record) *Lock {
	l := t.newLock(Name(strings.Clone(string(n))))
	l.newestToken, l.lastTenure, l.delayedUntil, l.historyLoaded = rec.Token, rec.Last, rec.Delayed, true
	return l
}

// newStoredClaim returns a claim with one part for a stored holder of l.
func newStoredClaim(l *Lock, h *Holder) *Claim {
	c := &Claim{
		ID: h.Claim, Order: h.Order, Labels: h.Labels, Value: h.Value, Delay: h.Delay, Hold: h.Hold,
		Token: h.Token, Revision: h.Revision, Since: h.Since, Predecessor: h.Predecessor, heapIndex: -1,
	}
	if h.Cached {
		c.flags = hasTokenBlock
	}
	if h.Primary {
		c.primaryIndex = 1 // mergeClaimParts replaces this marker with the real index
	}
	c.inlinePart[0] = claimPart{claim: c, lock: l, item: Item{Name: l.Name, Mode: h.Mode, Permits: h.Permits, Capacity: h.Capacity}}
	c.parts = c.inlinePart[:]
	return c
}

// Claim restores a waiting claim from its row. Call it in order of acceptance.
func (r *Restorer) Claim(order uint64, row []byte) error {
	_, err := r.Ranked(order, row, 0)
	return err
}

// Ranked restores a waiting claim like Claim, and gives it a rank, which the row does not contain.
func (r *Restorer) Ranked(order uint64, row []byte, rank int64) (*Claim, error) {
	c, w, err := readClaim(order, row)
	if err != nil {
		return nil, err
	}
	if w.grace.pendingParts != 0 {
		r.gracePeriods[c] = w.grace
	}
	r.t.addNested(c, w.enclosingGrants)
	c.Rank = rank
	r.waiters = append(r.waiters, c)
	return c, nil
}

// Finish links the restored claims to their sessions and locks. A session lists its claims in order of acceptance, and a lock
// lists its holders in token order.
func (r *Restorer) Finish(order uint64) error {
	t := r.t
	t.lastOrder = order
	if r.newestParkedOrder > order {
		return fmt.Errorf("a granted claim has the place %d of %d", r.newestParkedOrder, order)
	}
	r.unparkClaimParts()
	r.mergeClaimParts()
	all := slices.Concat(r.held, r.waiters)
	slices.SortFunc(all, func(a, b *Claim) int { return cmp.Compare(a.Order, b.Order) })
	for i, c := range all {
		if c.Order == 0 || c.Order > order || (i > 0 && all[i-1].Order == c.Order) {
			return fmt.Errorf("claim %d of session %d has the place %d of %d", c.ID.Sequence, c.ID.Session, c.Order, order)
		}
		if t.Find(c.ID) != nil {
			return fmt.Errorf("claim %d of session %d stands twice", c.ID.Sequence, c.ID.Session)
		}
		t.add(c)
	}
	var several []*Lock
	for _, c := range r.held {
		if c.Hold != nil && c.Hold.Max > 0 {
			c.Deadline = c.Hold.GrantedAt + c.Hold.Max
			t.deadlines.Push(c)
		}
		for i := range c.parts {
			p := &c.parts[i]
			switch len(p.lock.holders) {
			case 0:
				t.lockedCount++
			case 1:
				several = append(several, p.lock)
			}
			p.lock.addHolder(p)
		}
	}
	for _, l := range several {
		slices.SortFunc(l.holders, func(a, b *claimPart) int { return cmp.Compare(a.claim.Token, b.claim.Token) })
	}
	for _, l := range r.locksWithRows {
		if l.unwrittenHolders != 0 {
			return fmt.Errorf("lock %q has %d rows of holders, its record counts %d",
				l.Name, len(l.holders), len(l.holders)-int(l.unwrittenHolders))
		}
	}
	for _, g := range r.lost {
		if i := slices.IndexFunc(g.Items, func(it Item) bool { return t.byName[it.Name] == nil }); i >= 0 {
			return fmt.Errorf("lost grant %d keeps a place in lock %q, which has no record", g.Token, g.Items[i].Name)
		}
		t.addLost(g)
	}
	slices.SortStableFunc(r.waiters, func(a, b *Claim) int { return cmp.Compare(a.Rank, b.Rank) })
	for _, c := range r.waiters {
		t.enqueue(c)
		t.setGrace(c, r.gracePeriods[c])
		c.markStale()
		if c.Deadline != 0 {
			t.deadlines.Push(c)
		}
	}
	return nil
}

// mergeClaimParts reassembles each granted multi-lock claim from the parts found in the records of its locks.
func (r *Restorer) mergeClaimParts() {
	slices.SortFunc(r.held, func(a, b *Claim) int {
		if a.Order != b.Order {
			return cmp.Compare(a.Order, b.Order)
		}
		return cmp.Compare(a.parts[0].item.Name, b.parts[0].item.Name)
	})
	whole := r.held[:0]
	for _, c := range r.held {
		if n := len(whole); n > 0 && whole[n-1].Order == c.Order && whole[n-1].ID == c.ID {
			first, p := whole[n-1], c.parts[0]
			p.claim = first
			if c.primaryIndex > 0 {
				first.primaryIndex, first.Predecessor = uint8(len(first.parts)), c.Predecessor
			}
			first.parts = append(first.parts, p)
			continue
		}
		c.primaryIndex = 0
		whole = append(whole, c)
	}
	clear(r.held[len(whole):])
	r.held = whole
}
