package locks

import (
	"slices"

	"github.com/conch-lock/conch/sessions"
)

// claimIndex indexes claims by ID and by session.
type claimIndex struct {
	// Count, if not nil, is called with each change in the number of locks that a session holds and the number of locks that it
	// waits for.
	Count func(id sessions.ID, held, waiting int)

	byID      map[ClaimID]*Claim // lacks the claims of parked locks, so look a claim up with Table.Find
	bySession map[sessions.ID]sessionClaims
}

// sessionClaims has the claims of one session. Each claim is in one of two lists, which are both in order of acceptance.
type sessionClaims struct {
	first, last   *Claim     // the linked list of the claims that were never parked
	refs          *claimRefs // the other claims; may be nil
	count         int32
	itemCount     int32 // number of locks in all claims of the session
	heldItemCount int32 // number of locks in the session's granted claims
}

func newClaimIndex() claimIndex {
	return claimIndex{byID: map[ClaimID]*Claim{}, bySession: map[sessions.ID]sessionClaims{}}
}

// add appends a claim to the list of its session. During a restore, the claim may already be granted.
func (s *claimIndex) add(c *Claim) {
	s.byID[c.ID] = c
	l := s.bySession[c.ID.Session]
	c.prevInSession = l.last
	if c.prevInSession != nil {
		c.prevInSession.nextInSession = c
		if slices.Equal(c.Labels, c.prevInSession.Labels) {
			c.Labels = c.prevInSession.Labels // share equal labels within a session to save memory
		}
	} else {
		l.first = c
	}
	l.last = c
	held, waiting := c.itemCounts()
	s.countAdded(c.ID.Session, l, held, waiting)
}

// countAdded counts a new claim that holds or waits for so many locks, and stores l as the claims of the session.
func (s *claimIndex) countAdded(id sessions.ID, l sessionClaims, held, waiting int) {
	l.count++
	l.itemCount += int32(held + waiting)
	l.heldItemCount += int32(held)
	s.bySession[id] = l
	if s.Count != nil {
		s.Count(id, held, waiting)
	}
}

// itemCounts returns how many locks the claim holds, and how many it waits for.
func (c *Claim) itemCounts() (held, waiting int) {
	if c.Granted() {
		return len(c.parts), 0
	}
	return 0, len(c.parts)
}

// countGranted updates the session's counters when a waiting claim is granted.
func (s *claimIndex) countGranted(c *Claim) {
	l := s.bySession[c.ID.Session]
	l.heldItemCount += int32(len(c.parts))
	s.bySession[c.ID.Session] = l
	if s.Count != nil {
		s.Count(c.ID.Session, len(c.parts), -len(c.parts))
	}
}

// remove removes a claim from both indexes.
func (s *claimIndex) remove(c *Claim) {
	held, waiting := c.itemCounts()
	if s.Count != nil {
		s.Count(c.ID.Session, -held, -waiting)
	}
	delete(s.byID, c.ID)
	l := s.bySession[c.ID.Session]
	if c.flags&hasRef != 0 {
		l.refs.remove(c.ID.Sequence)
		c.flags &^= hasRef
	} else {
		l.unlink(c)
	}
	l.itemCount -= int32(held + waiting)
	l.heldItemCount -= int32(held)
	l.count--
	if l.count == 0 {
		delete(s.bySession, c.ID.Session)
	} else {
		s.bySession[c.ID.Session] = l
	}
}

// unlink removes a claim from the linked list.
func (s *sessionClaims) unlink(c *Claim) {
	if c.prevInSession != nil {
		c.prevInSession.nextInSession = c.nextInSession
	} else {
		s.first = c.nextInSession
	}
	if c.nextInSession != nil {
		c.nextInSession.prevInSession = c.prevInSession
	} else {
		s.last = c.prevInSession
	}
	c.prevInSession, c.nextInSession = nil, nil
}

// Items returns the total number of locks that a session holds or waits for.
func (s *claimIndex) Items(id sessions.ID) int { return int(s.bySession[id].itemCount) }

// HeldBy returns how many locks a session holds.
func (s *claimIndex) HeldBy(id sessions.ID) int { return int(s.bySession[id].heldItemCount) }
