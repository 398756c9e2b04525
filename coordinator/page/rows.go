package page

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// What follows is the JSON of the rows. files/types.d.ts describes it for the browser. All times are
// Unix milliseconds, and 0 or left out where there is none. Ids and tokens are text, because a
// browser's numbers have 53 bits.

// maxBrief is how many bytes of a label or a value a list shows.
const maxBrief = 120

type id uint64

func (n id) MarshalJSON() ([]byte, error) { return json.Marshal(strconv.FormatUint(uint64(n), 10)) }

func sessionText(n sessions.ID) string { return strconv.FormatUint(uint64(n), 10) }

// labels are all labels of a person's or program's claim.
type labels sessions.Labels

func (l labels) MarshalJSON() ([]byte, error) { return json.Marshal(sessions.Labels(l).Map()) }

// brief are the labels that lists have room for.
type brief sessions.Labels

func (l brief) MarshalJSON() ([]byte, error) {
	m := map[string]string{}
	for _, x := range l {
		switch x.Key {
		case "host", "cmd", "client", "team", "user":
			m[x.Key] = cut(x.Value)
		}
	}
	return json.Marshal(m)
}

// cut shortens a text to maxBrief bytes.
func cut(s string) string {
	if len(s) <= maxBrief {
		return s
	}
	end := maxBrief
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "…"
}

// lockRow is a lock in a list.
type lockRow struct {
	Name     string `json:"name"`
	Mode     string `json:"mode"`
	Capacity uint32 `json:"capacity,omitempty"`
	Used     uint32 `json:"used,omitempty"`    // permits
	Holders  int    `json:"holders,omitempty"` // how many
	Session  id     `json:"session,omitempty"` // of the first holder, and so are the next four
	Labels   brief  `json:"labels,omitempty"`
	Token    id     `json:"token,omitempty"`
	Since    int64  `json:"since,omitempty"`
	Ends     int64  `json:"ends,omitempty"`    // when its session ends, if it is not heard until then
	Delayed  int64  `json:"delayed,omitempty"` // nobody gets the lock until then
	Waiting  int    `json:"waiting,omitempty"`
	First    int64  `json:"first,omitempty"` // since when the first waiter does
	Next     string `json:"next,omitempty"`  // the host of that one
	Usual    int64  `json:"usual,omitempty"` // for how many milliseconds the lock is usually held
	Long     int64  `json:"long,omitempty"`  // from when on it is held very long
	Kept     bool   `json:"kept,omitempty"`  // its first holder may keep it between uses
}

func (c *catalogue) lockRow(name string) (r lockRow, ok bool) {
	l := c.m.Locks().Get(locks.Name(name))
	if l == nil {
		return r, false
	}
	r = lockRow{Name: name, Mode: locks.Exclusive.String(), Holders: l.Holders(), Waiting: l.Waiting()}
	l.Holding(func(h *locks.Claim, item locks.Item) bool {
		if r.Token == 0 {
			r.Mode, r.Capacity = item.Mode.String(), item.Capacity
			r.Session, r.Token, r.Since, r.Labels = id(h.ID.Session), id(h.Token), h.Since, brief(c.labelsOf(h))
			r.Ends, r.Kept = c.ends(c.m.Sessions().Get(h.ID.Session)), h.Kept()
		}
		r.Used += item.Permits
		return true
	})
	l.Waiters(func(w *locks.Claim, item locks.Item) bool {
		r.First, r.Next = w.Queued, cut(label(c.labelsOf(w), "host"))
		if r.Holders == 0 {
			r.Mode, r.Capacity = item.Mode.String(), item.Capacity
		}
		return false
	})
	if l.Delayed() != 0 {
		r.Delayed = c.wall(l.Delayed())
	}
	r.Usual = c.usual(&r)
	r.Long = longFrom(r.Since, r.Usual)
	return r, true
}

// holderRow is a holder on the page of its lock.
type holderRow struct {
	Session id        `json:"session"`
	Token   id        `json:"token"`
	Since   int64     `json:"since"`
	Queued  int64     `json:"queued"` // when it asked for the lock
	Labels  labels    `json:"labels"`
	Permits uint32    `json:"permits,omitempty"`
	Ends    int64     `json:"ends,omitempty"`
	Until   int64     `json:"until,omitempty"` // it may hold the lock until then at most
	Delay   int64     `json:"delay,omitempty"` // for how many milliseconds nobody gets the lock after it was broken
	With    []string  `json:"with,omitempty"`  // the other locks of its claim, which end together with this one
	May     bool      `json:"may"`             // break the lock
	Kept    bool      `json:"kept,omitempty"`  // it may keep the lock between uses
	Value   string    `json:"value,omitempty"`
	Waits   []waitRow `json:"waits,omitempty"`

	Identity string `json:"identity,omitempty"` // that opened the session
}

// waitRow is a claim that a holder waits for.
type waitRow struct {
	Names []string `json:"names"` // an empty one is a lock that the tab may not see
	Any   bool     `json:"any,omitempty"`
	Since int64    `json:"since"`
	Under bool     `json:"under,omitempty"` // it was made under the holder's grant, and not only in its session
}

