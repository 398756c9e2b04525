package check

import (
	"fmt"
	"slices"
)

// tenure is one grant in the audit, from its first revision to the revision that ended the grant.
type tenure struct {
	space   Space // SpaceLocks or SpaceElections.
	token   uint64
	session uint64
	names   []string
	item    map[string]Holder // The holder and its permits, by lock name.
	mode    Mode
	from    uint64
	to      uint64 // Zero if the tenure has not ended.
	ended   string // The reason for the end. Empty if the audit does not record the reason.
	term    uint64 // The term of a leader.
	value   string // The first value of a leader.
}

// describeHolderConflict explains why the holders cannot hold the lock together, or returns "". If shrunk is set, the holders predate
// a resize and may exceed the capacity.
func describeHolderConflict(l *Lock, shrunk bool) string {
	switch l.Mode {
	case Exclusive, "":
		if len(l.Holders) > 1 {
			return fmt.Sprintf("%d exclusive holders", len(l.Holders))
		}
	case Shared:
	case Permits:
		sum := 0
		for _, h := range l.Holders {
			if h.Permits < 1 {
				return fmt.Sprintf("session %d holds %d permits", h.Session, h.Permits)
			}
			sum += h.Permits
		}
		if sum > l.Capacity && !shrunk {
			return fmt.Sprintf("%d permits are held of %d", sum, l.Capacity)
		}
	default:
		return fmt.Sprintf("mode %q", l.Mode)
	}
	return ""
}

// tenureIndex holds every tenure in the audit.
type tenureIndex struct {
	byToken map[uint64]*tenure
	byName  map[string][]*tenure // Each list is ordered by the start of the tenures.
	list    []*tenure            // Ordered by the start of the tenures.
}

// indexTenures extracts the tenures from the audit, and passes contradictions to fail.
func indexTenures(h *History, fail func(format string, args ...any)) *tenureIndex {
	l := &tenureIndex{byToken: map[uint64]*tenure{}, byName: map[string][]*tenure{}}
	held := map[string]map[uint64]bool{} // The tokens of the holders, by lock.
	leads := map[string]uint64{}         // The token of the leader, by election.
	for i := range h.Audit {
		c := &h.Audit[i]
		name := c.Record.Key
		switch {
		case c.Space == SpaceLocks:
			now := map[uint64]bool{}
			var lock Lock
			if c.Lock != nil && !c.Deleted {
				lock = *c.Lock
			}
			granted := slices.ContainsFunc(lock.Holders, func(x Holder) bool { return !held[name][x.Token] })
			if why := describeHolderConflict(&lock, lock.Mode == Permits && !granted && h.mayBeResizedTo(name, lock.Capacity)); why != "" {
				fail("revision %d: lock %q: %s", c.Revision, name, why)
			}
			for _, x := range lock.Holders {
				if now[x.Token] {
					fail("revision %d: lock %q is held twice with token %d", c.Revision, name, x.Token)
				}
				now[x.Token] = true
				if held[name][x.Token] {
					l.checkHolderUnchanged(c, name, x, fail)
				} else {
					l.beginTenure(c, name, x, lock.Mode, fail)
				}
			}
			for token := range held[name] {
				if !now[token] {
					l.endTenure(token, c.Revision, reasonOf(lock.Ended, token))
				}
			}
			held[name] = now
		case c.Space == SpaceElections:
			var e Election
			if c.Election != nil && !c.Deleted {
				e = *c.Election
			}
			token := uint64(0)
			if e.Leader != nil {
				token = e.Leader.Token
			}
			if was := leads[name]; was != 0 && was != token {
				why := ""
				if e.Last != nil && e.Last.Token == was {
					why = e.Last.Ended
				}
				l.endTenure(was, c.Revision, why)
			}
			if token != 0 && leads[name] != token {
				l.beginTenure(c, name, Holder{Session: e.Leader.Session, Token: token}, Exclusive, fail)
				if t := l.byToken[token]; t != nil {
					t.term, t.value = e.Term, e.Leader.Value
				}
			}
			leads[name] = token
		}
	}
	return l
}

func reasonOf(ended []Tenure, token uint64) string {
	for _, t := range ended {
		if t.Token == token {
			return t.Ended
		}
	}
	return ""
}

// beginTenure records a new holder. One grant may cover several locks, which all change in the same revision.
func (l *tenureIndex) beginTenure(c *Change, name string, x Holder, mode Mode, fail func(string, ...any)) {
	if mode == "" {
		mode = Exclusive
	}
	t := l.byToken[x.Token]
	if t == nil {
		t = &tenure{space: c.Space, token: x.Token, session: x.Session, mode: mode, from: c.Revision, item: map[string]Holder{}}
		l.byToken[x.Token] = t
		l.list = append(l.list, t)
	} else if t.from != c.Revision || t.session != x.Session || t.space != c.Space {
		fail("token %d was granted to session %d at revision %d, and again, of %q, to session %d at revision %d",
			x.Token, t.session, t.from, name, x.Session, c.Revision)
		return
	}
	t.names = append(t.names, name)
	t.item[name] = x
	l.byName[name] = append(l.byName[name], t)
}

// checkHolderUnchanged checks that an existing holder keeps its session and permits.
func (l *tenureIndex) checkHolderUnchanged(c *Change, name string, x Holder, fail func(string, ...any)) {
	t := l.byToken[x.Token]
	if t == nil {
		return // beginTenure has already reported the contradiction.
	}
	if was := t.item[name]; was != x {
		fail("revision %d: the hold %+v of lock %q has become %+v", c.Revision, was, name, x)
	}
}

func (l *tenureIndex) endTenure(token, revision uint64, why string) {
	if t := l.byToken[token]; t != nil && t.to == 0 {
		t.to = revision
		if why != "" {
			t.ended = why
		}
	}
}

// ignoreFailure is the callback for callers of indexTenures that leave contradictions to checkTokens.
func ignoreFailure(string, ...any) {}
