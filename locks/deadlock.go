package locks

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// A claim can list the grants that its caller holds while the claim waits. Callers that wait for each other's grants in a cycle
// would deadlock, so the claim that would close the cycle is rejected. That is always the newest claim, because what the other
// callers hold and wait for was fixed when they made their claims.
//
// The search skips claims with a timeout, which end by themselves, and claims for any of several locks. For a semaphore, it
// follows only the holders without whose permits the claim cannot be granted. From level 5 on it follows only holders, because a
// cycle through a queue position is resolved by passing (see passing.go).

// MaxEnclosingGrants is the maximum number of already held grants that a claim can list in Request.Under.
const MaxEnclosingGrants = 64

// These constants limit the cost of deadlock detection. Examining a holder or waiter costs 1, and following an edge of the
// wait-for graph costs edgeCost. If the search exceeds maxSearchCost, the claim is queued.
const (
	maxSearchCost = 10_000
	edgeCost      = 10
)

// nestedClaims indexes the waiting claims whose callers already hold other grants.
type nestedClaims struct {
	enclosingGrants map[*Claim][]Token // for each waiting claim, the grants that its caller holds
	waitersByGrant  map[Token][]*Claim // for each grant, the claims that its holder waits for, in order of acceptance
}

func (s *nestedClaims) addNested(c *Claim, under []Token) {
	if len(under) == 0 {
		return
	}
	if s.enclosingGrants == nil {
		s.enclosingGrants, s.waitersByGrant = map[*Claim][]Token{}, map[Token][]*Claim{}
	}
	s.enclosingGrants[c] = under
	for _, t := range under {
		s.waitersByGrant[t] = append(s.waitersByGrant[t], c)
	}
}

// removeNested removes a claim that no longer waits from the index.
func (s *nestedClaims) removeNested(c *Claim) {
	if len(s.enclosingGrants) == 0 {
		return
	}
	for _, t := range s.enclosingGrants[c] {
		if left := slices.DeleteFunc(s.waitersByGrant[t], func(o *Claim) bool { return o == c }); len(left) > 0 {
			s.waitersByGrant[t] = left
		} else {
			delete(s.waitersByGrant, t)
		}
	}
	delete(s.enclosingGrants, c)
}

// Wait is a claim that the holder of a lock waits for.
type Wait struct {
	*Claim
	// Under is true if the claim's caller is known to hold the holder's grant while it waits. If false, the claim merely belongs
	// to the same session.
	Under bool
}

// maxScannedClaims is how many of a session's newest claims Awaited examines.
const maxScannedClaims = 64

// Awaited returns up to limit claims that a holder is waiting for. These are the claims made under the holder's grant or, if
// there are none, its session's newest waiting claims for other locks.
func (t *Table) Awaited(holder *Claim, limit int) (l []Wait) {
	for _, c := range t.waitersByGrant[holder.Token][:min(limit, len(t.waitersByGrant[holder.Token]))] {
		l = append(l, Wait{c, true})
	}
	if len(l) > 0 {
		return l
	}
	s := t.bySession[holder.ID.Session]
	for i, c := 0, s.last; c != nil && len(l) < limit; i, c = i+1, c.prevInSession {
		if i+s.refs.countNewer(c.Order, maxScannedClaims) >= maxScannedClaims {
			break
		}
		if !c.Granted() && c.FirstName() != holder.FirstName() {
			l = append(l, Wait{Claim: c})
		}
	}
	return l
}

// Link is one edge of a deadlock cycle: a lock, and the session that blocks it.
type Link struct {
	Name    Name
	Session sessions.ID
	Labels  sessions.Labels
	Awaits  bool // the session does not hold the lock, but is ahead in the lock's queue
	Own     bool // the caller of the new claim holds the lock itself; set only on the last link
}

// Who describes the blocking session for an error message.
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

// ReadLink decodes a link that was encoded by [Link.Append].
func ReadLink(r *record.Reader) Link {
	return Link{Name: Name(r.String()), Session: sessions.ID(r.Uint()), Labels: sessions.ReadLabels(r), Awaits: r.Bool(), Own: r.Bool()}
}

// cycleSearch is a breadth-first search for a deadlock cycle that a new claim would close.
type cycleSearch struct {
	t            *Table
	callerGrants []Token
	budget       int // the unspent part of maxSearchCost
	// holdersOnly makes the search ignore the waiters ahead of a claim.
	holdersOnly bool
	// queue is the search queue, which starts with the new claim. next is the index of the node being expanded.
	queue   []searchNode
	next    int
	visited map[*Claim]bool
}