// waits returns what a holder waits for, as far as a tab may see it.
func (c *catalogue) waits(t *tab, holder *locks.Claim) (rows []waitRow) {
	for _, w := range c.m.Locks().Awaited(holder, maxHas) {
		r := waitRow{Any: w.Any(), Since: w.Queued, Under: w.Under}
		for _, n := range w.Names(nil) {
			if part := t.request.part; part != nil && !part.Locks.Has(string(n)) {
				n = ""
			}
			r.Names = append(r.Names, string(n))
		}
		rows = append(rows, r)
	}
	return rows
}

// waiterRow is a claim in the queue of a lock.
type waiterRow struct {
	Session  id     `json:"session"`
	Sequence id     `json:"sequence"`
	Since    int64  `json:"since"`
	Labels   labels `json:"labels"`
	Deadline int64  `json:"deadline,omitempty"` // when it gives up
	Identity string `json:"identity,omitempty"` // that opened the session
}

// opener returns the identity that opened the session of a claim, as far as a tab may see it.
func (c *catalogue) opener(t *tab, claim *locks.Claim) string {
	if s := c.m.Sessions().Get(claim.ID.Session); s != nil && t.sees(s.ID) {
		return s.Owner()
	}
	return ""
}

func (c *catalogue) holderRow(name locks.Name, h *locks.Claim, item locks.Item) holderRow {
	r := holderRow{
		Session: id(h.ID.Session), Token: id(h.Token), Since: h.Since, Queued: h.Queued, Labels: labels(c.labelsOf(h)), Permits: item.Permits,
		Ends: c.ends(c.m.Sessions().Get(h.ID.Session)), Delay: int64(h.Delay / sessions.Millisecond), Kept: h.Kept(), Value: valueText(h.Value),
	}
	if h.Deadline != 0 {
		r.Until = c.wall(h.Deadline)
	}
	for _, other := range h.Names(nil) {
		if other != name {
			r.With = append(r.With, string(other))
		}
	}
	return r
}

func (c *catalogue) waiterRow(w *locks.Claim) waiterRow {
	r := waiterRow{Session: id(w.ID.Session), Sequence: id(w.ID.Sequence), Since: w.Queued, Labels: labels(c.labelsOf(w))}
	if w.Deadline != 0 {
		r.Deadline = c.wall(w.Deadline)
	}
	return r
}

// electionRow is an election in a list.
type electionRow struct {
	Name    string      `json:"name"`
	Term    id          `json:"term"`
	Session id          `json:"session,omitempty"` // of the leader, and so are the next four
	Labels  brief       `json:"labels,omitempty"`
	Token   id          `json:"token,omitempty"`
	Since   int64       `json:"since,omitempty"`
	Value   string      `json:"value,omitempty"`
	Lost    bool        `json:"lost,omitempty"`    // nobody leads, and the last leader did not resign
	Delayed int64       `json:"delayed,omitempty"` // nobody leads until then
	Waiting int         `json:"waiting,omitempty"`
	Next    []candidate `json:"next,omitempty"` // the first of them
	May     bool        `json:"may"`            // hand it over
}

type candidate struct {
	Session id    `json:"session"`
	Labels  brief `json:"labels"`
}

// maxCandidates is how many of those that wait an election shows in a list.
const maxCandidates = 3

func (c *catalogue) electionRow(name string) (r electionRow, ok bool) {
	v, ok := c.m.Election(locks.Name(name), maxCandidates)
	if !ok {
		return r, false
	}
	r = electionRow{Name: name, Term: id(v.Record.Term), Waiting: v.Waiting}
	if l := v.Record.Leader; l != nil {
		r.Session, r.Labels, r.Token, r.Since, r.Value = id(l.Claim.Session), brief(l.Labels), id(v.Record.Token), l.Since, valueText(l.Value)
	} else {
		r.Lost = !v.Record.Disposable(c.m.Now())
		if v.Record.Delayed > c.m.Now() {
			r.Delayed = c.wall(v.Record.Delayed)
		}
	}
	for _, s := range v.Standing {
		r.Next = append(r.Next, candidate{id(s.ID.Session), brief(s.Labels)})
	}
	return r, true
}

// valueText is what a list shows of what a leader proclaims.
func valueText(value string) string {
	if !utf8.ValidString(value) {
		return strconv.Itoa(len(value)) + " bytes"
	}
	return cut(value)
}

// sessionRow is a session in a list.
type sessionRow struct {
	ID     id    `json:"id"`
	Labels brief `json:"labels"`
	TTL    int64 `json:"ttl"` // in milliseconds
	Ends   int64 `json:"ends,omitempty"`
	Has    []has `json:"has,omitempty"` // the first of its claims, the oldest first
	Claims int   `json:"claims"`        // locks and elections that it holds or waits for
	Keys   int   `json:"keys,omitempty"`
	May    bool  `json:"may"` // end it
}

type has struct {
	Verb  string `json:"verb"` // holds, waits for, leads or stands for
	Name  string `json:"name"`
	Since int64  `json:"since"`
	Token id     `json:"token,omitempty"`
}

