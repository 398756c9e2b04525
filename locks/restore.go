package locks

import (
	"cmp"
	"fmt"
	"slices"
)

// Restorer puts a table back from its records and rows.
type Restorer struct {
	t    *Table
	held []*Claim // a part for each holder of a lock; Finish puts those of a claim together
	rows []*Claim
	rec  Record // used again for every record

	graces map[*Claim]grace // of the rows that have one
	apart  []*Lock          // whose holders have rows
}

// NewRestorer fills an empty table, which is to have about so many locks.
func NewRestorer(t *Table, locks int) *Restorer {
	t.byName, t.byID = make(map[Name]*Lock, locks), make(map[ClaimID]*Claim, locks)
	return &Restorer{t: t, held: make([]*Claim, 0, locks), graces: map[*Claim]grace{}}
}

// Lock takes the newest record of a lock, in order of names.
func (r *Restorer) Lock(n Name, data []byte) error {
	if err := r.rec.Read(data); err != nil {
		return fmt.Errorf("lock %q: %w", n, err)
	}
	r.Record(n, &r.rec)
	return nil
}

// Record is Lock for a record that was read already, and may be used again.
func (r *Restorer) Record(n Name, rec *Record) {
	if rec.Free() && rec.Delayed == 0 {
		return
	}
	l := newLock(n)
	l.token, l.last, l.delayed, l.recalled = rec.Token, rec.Last, rec.Delayed, true
	r.t.byName[n] = l
	if l.delayed != 0 {
		r.t.delays.Push(l)
		r.t.setSurplus(l, rec.Surplus)
	}
	if rec.Apart > 0 {
		l.rows, l.unwritten = true, int32(-rec.Apart)
		r.apart = append(r.apart, l)
	}
	for i := range rec.Holders {
		r.hold(l, &rec.Holders[i])
	}
}

// Holder takes the row of a holder, after the records of all locks.
func (r *Restorer) Holder(n Name, row []byte) error {
	h, err := ReadHolder(row)
	if err != nil {
		return fmt.Errorf("lock %q: %w", n, err)
	}
	l := r.t.byName[n]
	if l == nil || !l.rows {
		return fmt.Errorf("lock %q: a row of its holder with token %d, which its record does not count", n, h.Token)
	}
	r.hold(l, &h)
	return nil
}

func (r *Restorer) hold(l *Lock, h *Holder) {
	c := &Claim{
		ID: h.Claim, Order: h.Order, Labels: h.Labels, Value: h.Value, Delay: h.Delay, Hold: h.Hold,
		Token: h.Token, Revision: h.Revision, Since: h.Since, Predecessor: h.Predecessor, due: -1,
	}
	if h.Kept {
		c.marks = hasBlock
	}
	if h.Primary {
		c.primary = 1 // assemble replaces it by the index
	}
	c.one[0] = part{claim: c, lock: l, item: Item{Name: l.Name, Mode: h.Mode, Permits: h.Permits, Capacity: h.Capacity}}
	c.parts = c.one[:]
	r.held = append(r.held, c)
}

// Claim takes the row of a waiting claim, in order of acceptance.
func (r *Restorer) Claim(order uint64, row []byte) error {
	_, err := r.Ranked(order, row, 0)
	return err
}

// Ranked is Claim for a claim with a rank, which is not in its row.
func (r *Restorer) Ranked(order uint64, row []byte, rank int64) (*Claim, error) {
	c, w, err := readClaim(order, row)
	if err != nil {
		return nil, err
	}
	if w.grace.pending != 0 {
		r.graces[c] = w.grace
	}
	r.t.addCaller(c, w.under)
	c.Rank = rank
	r.rows = append(r.rows, c)
	return c, nil
}

// Finish ties everything together. A session lists its claims in order of
// acceptance, a lock its holders in order of their tokens.
func (r *Restorer) Finish(order uint64) error {
	t := r.t
	t.order = order
	r.assemble()
	all := slices.Concat(r.held, r.rows)
	slices.SortFunc(all, func(a, b *Claim) int { return cmp.Compare(a.Order, b.Order) })
	for i, c := range all {
		if c.Order == 0 || c.Order > order || i > 0 && all[i-1].Order == c.Order {
			return fmt.Errorf("claim %d of session %d has the place %d of %d", c.ID.Sequence, c.ID.Session, c.Order, order)
		}
		t.add(c)
		if len(t.byID) != i+1 {
			return fmt.Errorf("claim %d of session %d stands twice", c.ID.Sequence, c.ID.Session)
		}
	}
	var several []*Lock
	for _, c := range r.held {
		if c.Hold != nil && c.Hold.Most > 0 {
			c.Deadline = c.Hold.Began + c.Hold.Most
			t.deadlines.Push(c)
		}
		for i := range c.parts {
			p := &c.parts[i]
			switch len(p.lock.holders) {
			case 0:
				t.locked++
			case 1:
				several = append(several, p.lock)
			}
			p.lock.hold(p)
		}
	}
	for _, l := range several {
		slices.SortFunc(l.holders, func(a, b *part) int { return cmp.Compare(a.claim.Token, b.claim.Token) })
	}
	for _, l := range r.apart {
		if l.unwritten != 0 {
			return fmt.Errorf("lock %q has %d rows of holders, its record counts %d", l.Name, len(l.holders), len(l.holders)-int(l.unwritten))
		}
	}
	slices.SortStableFunc(r.rows, func(a, b *Claim) int { return cmp.Compare(a.Rank, b.Rank) })
	for _, c := range r.rows {
		t.enqueue(c)
		t.setGrace(c, r.graces[c])
		c.markStale()
		if c.Deadline != 0 {
			t.deadlines.Push(c)
		}
	}
	return nil
}

// assemble joins the parts of claims that came from the records of their locks.
func (r *Restorer) assemble() {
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
			if c.primary > 0 {
				first.primary, first.Predecessor = uint8(len(first.parts)), c.Predecessor
			}
			first.parts = append(first.parts, p)
			continue
		}
		c.primary = 0
		whole = append(whole, c)
	}
	clear(r.held[len(whole):])
	r.held = whole
}
