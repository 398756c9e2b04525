package page

import (
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// How many rows the tables of the overview have.
const (
	mostAwaited   = 15
	firstElection = 15
)

// cellFact is what every view shows.
type cellFact struct {
	Cluster   string   `json:"cluster"`
	Cell      string   `json:"cell"`
	Rights    string   `json:"rights"`            // off, trial or on
	Exposed   string   `json:"exposed,omitempty"` // where other machines reach the node, although rights are off
	Blind     bool     `json:"blind,omitempty"`   // the reader may not see sessions
	Who       string   `json:"who,omitempty"`     // the identity of the viewer; empty: rights are off
	Node      string   `json:"node"`              // that serves the page
	Endpoint  string   `json:"endpoint"`          // where clients reach it
	Others    []string `json:"others"`            // where they reach the other nodes that are up
	State     string   `json:"state"`             // of this node
	Leader    string   `json:"leader"`            // empty: there is none
	Since     int64    `json:"since,omitempty"`   // when it began to lead or, without a leader, when the last one was lost
	Voters    int      `json:"voters"`
	Up        int      `json:"up"`    // voters
	Locks     int      `json:"locks"` // that match the search, and so are the next two
	Elections int      `json:"elections"`
	Sessions  int      `json:"sessions"` // -1: the tab may not see them
	Bytes     uint64   `json:"bytes"`    // of the state, rounded up to tenths of a MiB
	Quota     uint64   `json:"quota"`
	Reading   bool     `json:"reading,omitempty"` // the lists are not complete yet
	Kept      id       `json:"kept,omitempty"`    // the revision from which on there is history; in view cluster
	Part      bool     `json:"part,omitempty"`    // only what the rights of the reader cover is shown
}

// kinds of things, in the order of a catalogue.
const (
	ofLocks = iota
	ofElections
	ofSessions
	kinds      // whose numbers stand beside the views
	ofKeyLocks = kinds
)

func (c *catalogue) kind(k int) *collection {
	return [...]*collection{&c.locks, &c.elections, &c.sessions, &c.keyLocks}[k]
}

// use is a list that a tab needs.
type use struct {
	kind int
	key  Key
}

// uses returns the lists that a view needs. With a search or a part there is one of each kind, because
// the page shows beside each view how many things match there.
func (q *Request) uses() (list []use) {
	own := -1
	switch q.View {
	case "overview":
		list = append(list, q.list(ofLocks, Key{Order: ByWaiting}), q.list(ofLocks, Key{Order: BySince}),
			q.list(ofElections, Key{Order: ByName}), q.list(ofElections, Key{Order: ByUrgent}),
			q.list(ofSessions, Key{Order: ByUrgent}))
	case "locks":
		own = ofLocks
	case "elections":
		own = ofElections
	case "sessions":
		own = ofSessions
	case "host":
		list = append(list, q.ofHost(ofLocks), q.ofHost(ofElections), q.ofHost(ofSessions))
	}
	if own >= 0 {
		list = append(list, q.list(own, q.key()))
	}
	if own == ofLocks && q.part == nil {
		list = append(list, q.keyLocks())
	}
	for kind := range kinds {
		if kind != own && (q.search() != "" || q.part != nil) {
			list = append(list, q.list(kind, Key{Search: q.search()}))
		}
	}
	return list
}

// take makes the picture of a tab. whole is false if a list that it needs is not complete yet; then there is a
// picture only if hurry is set, and it has what was read so far.
func (p *Page) take(t *tab, hurry bool) (pic *picture, whole bool) {
	c := p.open()
	lists, whole := p.read(t)
	if !whole && !hurry {
		return nil, false
	}
	status, now := p.cfg.Status(t.request.part != nil), time.Now().UnixMilli()
	pic = &picture{now: now, revision: status.GetRevision(), facts: map[string]any{}, tables: map[string]*table{}}
	cell := cellOf(c, status, t, lists)
	cell.Cluster, cell.Reading = p.cfg.Cluster, !whole
	pic.facts["cell"] = cell
	q := &t.request
	switch q.View {
	case "overview":
		pic.tables["locks"] = p.window(t, q.list(ofLocks, Key{Order: ByWaiting}), 0, mostAwaited, false)
		pic.tables["elections"] = p.window(t, q.list(ofElections, Key{Order: ByName}), 0, firstElection, false)
		pic.tables["look"] = p.looked(t, status, now)
		pic.tables["nodes"] = nodeTable(status, now)
		pic.tables["recent"] = c.recent(t, mostAwaited-pic.tables["locks"].total)
	case "cluster":
		pic.tables["nodes"] = nodeTable(status, now)
	case "lock":
		p.addLock(pic, t)
	case "election":
		p.addElection(pic, t)
	case "session":
		p.addSession(pic, t)
	case "host":
		p.addHost(pic, t)
	default:
		pic.tables[q.View] = p.window(t, t.uses[0], q.First, q.Rows, q.Reverse)
		if u := q.keyLocks(); slices.Contains(t.uses, u) {
			pic.tables[KeyLocks] = p.window(t, u, 0, maxKeyLocks, false)
		}
	}
	return pic, whole
}

// read brings the lists of a tab closer to the state, for a short time. whole: they are complete.
func (p *Page) read(t *tab) (lists map[use]*List, whole bool) {
	c := p.open()
	lists, whole = map[use]*List{}, true
	for _, u := range t.uses {
		lists[u] = c.kind(u.kind).list(u.key)
	}
	c.step()
	for _, l := range lists {
		whole = whole && !l.Partial()
	}
	return lists, whole
}

func cellOf(c *catalogue, s *api.StatusResponse, t *tab, lists map[use]*List) cellFact {
	const tenth = 1 << 20 / 10
	f := cellFact{
		Cell: s.GetCell(), Who: t.who, Part: t.request.part != nil, Node: s.GetNode(), Leader: s.GetLeader(), Since: s.GetLeaderSinceUnixMs(),
		Locks: c.m.Locks().Len(), Elections: int(c.m.Store().Len(store.Elections)), Sessions: c.m.Sessions().Len(),
		Bytes: (s.GetStateBytes() + tenth - 1) / tenth * tenth, Quota: s.GetQuotaBytes(),
		Rights: strings.ToLower(strings.TrimPrefix(s.GetRights().String(), "RIGHTS_")), Exposed: s.GetExposed(), Blind: t.blind,
	}
	for _, n := range s.GetNodes() {
		if n.GetName() == s.GetNode() {
			f.Endpoint, f.State = n.GetEndpoint(), n.GetState()
		} else if n.GetHealthy() && n.GetEndpoint() != "" {
			f.Others = append(f.Others, n.GetEndpoint())
		}
		if !n.GetLearner() {
			f.Voters++
			if n.GetHealthy() {
				f.Up++
			}
		}
	}
	if t.request.View == "cluster" {
		f.Kept = id(s.GetCompactedRevision())
	}
	if t.request.search() != "" {
		f.Sessions = -1 // unless there is a list of those that match
	}
	for u, l := range lists {
		if u.own() && u.key.Host == "" && u.kind < kinds {
			*[kinds]*int{&f.Locks, &f.Elections, &f.Sessions}[u.kind] = l.Len()
		}
	}
	return f
}

func nodeTable(s *api.StatusResponse, now int64) *table {
	t := &table{total: len(s.GetNodes())}
	for _, r := range nodeRows(s, now) {
		t.add(r.Name, r)
	}
	return t
}

// window is the part of a list that is on the screen. If the list has become shorter, it is the
// last part.
func (p *Page) window(t *tab, u use, first, rows int, reverse bool) *table {
	c, kind := p.catalogue, p.catalogue.kind(u.kind)
	list := kind.list(u.key)
	if first >= list.Len() {
		first = max(0, list.Len()-1) / rows * rows
	}
	w := &table{first: first}
	for _, name := range list.Names(first, rows, reverse) {
		row, ok := any(nil), false
		key := name
		switch u.kind {
		case ofLocks:
			var r lockRow
			r, ok = c.lockRow(name)
			row = r
		case ofElections:
			var r electionRow
			r, ok = c.electionRow(name)
			r.May = t.may(HandOver, name)
			row = r
		case ofSessions:
			var r sessionRow
			r, ok = c.sessionRow(name)
			key = sessionText(SessionOf(name))
			r.May = t.may(EndSession, key)
			row = r
		case ofKeyLocks:
			row, ok = c.keyLockRows[name]
		}
		if !ok { // the store has forgotten it, of which nothing tells
			kind.Remove(name)
			continue
		}
		w.add(key, row)
	}
	w.total = list.Len()
	return w
}
