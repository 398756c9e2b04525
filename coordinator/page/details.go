package page

import (
	"slices"
	"strconv"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The views of one thing: a lock, an election, a session, a host.

// lockFact is a lock on its own page.
type lockFact struct {
	lockRow
	Found bool `json:"found"` // it has a holder or a waiter
	May   bool `json:"may"`   // break it
}

// electionFact is an election on its own page.
type electionFact struct {
	electionRow
	Found bool `json:"found"`
}

// sessionFact is a session on its own page.
type sessionFact struct {
	sessionRow
	Found    bool   `json:"found"`
	All      labels `json:"all,omitempty"`      // its labels
	Identity string `json:"identity,omitempty"` // that opened it
}

// addLock adds what the page of a lock shows: the lock, its holders, and a part of its queue.
func (p *Page) addLock(pic *picture, t *tab) {
	name, q := locks.Name(t.request.Name), &t.request
	c := p.catalogue
	row, found := c.lockRow(string(name))
	row.Name = string(name)
	may := t.may(BreakLock, string(name))
	pic.facts["lock"] = lockFact{row, found, may}
	holders, queue := &table{total: row.Holders}, &table{total: row.Waiting, first: q.First}
	pic.tables["holders"], pic.tables["queue"] = holders, queue
	if !found {
		return
	}
	l := c.m.Locks().Get(name)
	l.Holding(func(h *locks.Claim, item locks.Item) bool {
		r := c.holderRow(name, h, item)
		r.May, r.Identity, r.Waits = may, c.opener(t, h), c.waits(t, h)
		holders.add(strconv.FormatUint(uint64(h.Token), 10), r)
		return len(holders.keys) < q.Rows
	})
	if queue.first >= queue.total {
		queue.first = max(0, queue.total-1) / q.Rows * q.Rows
	}
	place := 0
	l.Waiters(func(w *locks.Claim, _ locks.Item) bool {
		if place++; place > queue.first {
			r := c.waiterRow(w)
			r.Identity = c.opener(t, w)
			queue.add(claimKey(w), r)
		}
		return len(queue.keys) < q.Rows
	})
}

func claimKey(c *locks.Claim) string {
	return sessionText(c.ID.Session) + "/" + strconv.FormatUint(uint64(c.ID.Sequence), 10)
}

// addElection adds an election, and the first of its candidates.
func (p *Page) addElection(pic *picture, t *tab) {
	c, name := p.catalogue, t.request.Name
	row, found := c.electionRow(name)
	row.Name, row.May = name, t.may(HandOver, name)
	pic.facts["election"] = electionFact{row, found}
	queue := &table{total: row.Waiting}
	pic.tables["queue"] = queue
	v, _ := c.m.Election(locks.Name(name), t.request.Rows)
	for _, s := range v.Standing {
		r := c.waiterRow(s.Claim)
		r.Identity = c.opener(t, s.Claim)
		queue.add(claimKey(s.Claim), r)
	}
}

// addSession adds a session, and the first of its claims. One that the tab may not see is not found.
func (p *Page) addSession(pic *picture, t *tab) {
	c, n := p.catalogue, t.request.session()
	fact, claims := sessionFact{sessionRow: sessionRow{ID: id(n)}}, &table{}
	if s := c.m.Sessions().Get(n); s != nil && t.sees(n) {
		fact.sessionRow, fact.Found = c.sessionRow(SessionName(n))
		fact.May, fact.All, fact.Identity = t.may(EndSession, sessionText(n)), labels(s.Labels), s.Owner()
		claims.total = fact.Claims
		for i, h := range c.claimsOf(n, t.request.Rows) {
			claims.add(strconv.Itoa(i), h)
		}
	}
	pic.facts["session"], pic.tables["claims"] = fact, claims
}

// session is the session that a request names; 0: its name is no id.
func (q *Request) session() sessions.ID {
	n, err := strconv.ParseUint(q.Name, 10, 64)
	if err != nil {
		return 0
	}
	return sessions.ID(n)
}

// addHost adds the locks, elections and sessions of a host, as far as the tab has their lists.
func (p *Page) addHost(pic *picture, t *tab) {
	for kind, name := range [kinds]string{"locks", "elections", "sessions"} {
		if u := t.request.ofHost(kind); slices.Contains(t.uses, u) {
			pic.tables[name] = p.window(t, u, 0, t.request.Rows, false)
		}
	}
}

// ofHost is the list of a kind that the view of a host shows.
func (q *Request) ofHost(kind int) use { return q.list(kind, Key{Host: q.Name}) }
