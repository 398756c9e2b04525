package locks

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// A claim can name the grants that its caller keeps while it waits. Callers that wait for each other's grants in a circle
// would wait for ever, so the claim that would close the circle is refused. It is always the newest one: what others wait
// for, and keep, was settled when they claimed.
//
// The search does not go through claims that end by themselves, because they wait for a limited time, and through those for
// any of several locks. Of permits it knows only holders without whose permits there are not enough. From level 5 on it
// follows only holders, because a cycle through a place in a queue is resolved by passing.

// MaxUnder is how many grants of its caller a claim can name.
const MaxUnder = 64

// Bounds of the search for a circle: looking at a holder or waiter costs 1, and following what a caller waits for
// costs followed. A claim with a longer search waits.
const (
	maxSearch = 10_000
	followed  = 10
)

// callers knows of claims that wait under other grants.
type callers struct {
	keeps map[*Claim][]Token // the grants that the caller of a waiting claim keeps
	waits map[Token][]*Claim // the reverse, in order of acceptance
}

func (s *callers) addCaller(c *Claim, under []Token) {
	if len(under) == 0 {
		return
	}
	if s.keeps == nil {
		s.keeps, s.waits = map[*Claim][]Token{}, map[Token][]*Claim{}
	}
	s.keeps[c] = under
	for _, t := range under {
		s.waits[t] = append(s.waits[t], c)
	}
}

// forgetCaller is for a claim that waits no more.
func (s *callers) forgetCaller(c *Claim) {
	if len(s.keeps) == 0 {
		return
	}
	for _, t := range s.keeps[c] {
		if left := slices.DeleteFunc(s.waits[t], func(o *Claim) bool { return o == c }); len(left) > 0 {
			s.waits[t] = left
		} else {
			delete(s.waits, t)
		}
	}
	delete(s.keeps, c)
}

// Wait is a claim that the holder of a lock waits for.
type Wait struct {
	*Claim
	// Under: its caller keeps the holder's grant meanwhile. Otherwise it is only known to be of the same session.
	Under bool
}

// maxLookBack is how many of the newest claims of a session Awaited looks at.
const maxLookBack = 64

// Awaited returns up to most claims that a holder waits for: those that were made under its grant or, if there are none, the newest
// ones of its session for other locks.
func (t *Table) Awaited(holder *Claim, most int) (l []Wait) {
	for _, c := range t.waits[holder.Token][:min(most, len(t.waits[holder.Token]))] {
		l = append(l, Wait{c, true})
	}
	if len(l) > 0 {
		return l
	}
	c := t.bySession[holder.ID.Session].last
	for i := 0; c != nil && i < maxLookBack && len(l) < most; i, c = i+1, c.elder {
		if !c.Granted() && c.First() != holder.First() {
			l = append(l, Wait{Claim: c})
		}
	}
	return l
}

// Link is a lock in a circle, with the session that is in the way there.
type Link struct {
	Name    Name
	Session sessions.ID
	Labels  sessions.Labels
	Awaits  bool // the session does not hold the lock, but is ahead in its queue
	Own     bool // the caller of the new claim holds the lock itself; the last link
}

// Who says in words who is in the way.
func (l *Link) Who() string {
	if l.Own {
		return "held by the caller"
	}
	who := fmt.Sprintf("held by session %d", l.Session)
	if l.Awaits {
		who = fmt.Sprintf("session %d is ahead in line", l.Session)
	}
	for _, label := range l.Labels {
		who += fmt.Sprintf(", %s=%s", label.Key, label.Value)
	}
	return who
}

// Append encodes the link.
func (l *Link) Append(b []byte) []byte {
	b = record.AppendString(b, l.Name)
	b = record.AppendUint(b, l.Session)
	b = l.Labels.Append(b)
	return record.AppendBool(record.AppendBool(b, l.Awaits), l.Own)
}

// ReadLink reads what Append wrote.
func ReadLink(r *record.Reader) Link {
	return Link{Name: Name(r.String()), Session: sessions.ID(r.Uint()), Labels: sessions.ReadLabels(r), Awaits: r.Bool(), Own: r.Bool()}
}