// searchNode is a claim that the new claim waits for, directly or indirectly.
type searchNode struct {
	claim  *Claim // nil for the new claim itself
	parent int    // index of the node that waits for this claim
	via    Link   // the lock at which the parent waits for this claim
}

// findCycle returns the deadlock cycle that the request would close if it waited, or nil.
func (t *Table) findCycle(at Step, q *Request) []Link {
	if len(q.Under) == 0 || q.Any || q.Try || t.Free(q) {
		return nil
	}
	s := &cycleSearch{
		t:            t,
		callerGrants: q.Under,
		budget:       maxSearchCost,
		holdersOnly:  at.Level5,
		queue:        make([]searchNode, 1, 8),
		visited:      map[*Claim]bool{},
	}
	for _, it := range q.Items {
		if l := t.Get(it.Name); l != nil {
			if own := s.visitBlockers(l, it, l.tail); own != nil {
				return s.buildCycle(*own)
			}
		}
	}
	for s.next = 1; s.next < len(s.queue) && s.budget > 0; s.next++ {
		s.budget -= edgeCost
		c := s.queue[s.next].claim
		for i := range c.parts {
			p := &c.parts[i]
			if own := s.visitBlockers(p.lock, p.item, p.prev); own != nil {
				return s.buildCycle(*own)
			}
		}
	}
	return nil
}

// visitBlockers visits everything that keeps a claim from the lock l: the holders, and the waiters up to and including ahead. It
// returns the link that closes the cycle, or nil.
func (s *cycleSearch) visitBlockers(l *Lock, it Item, ahead *claimPart) (own *Link) {
	wanted := lockDemand{}
	wanted.add(l.Effective(it))
	for p := ahead; p != nil && s.budget > 0 && !s.holdersOnly; p = p.prev {
		s.budget--
		if p.claim.anyOf || p.claim.Deadline != 0 {
			continue
		}
		if len(p.claim.parts) > 1 {
			// This waiter may be blocked by another lock. The waiters ahead of it are visited when its node is expanded.
			s.enqueue(p.claim, Link{Name: l.Name, Session: p.claim.ID.Session, Labels: p.claim.Labels, Awaits: true})
			break
		}
		wanted.add(l.Effective(p.item))
	}
	for _, p := range l.holders {
		s.budget--
		if s.budget < 0 {
			return nil
		}
		if !wanted.conflictsWith(p.item) {
			continue
		}
		by := Link{Name: l.Name, Session: p.claim.ID.Session, Labels: p.claim.Labels}
		if slices.Contains(s.callerGrants, p.claim.Token) {
			by.Own = true
			return &by
		}
		for _, c := range s.t.waitersByGrant[p.claim.Token] {
			if !c.anyOf && c.Deadline == 0 {
				s.enqueue(c, by)
			}
		}
	}
	return nil
}

func (s *cycleSearch) enqueue(c *Claim, by Link) {
	if !s.visited[c] {
		s.visited[c] = true
		s.queue = append(s.queue, searchNode{c, s.next, by})
	}
}

// buildCycle returns the path from the new claim to the node being expanded, followed by the link last.
func (s *cycleSearch) buildCycle(last Link) []Link {
	way := []Link{last}
	for i := s.next; i > 0; i = s.queue[i].parent {
		way = append(way, s.queue[i].via)
	}
	slices.Reverse(way)
	return way
}

// lockDemand summarizes the modes in which several queued claims want one lock. All of these claims must be granted in turn.
type lockDemand struct {
	exclusive, shared bool
	permits, capacity uint32 // the largest values among the claims
}

func (w *lockDemand) add(it Item) {
	w.exclusive = w.exclusive || it.Mode == Exclusive
	w.shared = w.shared || it.Mode == Shared
	w.permits, w.capacity = max(w.permits, it.Permits), max(w.capacity, it.Capacity)
}

// conflictsWith reports whether a holder of the item held blocks at least one of the summarized claims.
func (w *lockDemand) conflictsWith(held Item) bool {
	switch {
	case w.exclusive || held.Mode == Exclusive || (w.shared && held.Mode == Permits):
		return true
	case w.permits > 0:
		return held.Mode == Shared || held.Permits > w.capacity-w.permits
	}
	return false
}
