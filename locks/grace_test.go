package locks

import (
	"slices"

	"github.com/conch-lock/conch/sessions"
)

// cachedInTheWay lists the cached locks for which a new claim with a short wait gets a grace period.
func (m *model) cachedInTheWay(c *modelClaim) (names []Name) {
	if !m.level5 || c.Wait == 0 || c.Wait >= MaxGrace {
		return nil
	}
	for _, it := range c.Items {
		holders, waiters := m.on(it.Name)
		switch {
		case m.available(c, it):
		case len(holders) > 0 && m.delayed[it.Name] == 0 && !slices.ContainsFunc(holders, func(h *modelClaim) bool { return h.tokens == 1 }) &&
			(len(waiters) == 0 || slices.Contains(waiters[len(waiters)-1].pending, it.Name)):
			names = append(names, it.Name)
		case !c.Any:
			return nil
		}
	}
	return names
}

// endGrace notes that a lock will not be returned soon.
func (m *model) endGrace(n Name, now sessions.Time) {
	_, waiters := m.on(n)
	for _, c := range waiters {
		if i := slices.Index(c.pending, n); i >= 0 {
			if c.pending = slices.Delete(c.pending, i, i+1); !c.Any || len(c.pending) == 0 {
				c.pending, c.deadline = nil, min(c.deadline, max(c.ownDeadline, now))
			}
		}
	}
}

// endGraces ends the grace periods for the locks that have got a holder without a block.
func (m *model) endGraces(now sessions.Time) {
	for _, n := range testNames {
		if holders, _ := m.on(n); slices.ContainsFunc(holders, func(h *modelClaim) bool { return h.tokens == 1 }) {
			m.endGrace(n, now)
		}
	}
}

// reportInUse has the holder of a cached lock report that it uses the lock.
func (w *world) reportInUse() {
	if c := w.some(func(c *modelClaim) bool { return c.tokens > 1 }); c != nil {
		w.table.InUse(w.step(), w.table.Find(c.ID))
		w.model.endGrace(c.Items[0].Name, w.now)
	}
}