// search looks for a circle that a new claim would close.
type search struct {
	t     *Table
	under []Token
	left  int // of maxSearch
	// holdersOnly: the search ignores the waiters ahead of a claim.
	holdersOnly bool
	// reached has the claims that were reached, the new one first; next is the index of the one to go on from.
	reached []reached
	next    int
	known   map[*Claim]bool
}

// reached is a claim that the new one waits for.
type reached struct {
	claim *Claim // nil: the new one
	from  int    // index of the claim that waits for it
	by    Link   // where that one does
}

// circle returns the circle that a request would close if it waited; nil: there is none.
func (t *Table) circle(at Step, q *Request) []Link {
	if len(q.Under) == 0 || q.Any || q.Try || t.Free(q) {
		return nil
	}
	s := &search{t: t, under: q.Under, left: maxSearch, holdersOnly: at.Level5, reached: make([]reached, 1, 8), known: map[*Claim]bool{}}
	for _, it := range q.Items {
		if l := t.byName[it.Name]; l != nil {
			if own := s.look(l, it, l.tail); own != nil {
				return s.links(*own)
			}
		}
	}
	for s.next = 1; s.next < len(s.reached) && s.left > 0; s.next++ {
		s.left -= followed
		c := s.reached[s.next].claim
		for i := range c.parts {
			p := &c.parts[i]
			if own := s.look(p.lock, p.item, p.prev); own != nil {
				return s.links(*own)
			}
		}
	}
	return nil
}

// look goes through what keeps a lock from a claim: the holders, and all that wait up to ahead. It returns the link that
// closes the circle, if it finds one.
func (s *search) look(l *Lock, it Item, ahead *part) (own *Link) {
	wanted := wish{}
	wanted.add(it)
	for p := ahead; p != nil && s.left > 0 && !s.holdersOnly; p = p.prev {
		s.left--
		if p.claim.any || p.claim.Deadline != 0 {
			continue
		}
		if len(p.claim.parts) > 1 {
			// It may wait for another lock. What is ahead of it is looked at from there.
			s.reach(p.claim, Link{Name: l.Name, Session: p.claim.ID.Session, Labels: p.claim.Labels, Awaits: true})
			break
		}
		wanted.add(p.item)
	}
	for _, p := range l.holders {
		if s.left--; s.left < 0 {
			return nil
		}
		if !wanted.excludes(p.item) {
			continue
		}
		by := Link{Name: l.Name, Session: p.claim.ID.Session, Labels: p.claim.Labels}
		if slices.Contains(s.under, p.claim.Token) {
			by.Own = true
			return &by
		}
		for _, c := range s.t.waits[p.claim.Token] {
			if !c.any && c.Deadline == 0 {
				s.reach(c, by)
			}
		}
	}
	return nil
}

func (s *search) reach(c *Claim, by Link) {
	if !s.known[c] {
		s.known[c] = true
		s.reached = append(s.reached, reached{c, s.next, by})
	}
}

// links is the way from the new claim to the claim at next, and the last link.
func (s *search) links(last Link) []Link {
	way := []Link{last}
	for i := s.next; i > 0; i = s.reached[i].from {
		way = append(way, s.reached[i].by)
	}
	slices.Reverse(way)
	return way
}

// wish is how several claims want a lock, of which each has to be granted.
type wish struct {
	exclusive, shared bool
	permits, capacity uint32 // the most that one wants
}

func (w *wish) add(it Item) {
	w.exclusive = w.exclusive || it.Mode == Exclusive
	w.shared = w.shared || it.Mode == Shared
	w.permits, w.capacity = max(w.permits, it.Permits), max(w.capacity, it.Capacity)
}

// excludes reports whether one of the claims cannot be granted as long as the lock is held so.
func (w *wish) excludes(held Item) bool {
	switch {
	case w.exclusive || held.Mode == Exclusive || w.shared && held.Mode == Permits:
		return true
	case w.permits > 0:
		return held.Mode == Shared || held.Permits > w.capacity-w.permits
	}
	return false
}
