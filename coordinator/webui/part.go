package webui

// Part restricts the web UI to the names that an identity has permission to see.
type Part struct {
	// Version changes whenever the identity's permissions may have changed. The tab then reopens its stream.
	Version uint64
	// Locks, Elections and Sessions select the visible objects. Sessions are identified by [SessionName].
	Locks, Elections, Sessions Among
	// MaySeeJob reports whether the viewer may read a job's record. If it is nil, no job is visible.
	MaySeeJob func(name string) bool
	// IsOwnTeam reports whether an identity belongs to the viewer's team. If it is nil, none does.
	IsOwnTeam func(identity string) bool
}

// showsJob reports whether the viewer may see a job. A nil Part shows all jobs.
func (p *Part) showsJob(name string) bool {
	return p == nil || (p.MaySeeJob != nil && p.MaySeeJob(name))
}

// nameFilter returns the filter for the lists of a kind, or nil if all objects are visible. Restricted viewers get no list of
// key locks.
func (p *Part) nameFilter(kind int) *Among {
	if p == nil || kind >= numCountedKinds {
		return nil
	}
	return [...]*Among{&p.Locks, &p.Elections, &p.Sessions}[kind]
}

// list returns a reference to a list, restricted to the objects that the viewer may see.
func (p *Part) list(kind int, k Key) listRef {
	k.Among = p.nameFilter(kind)
	return listRef{kind, k}
}

// isTemporary reports whether a list has a search or a permission filter, and is therefore dropped when no tab uses it.
func (u listRef) isTemporary() bool { return u.key.hasFilter() || u.key.Among != nil }
