package webui

import (
	"slices"
	"strconv"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file has the detail views of one lock, election, session or host.

// lockDetails is the header of a lock's detail view.
type lockDetails struct {
	lockRow
	Found      bool `json:"found"` // the lock has a holder, a stopping holder or a waiter
	MayBreak   bool `json:"may"`   // the viewer may break the lock
	MayAcquire bool `json:"mayAcquire,omitempty"`

	FirstWaiter *waiterRow `json:"waiter,omitempty"` // the first connected waiter, on every page of the queue
}

// electionDetails is the header of an election's detail view.
type electionDetails struct {
	electionRow
	Found bool `json:"found"`
}

// sessionDetails is the header of a session's detail view.
type sessionDetails struct {
	sessionRow
	Found     bool      `json:"found"`
	AllLabels allLabels `json:"all,omitempty"`
	Identity  string    `json:"identity,omitempty"` // the identity that opened the session
}

// addLock adds a lock, its holders and one page of its queue to the frame.
func (p *UI) addLock(f *frame, t *tab) {
	name, q := locks.Name(t.request.Name), &t.request
	c := p.catalog
	row, found := c.lockRow(string(name))
	row.Name = string(name)
	may := t.mayPerform(BreakLock, string(name))
	details := lockDetails{lockRow: row, Found: found, MayBreak: may, MayAcquire: t.mayPerform(AcquireLock, string(name))}
	f.objects["lock"] = details
	holders, queue := &table{total: row.Holders}, &table{total: row.Waiting + row.Aside, firstRow: q.First}
	f.tables["holders"], f.tables["queue"] = holders, queue
	f.tables["stopping"] = &table{}
	if !found {
		return
	}
	l := c.m.Locks().Get(name)
	f.tables["stopping"] = c.stoppingTable(name, l.Lost(), q.Rows)
	l.Holding(func(h *locks.Claim, item locks.Item) bool {
		r := c.holderRow(h, item)
		r.MayBreak, r.Identity, r.Waits, r.OtherLocks = may, c.sessionOwner(t, h), c.holderWaits(t, h), t.otherLocks(h, name)
		holders.add(strconv.FormatUint(uint64(h.Token), 10), r)
		return len(holders.keys) < q.Rows
	})
	if queue.firstRow >= queue.total {
		queue.firstRow = max(0, queue.total-1) / q.Rows * q.Rows
	}
	place := 0
	l.Waiters(func(w *locks.Claim, item locks.Item) bool {
		place++
		if place == 1 && !w.IsAside() {
			details.FirstWaiter = new(c.lockWaiterRow(t, w, item))
			f.objects["lock"] = details
		}
		if place > queue.firstRow {
			queue.add(claimKey(w), c.lockWaiterRow(t, w, item))
		}
		return len(queue.keys) < q.Rows
	})
}

// lockWaiterRow describes a claim in the queue of the lock that item names.
func (c *catalog) lockWaiterRow(t *tab, w *locks.Claim, item locks.Item) waiterRow {
	r := c.waiterRow(t, w)
	r.Mode, r.Permits, r.OtherLocks, r.Any = item.Mode.String(), item.Permits, t.otherLocks(w, item.Name), w.Any()
	return r
}

func claimKey(c *locks.Claim) string {
	return sessionText(c.ID.Session) + "/" + strconv.FormatUint(uint64(c.ID.Sequence), 10)
}

// addElection adds an election and its first candidates to the frame.
func (p *UI) addElection(f *frame, t *tab) {
	c, name := p.catalog, t.request.Name
	row, found := c.electionRow(name)
	row.Name, row.MayHandOver = name, t.mayPerform(HandOver, name)
	f.objects["election"] = electionDetails{row, found}
	queue := &table{total: row.Waiting + row.Aside}
	f.tables["queue"] = queue
	f.tables["stopping"] = c.stoppingTable(locks.Name(name), c.lostLeaders(name), t.request.Rows)
	v, _ := c.m.Election(locks.Name(name), t.request.Rows)
	for _, s := range v.Candidates {
		r := c.waiterRow(t, s.Claim)
		r.Value, r.Priority, r.preemptionRow = valueText(s.Value), s.Priority, c.preemptionRow(s.Candidate, s.Preemptor)
		queue.add(claimKey(s.Claim), r)
	}
}

// addSession adds a session and its oldest claims to the frame. A session that the viewer may not see is reported as not found.
func (p *UI) addSession(f *frame, t *tab) {
	c, n := p.catalog, t.request.session()
	fact, claims := sessionDetails{ID: jsonID(n)}, &table{}
	if s := c.m.Sessions().Get(n); s != nil && t.maySeeSession(n) {
		fact.sessionRow, fact.Found = c.sessionRow(SessionName(n))
		fact.MayEnd, fact.AllLabels, fact.Identity = t.mayPerform(EndSession, sessionText(n)), allLabels(s.Labels), s.Owner()
		claims.total = fact.Claims
		for _, h := range c.claimsOf(n, t.request.Rows) {
			claims.add(h.key, h)
		}
	}
	f.objects["session"], f.tables["claims"] = fact, claims
}

// session returns the session ID that the request names, or 0 if the name is not a number.
func (q *Request) session() sessions.ID {
	n, err := strconv.ParseUint(q.Name, 10, 64)
	if err != nil {
		return 0
	}
	return sessions.ID(n)
}

// addHost adds the locks, elections and sessions of a host to the frame, as far as the viewer may see them.
func (p *UI) addHost(f *frame, t *tab) {
	for kind, name := range [numCountedKinds]string{"locks", "elections", "sessions"} {
		if u := t.request.hostList(kind); slices.Contains(t.lists, u) {
			f.tables[name] = p.visibleRows(t, u, 0, t.request.Rows, false)
		}
	}
}

// hostList returns the list of one kind for the detail view of a host.
func (q *Request) hostList(kind int) listRef {
	key := Key{Host: q.Name}
	if kind == kindElections && q.key().Order == byShard {
		key.Order = byShard
	}
	return q.visiblePart.list(kind, key)
}
