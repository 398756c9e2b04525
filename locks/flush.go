package locks

// Sink takes what a step changed.
type Sink interface {
	// Lock is called for each lock whose record changed, in the order of the
	// first change.
	Lock(*Lock)
	// Granted is called for each claim that had waited and is granted now.
	Granted(*Claim)
	// Wanted is called for each holder of a lock whose queue was empty, and has a claim now.
	Wanted(*Claim)
	// Queue and Settle write and remove the rows of waiting claims. The row is
	// used again afterwards.
	Queue(order uint64, row []byte)
	Settle(order uint64)
}

// Flush hands over what the step changed and forgets locks that became idle.
func (t *Table) Flush(to Sink) {
	t.untouch()
	if t.Seen != nil {
		t.show()
	}
	for _, l := range t.changed {
		to.Lock(l)
		l.changed = false
		l.earlier, l.over = nil, false
		l.recalled = !l.free()
	}
	for _, c := range t.queued {
		c.fresh = false
		if c.Granted() || t.byID[c.ID] != c {
			continue
		}
		t.writeRow(to, c)
		c.markStale()
		c.wanted(to)
	}
	for _, c := range t.rewritten {
		if !c.Granted() && t.byID[c.ID] == c {
			t.writeRow(to, c)
		}
	}
	clear(t.rewritten)
	t.rewritten = t.rewritten[:0]
	for _, c := range t.granted {
		to.Granted(c)
	}
	for _, o := range t.settled {
		to.Settle(o)
	}
	for _, l := range t.changed {
		t.forget(l)
	}
	for _, l := range t.emptied {
		t.forget(l)
	}
	clear(t.emptied)
	t.emptied = t.emptied[:0]
	clear(t.changed)
	clear(t.queued)
	clear(t.granted)
	t.changed, t.queued, t.granted, t.settled = t.changed[:0], t.queued[:0], t.granted[:0], t.settled[:0]
}

// writeRow hands over the row of a waiting claim.
func (t *Table) writeRow(to Sink, c *Claim) {
	t.row = c.append(t.row[:0], waiting{t.keeps[c], t.graces[c]})
	to.Queue(c.Order, t.row)
}

// show calls Seen with the locks that the step changed.
func (t *Table) show() {
	for _, l := range t.changed {
		t.Seen(l.Name)
	}
	for _, c := range t.queued {
		for i := range c.parts {
			t.Seen(c.parts[i].item.Name)
		}
	}
	for _, l := range t.emptied {
		t.Seen(l.Name)
	}
}

// markStale notes that the store may drop the record of a free lock while the claim waits
// for its other locks.
func (c *Claim) markStale() {
	for i := range c.parts {
		l := c.parts[i].lock
		l.recalled = !l.free()
	}
}

// untouch forgets the locks of a claim that was granted at once, which makes no other one grantable.
func (t *Table) untouch() {
	for _, l := range t.touched {
		l.touched = false
	}
	clear(t.touched)
	t.touched = t.touched[:0]
}

func (t *Table) forget(l *Lock) {
	if l.idle() && t.byName[l.Name] == l {
		delete(t.byName, l.Name)
	}
}
