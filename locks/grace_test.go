package locks

import (
	"slices"

	"github.com/conch-lock/conch/sessions"
)

// blockingCachedLocks lists the cached locks for which a new claim with a short wait gets a grace period.
func (m *model) blockingCachedLocks(c *modelClaim) (names []Name) {
	if !m.level5 || c.Wait == 0 || c.Wait >= MaxGrace {
		return nil
	}
	for _, it := range c.Items {
		holders, waiters := m.claimsOn(it.Name)
		switch {
		case m.isAvailable(c, it):
		case len(holders) > 0 && m.delayed[it.Name] == 0 &&
			!slices.ContainsFunc(holders, func(h *modelClaim) bool { return h.tokens == 1 }) &&
			(len(waiters) == 0 || slices.Contains(waiters[len(waiters)-1].pending, it.Name)):
			names = append(names, it.Name)
		case !c.Any:
			return nil
		}
	}
	return names
}

// endGrace ends the grace periods that wait for lock n, because the lock will not be returned soon.
func (m *model) endGrace(n Name, now sessions.Time) {
	_, waiters := m.claimsOn(n)
	for _, c := range waiters {
		if i := slices.Index(c.pending, n); i >= 0 {
			c.pending = slices.Delete(c.pending, i, i+1)
			if !c.Any || len(c.pending) == 0 {
				c.pending, c.deadline = nil, min(c.deadline, max(c.ownDeadline, now))
			}
		}
	}
}

// endGraces ends the grace periods for the locks whose holder now has a single token instead of a block of tokens.
func (m *model) endGraces(now sessions.Time) {
	for _, n := range testNames {
		if holders, _ := m.claimsOn(n); slices.ContainsFunc(holders, func(h *modelClaim) bool { return h.tokens == 1 }) {
			m.endGrace(n, now)
		}
	}
}

// reportInUse makes the holder of a cached lock report that the lock is in use.
func (w *modelHarness) reportInUse() {
	if c := w.drawClaim(func(c *modelClaim) bool { return c.tokens > 1 }); c != nil {
		w.table.InUse(w.nextStep(), w.table.Find(c.ID))
		w.model.endGrace(c.Items[0].Name, w.now)
	}
}