// maxHas is how many claims of a session a list shows.
const maxHas = 3

func (c *catalogue) sessionRow(name string) (r sessionRow, ok bool) {
	s := c.m.Sessions().Get(SessionOf(name))
	if s == nil {
		return r, false
	}
	r = sessionRow{
		ID: id(s.ID), Labels: brief(c.labelsOfSession(s)), TTL: int64(s.TTL / sessions.Millisecond), Ends: c.ends(s),
		Claims: c.m.Locks().Items(s.ID) + c.m.Elections().Items(s.ID), Keys: c.m.Store().OwnedKeys(uint64(s.ID)),
	}
	r.Has = c.claimsOf(s.ID, maxHas)
	return r, true
}

// claimsOf returns the oldest claims of a session, those of locks first.
func (c *catalogue) claimsOf(session sessions.ID, most int) (list []has) {
	add := func(claim *locks.Claim, yes, no string, name locks.Name) {
		h := has{no, string(name), claim.Queued, 0}
		if claim.Granted() {
			h = has{yes, string(name), claim.Since, id(claim.Token)}
		}
		list = append(list, h)
	}
	for _, claim := range c.m.Locks().Oldest(session, most) {
		for _, name := range claim.Names(nil) {
			add(claim, "holds", "waits for", name)
		}
	}
	for _, d := range c.m.Elections().Oldest(session, most) {
		add(d.Claim, "leads", "stands for", d.Election)
	}
	return list[:min(len(list), most)]
}

// labelsOf returns the labels of a claim or, if it has none, those of its session. The latter only while rights are
// off: with rights, a reader of locks may not see sessions.
func (c *catalogue) labelsOf(claim *locks.Claim) sessions.Labels {
	if len(claim.Labels) == 0 && c.m.Rights().Mode() == rights.Off {
		if s := c.m.Sessions().Get(claim.ID.Session); s != nil {
			return s.Labels
		}
	}
	return claim.Labels
}

// labelsOfSession returns the labels of a session or, if it has none, those of its oldest claim that has some.
func (c *catalogue) labelsOfSession(s *sessions.Session) sessions.Labels {
	if len(s.Labels) > 0 {
		return s.Labels
	}
	for _, claim := range c.m.Locks().Oldest(s.ID, 1) {
		if len(claim.Labels) > 0 {
			return claim.Labels
		}
	}
	for _, d := range c.m.Elections().Oldest(s.ID, 1) {
		return d.Labels
	}
	return nil
}

// nodeRow is a node.
type nodeRow struct {
	Name        string `json:"name"`
	Endpoint    string `json:"endpoint,omitempty"`
	Role        string `json:"role"`
	State       string `json:"state,omitempty"`
	Up          bool   `json:"up"`
	Voter       bool   `json:"voter"`
	Heard       int64  `json:"heard,omitempty"`  // when it was last, if that was not lately
	Behind      uint64 `json:"behind,omitempty"` // entries that it has not applied yet
	Version     string `json:"version,omitempty"`
	Certificate int64  `json:"certificate,omitempty"` // when the first one expires
	Expiring    bool   `json:"expiring,omitempty"`    // that is soon
	Disk        uint64 `json:"disk,omitempty"`        // bytes, and how many are free
	Free        uint64 `json:"free,omitempty"`
	Scarce      bool   `json:"scarce,omitempty"`  // too few are free
	Differs     bool   `json:"differs,omitempty"` // its state was not that of the others
}

// behindNoise is how many entries a node may lack without being called behind: its report is up to
// a quarter of a second old.
const behindNoise = 1000

func nodeRows(s *api.StatusResponse, now int64) (rows []nodeRow) {
	newest := uint64(0)
	for _, n := range s.GetNodes() {
		newest = max(newest, n.GetApplied())
	}
	for _, n := range s.GetNodes() {
		r := nodeRow{
			Name: n.GetName(), Endpoint: n.GetEndpoint(), Role: n.GetRole(), State: n.GetState(), Up: n.GetHealthy(), Voter: !n.GetLearner(),
			Version: n.GetVersion(), Certificate: int64(n.GetCertificateExpiresUnixMs()), Differs: n.GetDiffersIndex() != 0,
			Disk: n.GetDiskBytes(), Free: n.GetDiskFreeBytes() &^ (64<<20 - 1),
		}
		r.Expiring = r.Certificate != 0 && r.Certificate-now < certificateSoon.Milliseconds()
		r.Scarce = r.Disk != 0 && r.Free < min(r.Disk/100*(100-fullPercent), roomEnough)
		if behind := newest - n.GetApplied(); behind > behindNoise {
			r.Behind = behind / behindNoise * behindNoise
		}
		if !r.Up && n.GetHeardMs() != 0 {
			r.Heard = (now - int64(n.GetHeardMs())) / 1000 * 1000
		}
		rows = append(rows, r)
	}
	slices.SortFunc(rows, func(a, b nodeRow) int { return cmp.Compare(a.Name, b.Name) })
	return rows
}
