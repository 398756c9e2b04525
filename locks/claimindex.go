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

	byID      map[ClaimID]*Claim
	bySession map[sessions.ID]sessionClaims
}

// sessionClaims is the linked list of one session's claims, in order of acceptance.
type sessionClaims struct {
	first, last   *Claim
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
	l.count++
	l.itemCount += int32(len(c.parts))
	if c.Granted() {
		l.heldItemCount += int32(len(c.parts))
	}
	s.bySession[c.ID.Session] = l
	s.reportCount(c, 1)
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
	s.reportCount(c, -1)
	delete(s.byID, c.ID)
	l := s.bySession[c.ID.Session]
	if c.prevInSession != nil {
		c.prevInSession.nextInSession = c.nextInSession
	} else {
		l.first = c.nextInSession
	}
	if c.nextInSession != nil {
		c.nextInSession.prevInSession = c.prevInSession
	} else {
		l.last = c.prevInSession
	}
	c.prevInSession, c.nextInSession = nil, nil
	l.itemCount -= int32(len(c.parts))
	if c.Granted() {
		l.heldItemCount -= int32(len(c.parts))
	}
	l.count--
	if l.count == 0 {
		delete(s.bySession, c.ID.Session)
	} else {
		s.bySession[c.ID.Session] = l
	}
}

// reportCount calls the Count hook for a claim that is added (by is 1) or removed (by is -1).
func (s *claimIndex) reportCount(c *Claim, by int) {
	switch {
	case s.Count == nil:
	case c.Granted():
		s.Count(c.ID.Session, by*len(c.parts), 0)
	default:
		s.Count(c.ID.Session, 0, by*len(c.parts))
	}
}

// Find returns the waiting or granted claim with the ID, or nil.
func (s *claimIndex) Find(id ClaimID) *Claim { return s.byID[id] }

// Claims calls f for each claim of a session in order of acceptance.
func (s *claimIndex) Claims(id sessions.ID, f func(*Claim)) {
	for c := s.bySession[id].first; c != nil; c = c.nextInSession {
		f(c)
	}
}

// Oldest returns a session's oldest claims, just enough to cover the given number of items, or all claims if they cover fewer.
func (s *claimIndex) Oldest(id sessions.ID, items int) (l []*Claim) {
	for c := s.bySession[id].first; c != nil && items > 0; c = c.nextInSession {
		l = append(l, c)
		items -= len(c.parts)
	}
	return l
}

// Items returns the total number of locks that a session holds or waits for.
func (s *claimIndex) Items(id sessions.ID) int { return int(s.bySession[id].itemCount) }

// HeldBy returns how many locks a session holds.
func (s *claimIndex) HeldBy(id sessions.ID) int { return int(s.bySession[id].heldItemCount) }
