package webui

import (
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// Row limits of the overview's tables.
const (
	overviewLockRows     = 15
	overviewElectionRows = 15
)

// cellSummary is the header data that every view shows.
type cellSummary struct {
	Cluster  string `json:"cluster"`
	Cell     string `json:"cell"`
	AuthMode string `json:"rights"` // off, trial or on
	// The address at which other machines can reach the node while authentication is disabled.
	ExposedAddress    string   `json:"exposed,omitempty"`
	SessionsHidden    bool     `json:"blind,omitempty"` // the viewer may not see sessions
	Identity          string   `json:"who,omitempty"`   // the viewer; empty if authentication is disabled
	Node              string   `json:"node"`            // the node that serves the web UI
	Endpoint          string   `json:"endpoint"`        // this node's client address
	OtherEndpoints    []string `json:"others"`          // the client addresses of the other healthy nodes
	State             string   `json:"state"`           // this node's state
	Leader            string   `json:"leader"`          // empty if there is no leader
	Since             int64    `json:"since,omitempty"` // when the leader was elected or, without a leader, when the last leader was lost
	Voters            int      `json:"voters"`
	UpVoters          int      `json:"up"` // see [advice.Node.IsUp]
	FailureTolerance  int      `json:"spare"`
	QuorumLoss        string   `json:"quorumLoss,omitempty"` // see [advice.Cell.QuorumLoss]
	Locks             int      `json:"locks"`                // this count and the next two include only search matches
	Elections         int      `json:"elections"`
	Sessions          int      `json:"sessions"` // -1 if the viewer may not see sessions
	Bytes             uint64   `json:"bytes"`    // size of the state, rounded up to 0.1 MiB
	Quota             uint64   `json:"quota"`
	Loading           bool     `json:"reading,omitempty"` // the lists are not complete yet
	CompactedRevision jsonID   `json:"kept,omitempty"`    // start of the retained history; set only in the cluster view
	Restricted        bool     `json:"part,omitempty"`    // only the objects that the viewer may see are shown
	LocksOmitted      bool     `json:"omitted,omitempty"` // the lists lack some locks without waiters

	TransferKeepsMinHold bool `json:"keepsMinHold,omitempty"` // see [machine.MinHoldTransferLevel]

	HiddenViews []string `json:"hidden,omitempty"` // the views that the viewer may not open
	// These fields say whether the viewer may run the commands that empty views suggest, and save a backup.
	MayTryLocks bool `json:"mayTryLocks,omitempty"`
	MayTryKeys  bool `json:"mayTryKeys,omitempty"`
	MaySave     bool `json:"maySave,omitempty"`
}

// Kinds of objects, in the order of the catalog's collections.
const (
	kindLocks = iota
	kindElections
	kindSessions
	numCountedKinds // the web UI shows a count for each kind above
	kindKeyLocks    = numCountedKinds
)

func (c *catalog) collectionOf(k int) *collection {
	return [...]*collection{&c.locks, &c.elections, &c.sessions, &c.keyLocks}[k]
}

// listRef identifies one sorted list in the catalog.
type listRef struct {
	kind int
	key  Key
}

// neededLists returns the lists that the request's view needs. A search or a permission filter needs a list of each kind,
// because the navigation shows the number of matches for each view.
func (q *Request) neededLists() (list []listRef) {
	own := -1
	switch q.View {
	case "overview":
		list = append(warningLists(q.visiblePart),
			q.visiblePart.list(kindElections, Key{Order: ByName}), q.visiblePart.list(kindElections, Key{Order: byShard}))
	case "locks":
		own = kindLocks
	case "elections":
		own = kindElections
	case "sessions":
		own = kindSessions
	case "host":
		list = append(list, q.hostList(kindLocks), q.hostList(kindElections), q.hostList(kindSessions))
	}
	if own >= 0 {
		list = append(list, q.visiblePart.list(own, q.key()))
	}
	if own == kindLocks && q.visiblePart == nil {
		list = append(list, q.keyLockList())
	}
	for kind := range numCountedKinds {
		if kind != own && (q.search() != "" || q.visiblePart != nil) {
			list = append(list, q.visiblePart.list(kind, Key{Search: q.search()}))
		}
	}
	return list
}

// renderFrame returns the current frame of a tab. complete is false while a needed list is still being populated. The frame is
// then nil, unless acceptPartial is true.
func (p *UI) renderFrame(t *tab, acceptPartial bool) (f *frame, complete bool) {
	c := p.ensureCatalog()
	lists, complete := p.updateLists(t.lists)
	q := &t.request
	if q.history != nil {
		complete = q.history.scanStep(c.m.Store()) && complete
	}
	if !complete && !acceptPartial {
		return nil, false
	}
	status, now := p.cfg.Status(t.request.visiblePart != nil), time.Now().UnixMilli()
	f = &frame{now: now, revision: status.GetRevision(), objects: map[string]any{}, tables: map[string]*table{}}
	cell := summarizeCell(c, status, t, lists)
	cell.Cluster, cell.Loading = p.cfg.Cluster, !complete
	f.objects["cell"], f.objects["jobProblems"] = cell, t.jobs.problems
	switch q.View {
	case "overview":
		f.tables["locks"] = p.visibleRows(t, q.visiblePart.list(kindLocks, Key{Order: ByWaiting}), 0, overviewLockRows, false)
		f.tables["elections"] = p.visibleRows(t, q.visiblePart.list(kindElections, Key{Order: ByName}), 0, overviewElectionRows, false)
		f.tables["leaders"] = c.leaderTable(q.visiblePart)
		f.tables["look"] = p.warningTable(t, status, now)
		f.tables["nodes"] = nodeTable(status, now)
		f.tables["recent"] = c.recentlyHeldLocks(t, overviewLockRows-f.tables["locks"].total)
	case "cluster":
		f.tables["nodes"] = nodeTable(status, now)
	case "lock":
		p.addLock(f, t)
	case "election":
		p.addElection(f, t)
	case "session":
		p.addSession(f, t)
	case "host":
		p.addHost(f, t)
	case "key":
		if complete {
			q.history.addTo(f, c.m.Store())
		}
	case jobsView:
		t.jobs.addTo(f)
		f.objects["mayPause"] = q.Name != "" && t.mayPerform(PauseJob, q.Name)
		f.objects["mayRun"] = q.Name != "" && t.mayPerform(AcquireLock, q.Name)
		f.objects["mayStop"] = q.Name != "" && t.mayPerform(BreakLock, q.Name)
		if q.Name != "" && (q.visiblePart == nil || q.visiblePart.Locks.Has(q.Name)) {
			p.addLock(f, t)
		}
	case KeysView, AuditView: // the browser reads their rows through the JSON API
	default:
		f.tables[q.View] = p.visibleRows(t, t.lists[0], q.First, q.Rows, q.Reverse)
		if u := q.keyLockList(); slices.Contains(t.lists, u) {
			f.tables[KeyLocks] = p.visibleRows(t, u, 0, maxKeyLocks, false)
		}
	}
	return f, complete
}

// updateLists runs one refresh step, and returns the tab's lists and whether they are complete.
func (p *UI) updateLists(refs []listRef) (lists map[listRef]*List, complete bool) {
	c := p.ensureCatalog()
	lists, complete = map[listRef]*List{}, true
	for _, u := range refs {
		lists[u] = c.collectionOf(u.kind).list(u.key)
	}
	c.refreshStep()
	for _, l := range lists {
		complete = complete && !l.Partial()
	}
	return lists, complete
}

func summarizeCell(c *catalog, s *api.StatusResponse, t *tab, lists map[listRef]*List) cellSummary {
	const tenth = 1 << 20 / 10
	f := cellSummary{
		Cell:           s.GetCell(),
		Identity:       t.identity,
		Restricted:     t.request.visiblePart != nil,
		Node:           s.GetNode(),
		Leader:         s.GetLeader(),
		Since:          s.GetLeaderSinceUnixMs(),
		Locks:          c.m.Locks().Len(),
		Elections:      int(c.m.Store().Len(store.Elections)),
		Sessions:       c.m.Sessions().Len(),
		Bytes:          (s.GetStateBytes() + tenth - 1) / tenth * tenth,
		Quota:          s.GetQuotaBytes(),
		AuthMode:       strings.ToLower(strings.TrimPrefix(s.GetRights().String(), "RIGHTS_")),
		ExposedAddress: s.GetExposed(),
		SessionsHidden: t.sessionsHidden,
		LocksOmitted:   c.locks.overflowed,
		HiddenViews:    t.hiddenViews,
		MayTryLocks:    t.mayPerform(AcquireLock, "hello") && t.mayPerform(AcquireLock, "report"),
		MayTryKeys:     t.mayPerform(WriteKey, "config/limit"),
		MaySave:        t.mayPerform(SaveBackup, ""),
	}
	f.TransferKeepsMinHold = c.m.Level() < machine.MinHoldTransferLevel
	f.FailureTolerance, f.QuorumLoss = warnings.FailureTolerance(s), adviceCell(s).QuorumLoss()
	for _, n := range s.GetNodes() {
		if n.GetName() == s.GetNode() {
			f.Endpoint, f.State = n.GetEndpoint(), n.GetState()
		} else if n.GetHealthy() && n.GetEndpoint() != "" {
			f.OtherEndpoints = append(f.OtherEndpoints, n.GetEndpoint())
		}
		if !n.GetLearner() {
			f.Voters++
			if adviceNode(n).IsUp() {
				f.UpVoters++
			}
		}
	}
	if t.request.View == "cluster" {
		f.CompactedRevision = jsonID(s.GetCompactedRevision())
	}
	if t.request.search() != "" {
		f.Sessions = -1 // unless there is a list of those that match
	}
	for u, l := range lists {
		if u.isTemporary() && u.key.Host == "" && u.kind < numCountedKinds {
			*[numCountedKinds]*int{&f.Locks, &f.Elections, &f.Sessions}[u.kind] = l.Len()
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

// visibleRows returns the requested range of a list. If the range starts beyond the end, it returns the last page.
func (p *UI) visibleRows(t *tab, u listRef, first, rows int, reverse bool) *table {
	c, kind := p.catalog, p.catalog.collectionOf(u.kind)
	list := kind.list(u.key)
	if first >= list.Len() {
		first = max(0, list.Len()-1) / rows * rows
	}
	w := &table{firstRow: first}
	for _, name := range list.Names(first, rows, reverse) {
		row, ok := any(nil), false
		key := name
		switch u.kind {
		case kindLocks:
			var r lockRow
			r, ok = c.lockRow(name)
			row = r
		case kindElections:
			var r electionRow
			r, ok = c.electionRow(name)
			r.MayHandOver = t.mayPerform(HandOver, name)
			row = r
		case kindSessions:
			var r sessionRow
			r, ok = c.sessionRow(name)
			key = sessionText(SessionOf(name))
			r.MayEnd = t.mayPerform(EndSession, key)
			row = r
		case kindKeyLocks:
			row, ok = c.keyLockRows[name]
		}
		if !ok { // the store has dropped the object without a notification
			kind.Remove(name)
			continue
		}
		w.add(key, row)
	}
	w.total = list.Len()
	return w
}
