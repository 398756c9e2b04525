package locks

// A claim with Request.Any stands in the queues of all its locks and gets one of them. From then on it is a claim for that
// lock alone.

// pick leaves a request for one of several locks with the first one that is free, if there is one.
func (t *Table) pick(q *Request) {
	for i, it := range q.Items {
		if t.available(q, it) {
			q.Items, q.Any = q.Items[i:i+1], false
			return
		}
	}
}

// choose leaves a claim whose turn at a lock has come with that lock alone, if the lock admits it. The claim then
// stands in no queue.
func (t *Table) choose(c *Claim, l *Lock) bool {
	chosen := part{claim: c, lock: l}
	for i := range c.parts {
		if c.parts[i].lock == l {
			chosen.item = c.parts[i].item
		}
	}
	if !l.admits(chosen.item, c.weight()) {
		return false
	}
	t.setGrace(c, grace{})
	for i := range c.parts {
		p := &c.parts[i]
		p.lock.dequeue(p)
		if p.lock != l {
			t.touch(p.lock)
			t.emptied = append(t.emptied, p.lock)
		}
	}
	t.narrow(c)
	c.one[0] = chosen
	c.parts = c.one[:]
	return true
}

// narrow notes that a claim is about to lose all places in queues but one.
func (s *claims) narrow(c *Claim) {
	n := len(c.parts) - 1
	l := s.bySession[c.ID.Session]
	l.items -= int32(n)
	s.bySession[c.ID.Session] = l
	if s.Count != nil {
		s.Count(c.ID.Session, 0, -n)
	}
}

// Any reports whether the claim waits for one of several locks, whichever is free first.
func (c *Claim) Any() bool { return c.any }
