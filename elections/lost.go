package elections

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// A leader that did not resign keeps its place as a [locks.LostGrant]. The election's record changes only with its leader, so the end
// of that wait writes no record unless a candidate is elected.

// TrackLost sets the hooks that [locks.Table] needs for lost grants.
func (t *Table) TrackLost(sessionOf func(sessions.ID) locks.HolderSession, store func(g *locks.LostGrant, removed bool)) {
	t.queues.SessionOf, t.queues.StoreLost = sessionOf, store
}

// Lost returns the former leader if it keeps its place. The list has at most one element.
func (e *Election) Lost() []*locks.LostGrant { return e.lock.Lost() }

// FindLost returns the lost leadership of election n with a token, or nil.
func (t *Table) FindLost(n locks.Name, token locks.Token) *locks.LostGrant {
	return t.queues.FindLost(n, token)
}

// LostBy returns the lost leaderships of a session. The caller must not modify the list.
func (t *Table) LostBy(id sessions.ID) []*locks.LostGrant { return t.queues.LostBy(id) }

// NewestLost is [locks.Table.NewestLost] for leaderships.
func (t *Table) NewestLost(yield func(*locks.LostGrant) bool) { t.queues.NewestLost(yield) }

// ConfirmStop removes a lost leadership whose leader has stopped, and elects the next candidate.
func (t *Table) ConfirmStop(at locks.Step, g *locks.LostGrant) {
	t.queues.ConfirmStop(at, g)
	t.syncLeader(at, t.byName[g.Items[0].Name])
}

// SkipDeadlines moves the deadlines of lost leaderships to the present, so that only their lock delays remain.
func (t *Table) SkipDeadlines(at locks.Step, grants []*locks.LostGrant) {
	changed := make([]*Election, len(grants))
	for i, g := range grants {
		changed[i] = t.byName[g.Items[0].Name]
	}
	t.queues.SkipDeadlines(at, grants)
	for _, e := range changed {
		t.syncLeader(at, e)
	}
}
