package webui

import (
	"time"

	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

const (
	// maxDisconnectedCandidates is how many of the sessions that have been disconnected longest are checked for a warning.
	maxDisconnectedCandidates = 256
	// maxExaminedClaims is how many of a session's oldest claims of each kind are searched for a grant that the viewer may see.
	maxExaminedClaims = 64
	// disconnectedScanInterval is how long all viewers share one result of [warnings.DisconnectedSessions], in cluster time. It is
	// shorter than the time before a warning, and so delays none.
	disconnectedScanInterval = 2000 * sessions.Millisecond
)

// disconnectedFor returns how long a session's client has been disconnected, or 0.
func (c *catalog) disconnectedFor(id sessions.ID) time.Duration {
	return time.Duration(c.m.DisconnectedFor(id)) * time.Microsecond
}

// disconnectedSince returns when a session's client disconnected, in Unix milliseconds, or 0 unless [advice.ShowsDisconnect].
func (c *catalog) disconnectedSince(id sessions.ID) int64 {
	if !advice.ShowsDisconnect(c.disconnectedFor(id)) {
		return 0
	}
	return c.wallMillis(c.m.Now() - c.m.DisconnectedFor(id))
}

// disconnectedHolders describes one grant of each disconnected session, because one command frees all grants of a session.
func (c *catalog) disconnectedHolders(part *Part) (list []warnings.DisconnectedHolder) {
	if c.m.Now() >= c.nextDisconnectedScan {
		c.disconnected = warnings.DisconnectedSessions(c.m, maxDisconnectedCandidates)
		c.nextDisconnectedScan = c.m.Now() + disconnectedScanInterval
	}
	for _, id := range c.disconnected {
		if h, ok := c.visibleGrant(id, part); ok {
			h.Session, h.For = id, c.disconnectedFor(id)
			list = append(list, h)
		}
	}
	return list
}

// visibleGrant describes a grant of a session that the viewer may see. It prefers current grants to lost grants, and elections to locks.
func (c *catalog) visibleGrant(id sessions.ID, part *Part) (h warnings.DisconnectedHolder, ok bool) {
	describe := func(kind int, name locks.Name, labels sessions.Labels) (isVisible bool) {
		h = warnings.DisconnectedHolder{Name: string(name), Host: truncateText(labelValue(labels, "host")), IsLeader: kind == kindElections}
		filter := part.nameFilter(kind)
		return filter == nil || filter.Has(h.Name)
	}
	for _, candidate := range c.m.Elections().Oldest(id, maxExaminedClaims) {
		if candidate.Granted() && describe(kindElections, candidate.Election, c.labelsOf(candidate.Claim)) {
			return h, true
		}
	}
	examined := 0
	for claim := range c.m.Locks().ClaimsOf(id) {
		if claim.Granted() && describe(kindLocks, claim.FirstName(), c.labelsOf(claim)) {
			return h, true
		}
		examined++
		if examined == maxExaminedClaims {
			break
		}
	}
	for _, table := range []struct {
		kind int
		lost []*locks.LostGrant
	}{{kindElections, c.m.Elections().LostBy(id)}, {kindLocks, c.m.Locks().LostBy(id)}} {
		for _, g := range table.lost[:min(len(table.lost), maxExaminedClaims)] {
			if describe(table.kind, g.Items[0].Name, g.Labels) {
				h.IsStopping, h.IsInDelay = true, g.Deadline <= c.m.Now()
				return h, true
			}
		}
	}
	return h, false
}
