package check

// checkAudit checks that no revision is missing, and that the revisions and version of each record follow from the record's changes.
func checkAudit(h *History, r *reporter) {
	if h.AuditFrom == 0 {
		return
	}
	type name struct {
		space Space
		key   string
	}
	now := map[name]*Change{}
	next := h.AuditFrom
	for i := range h.Audit {
		c := &h.Audit[i]
		r.countCase(changesReplayed)
		switch {
		case c.Revision > next || c.Revision+1 < next || (i == 0 && c.Revision != next):
			r.failf("revision %d comes instead of revision %d", c.Revision, next)
		}
		next = c.Revision + 1
		n := name{c.Space, c.Record.Key}
		was := now[n]
		if was != nil && was.Deleted {
			was = nil
		}
		if was != nil && was.Revision == c.Revision && c.Space != SpaceKeys {
			r.failf("revision %d changes %s %q twice", c.Revision, c.Space, c.Record.Key)
		}
		now[n] = c
		rec := c.Record
		if rec.Mod != c.Revision {
			r.failf("revision %d: the record of %s %q says that it was changed at revision %d", c.Revision, c.Space, rec.Key, rec.Mod)
		}
		switch {
		case c.Deleted && was == nil:
			r.failf("revision %d: %s %q was deleted but did not exist", c.Revision, c.Space, rec.Key)
		case c.Deleted:
		case was != nil && rec.Create == was.Record.Create:
			if rec.Version != was.Record.Version+1 {
				r.failf("revision %d: version %d of %s %q comes after version %d",
					c.Revision, rec.Version, c.Space, rec.Key, was.Record.Version)
			}
		case rec.Create != c.Revision || rec.Version != 1:
			r.failf("revision %d: %s %q begins with version %d, created at revision %d",
				c.Revision, c.Space, rec.Key, rec.Version, rec.Create)
		case was != nil && !was.isForgettable():
			r.failf("revision %d: %s %q was created but already existed", c.Revision, c.Space, rec.Key)
		}
	}
	if next != h.AuditTo+1 {
		r.failf("the audit ends with revision %d instead of revision %d", next-1, h.AuditTo)
	}
}

// isForgettable reports whether the record may disappear without a change. That is true for a lock without a holder and an election
// without a leader.
func (c *Change) isForgettable() bool {
	switch c.Space {
	case SpaceLocks:
		return c.Lock == nil || len(c.Lock.Holders) == 0
	case SpaceElections:
		return c.Election == nil || c.Election.Leader == nil
	}
	return false
}
