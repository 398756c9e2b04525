package webui

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The types in this file are the JSON of table rows; files/types.d.ts describes them for the browser. Times are Unix
// milliseconds, and 0 or omitted if unset. IDs and tokens are strings, because JavaScript numbers have only 53 bits.

// maxTextBytes is how many bytes of a label or a value a list shows.
const maxTextBytes = 120

type jsonID uint64

func (n jsonID) MarshalJSON() ([]byte, error) { return json.Marshal(strconv.FormatUint(uint64(n), 10)) }

func sessionText(n sessions.ID) string { return strconv.FormatUint(uint64(n), 10) }

// allLabels encodes all labels of a claim or session as a JSON object.
type allLabels sessions.Labels

func (l allLabels) MarshalJSON() ([]byte, error) { return json.Marshal(sessions.Labels(l).Map()) }

// briefLabels encodes only the well-known labels, truncated for lists.
type briefLabels sessions.Labels

func (l briefLabels) MarshalJSON() ([]byte, error) {
	m := map[string]string{}
	for _, x := range l {
		switch x.Key {
		case "host", "cmd", "client", "team", "user":
			m[x.Key] = truncateText(x.Value)
		}
	}
	return json.Marshal(m)
}

// truncateText shortens s to maxTextBytes at a character boundary.
func truncateText(s string) string {
	if len(s) <= maxTextBytes {
		return s
	}
	end := maxTextBytes
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "…"
}

// contact says when a session's client was last heard. It is zero for a lock handle, which has no client.
type contact struct {
	Heard  int64 `json:"heard,omitempty"` // the last keep-alive
	Expiry int64 `json:"ends,omitempty"`  // set only if the client has missed keep-alives

	Disconnected int64 `json:"disconnected,omitempty"` // see catalog.disconnectedSince
}

func (c *catalog) contactOf(id sessions.ID) contact {
	s := c.m.Sessions().Get(id)
	if s == nil || s.Detached() {
		return contact{}
	}
	return contact{Heard: c.wallMillis(s.RenewedAt()), Expiry: c.expiryIfSilent(s), Disconnected: c.disconnectedSince(id)}
}

// lockRow is a lock in a list.
type lockRow struct {
	Name          string      `json:"name"`
	Mode          string      `json:"mode"`
	Capacity      uint32      `json:"capacity,omitempty"`
	UsedPermits   uint32      `json:"used,omitempty"`
	Holders       int         `json:"holders,omitempty"` // number of holders
	Session       jsonID      `json:"session,omitempty"` // this field and the next five describe the first holder
	Labels        briefLabels `json:"labels,omitempty"`
	Token         jsonID      `json:"token,omitempty"`
	Since         int64       `json:"since,omitempty"`
	SessionExpiry int64       `json:"ends,omitempty"`         // set only if the holder has missed keep-alives
	Disconnected  int64       `json:"disconnected,omitempty"` // see catalog.disconnectedSince
	Waiting       int         `json:"waiting,omitempty"`      // number of connected waiters
	Aside         int         `json:"aside,omitempty"`        // number of further waiters, which are disconnected and passed over
	FirstQueuedAt int64       `json:"first,omitempty"`        // when the first connected waiter joined the queue
	NextHost      string      `json:"next,omitempty"`         // the first connected waiter's host
	TypicalHold   int64       `json:"usual,omitempty"`        // median hold time in milliseconds
	OverdueAt     int64       `json:"long,omitempty"`         // when the current hold becomes unusually long
	HandleExpiry  int64       `json:"expires,omitempty"`      // set only if the first holder is a lock handle
	Cached        bool        `json:"kept,omitempty"`         // the first holder may cache the lock between uses

	Stopping *stoppingRow `json:"stopping,omitempty"` // the former holder that the lock waits for longest
	delayRow
}

func (c *catalog) lockRow(name string) (r lockRow, ok bool) {
	l := c.m.Locks().Get(locks.Name(name))
	if l == nil {
		return r, false
	}
	r = lockRow{Name: name, Mode: locks.Exclusive.String(), Holders: l.Holders(), Waiting: l.WaitingCount(), Aside: l.Aside()}
	l.Holding(func(h *locks.Claim, item locks.Item) bool {
		if r.Token == 0 {
			r.Mode, r.Capacity = item.Mode.String(), l.Effective(item).Capacity
			r.Session, r.Token, r.Since, r.Labels = jsonID(h.ID.Session), jsonID(h.Token), h.Since, briefLabels(c.labelsOf(h))
			r.SessionExpiry, r.Cached = c.expiryIfSilent(c.m.Sessions().Get(h.ID.Session)), h.IsCached()
			r.HandleExpiry, r.Disconnected = c.handleExpiry(h), c.disconnectedSince(h.ID.Session)
		}
		r.UsedPermits += item.Permits
		return true
	})
	l.Waiters(func(w *locks.Claim, item locks.Item) bool {
		if !w.IsAside() {
			r.FirstQueuedAt, r.NextHost = w.Queued, truncateText(labelValue(c.labelsOf(w), "host"))
		}
		if r.Holders == 0 {
			r.Mode, r.Capacity = item.Mode.String(), l.Effective(item).Capacity
		}
		return false
	})
	if l.DelayedUntil() != 0 {
		record := l.Record()
		r.delayRow = c.delayRow(record.Delayed, record.Surplus, record.Last.Token)
		r.FollowsRestore = c.m.WaitsAfterRestore(locks.Name(name))
	}
	r.Stopping = c.longestStopping(l.Lost())
	r.TypicalHold = c.typicalHoldMillis(&r)
	r.OverdueAt = warnings.OverdueAt(r.Since, r.TypicalHold)
	return r, true
}

// holderRow is a holder in the detail view of a lock.
type holderRow struct {
	Session      jsonID    `json:"session"`
	Token        jsonID    `json:"token"`
	Since        int64     `json:"since"`
	Queued       int64     `json:"queued"` // when the holder requested the lock
	Labels       allLabels `json:"labels"`
	Permits      uint32    `json:"permits,omitempty"`
	HandleExpiry int64     `json:"expires,omitempty"` // set only if the holder is a lock handle
	MaxHoldUntil int64     `json:"until,omitempty"`   // end of the maximum hold time
	OtherLocks   []string  `json:"with,omitempty"`    // the claim's other locks, which are released together with this lock
	MayBreak     bool      `json:"may"`               // the viewer may break the lock
	Cached       bool      `json:"kept,omitempty"`    // the holder may cache the lock between uses
	Value        string    `json:"value,omitempty"`
	Waits        []waitRow `json:"waits,omitempty"`

	Identity string `json:"identity,omitempty"` // the identity that opened the session
	contact
	lossRow
}

// waitRow is a pending claim that a lock's holder is waiting for.
type waitRow struct {
	Names  []string `json:"names"` // a lock that the viewer may not see has an empty name
	Any    bool     `json:"any,omitempty"`
	Since  int64    `json:"since"`
	Nested bool     `json:"under,omitempty"` // the claim is nested in the holder's grant, and does not merely share its session
}

// holderWaits returns the pending claims of a holder, without the lock names that the viewer may not see.
func (c *catalog) holderWaits(t *tab, holder *locks.Claim) (rows []waitRow) {
	for _, w := range c.m.Locks().Awaited(holder, maxListedClaims) {
		rows = append(rows, waitRow{Names: t.otherLocks(w.Claim, ""), Any: w.Any(), Since: w.Queued, Nested: w.Under})
	}
	return rows
}

// otherLocks returns the names of a claim's locks, except one. A lock that the viewer may not see has an empty name.
func (t *tab) otherLocks(claim *locks.Claim, except locks.Name) (names []string) {
	for _, n := range claim.Names(nil) {
		switch part := t.request.visiblePart; {
		case n == except:
		case part != nil && !part.Locks.Has(string(n)):
			names = append(names, "")
		default:
			names = append(names, string(n))
		}
	}
	return names
}

// waiterRow is a claim in the queue of a lock or election.
type waiterRow struct {
	Session  jsonID    `json:"session"`
	Sequence jsonID    `json:"sequence"`
	Since    int64     `json:"since"`
	Labels   allLabels `json:"labels"`
	Deadline int64     `json:"deadline,omitempty"` // when the waiter times out
	Identity string    `json:"identity,omitempty"` // the identity that opened the session
	IsAside  bool      `json:"aside,omitempty"`    // the waiter is disconnected and passed over
	contact

	Mode       string   `json:"mode,omitempty"` // this field and the next three are set only for a lock
	Permits    uint32   `json:"permits,omitempty"`
	OtherLocks []string `json:"with,omitempty"` // the claim's other locks; see tab.otherLocks
	Any        bool     `json:"any,omitempty"`  // any one of the locks satisfies the claim

	Value    string `json:"value,omitempty"` // this field and the following are set only for an election
	Priority int    `json:"priority,omitempty"`
	preemptionRow
}

// sessionOwner returns the identity that opened a claim's session, or "" if the viewer may not see the session.
func (c *catalog) sessionOwner(t *tab, claim *locks.Claim) string {
	if s := c.m.Sessions().Get(claim.ID.Session); s != nil && t.maySeeSession(s.ID) {
		return s.Owner()
	}
	return ""
}

func (c *catalog) holderRow(h *locks.Claim, item locks.Item) holderRow {
	r := holderRow{
		Session: jsonID(h.ID.Session),
		Token:   jsonID(h.Token),
		Since:   h.Since,
		Queued:  h.Queued,
		Labels:  allLabels(c.labelsOf(h)),
		Permits: item.Permits,
		contact: c.contactOf(h.ID.Session),
		lossRow: c.lossRow(h),
		Cached:  h.IsCached(),
		Value:   valueText(h.Value),
	}
	r.HandleExpiry = c.handleExpiry(h)
	if h.Deadline != 0 {
		r.MaxHoldUntil = c.wallMillis(h.Deadline)
	}
	return r
}

// handleExpiry returns when a detached lock expires without a renewal, in Unix milliseconds, and 0 for any other grant.
func (c *catalog) handleExpiry(h *locks.Claim) int64 {
	s := c.m.Sessions().Get(h.ID.Session)
	if s == nil || !s.Detached() {
		return 0
	}
	return c.wallMillis(min(s.Deadline, cmp.Or(h.Deadline, s.Deadline)))
}

func (c *catalog) waiterRow(t *tab, w *locks.Claim) waiterRow {
	r := waiterRow{Session: jsonID(w.ID.Session), Sequence: jsonID(w.ID.Sequence), Since: w.Queued, Labels: allLabels(c.labelsOf(w))}
	r.Identity, r.IsAside, r.contact = c.sessionOwner(t, w), w.IsAside(), c.contactOf(w.ID.Session)
	if w.Deadline != 0 {
		r.Deadline = c.wallMillis(w.Deadline)
	}
	return r
}

// electionRow is an election in a list.
type electionRow struct {
	Name        string      `json:"name"`
	Term        jsonID      `json:"term"`
	Session     jsonID      `json:"session,omitempty"` // this field and the next four describe the leader
	Labels      briefLabels `json:"labels,omitempty"`
	Token       jsonID      `json:"token,omitempty"`
	Since       int64       `json:"since,omitempty"`
	Value       string      `json:"value,omitempty"`
	LeaderLost  bool        `json:"lost,omitempty"`    // see catalog.hasLostLeader
	Failure     string      `json:"-"`                 // the cause, if the last leader has reported a failure
	Waiting     int         `json:"waiting,omitempty"` // number of connected candidates
	Aside       int         `json:"aside,omitempty"`   // number of further candidates, which are disconnected and passed over
	Candidates  []candidate `json:"next,omitempty"`    // the first waiting candidates, with the disconnected candidates last
	Successor   jsonID      `json:"heir,omitempty"`    // the session that leads next because of a transfer or a preemption
	MayHandOver bool        `json:"may"`               // the viewer may transfer the leadership

	Stopping *stoppingRow `json:"stopping,omitempty"` // the former leader, if it keeps its place
	contact               // of the leader
	lossRow               // of the leader
	delayRow
}

type candidate struct {
	Session  jsonID      `json:"session"`
	Labels   briefLabels `json:"labels"`
	Value    string      `json:"value,omitempty"`
	Priority int         `json:"priority,omitempty"`
	IsAside  bool        `json:"aside,omitempty"` // as in waiterRow
	contact
	preemptionRow
}

// preemptionRow says how a preemption would undo a transfer to a candidate. It is zero if none would.
type preemptionRow struct {
	Warning   string `json:"preemption,omitempty"`
	IsSkipped bool   `json:"skipped,omitempty"` // the candidate would not lead at all
}

func (c *catalog) preemptionRow(chosen, preemptor *elections.Candidate) preemptionRow {
	if preemptor == nil {
		return preemptionRow{}
	}
	p := advice.Preemption{IsLeader: preemptor.Granted(), Tenure: time.Duration(chosen.Tenure/sessions.Millisecond) * time.Millisecond}
	p.Chosen, p.Preemptor = advice.NameCandidates(
		uint64(chosen.ID.Session), c.labelsOf(chosen.Claim).Map(), uint64(preemptor.ID.Session), c.labelsOf(preemptor.Claim).Map())
	return preemptionRow{p.Warning(), p.SkipsChosen()}
}

// maxCandidates is how many waiting candidates a list shows for each election.
const maxCandidates = 3

// hasLostLeader reports whether an election without a leader has lost its last one, to a fault or to a failure that the leader reported.
func (c *catalog) hasLostLeader(r *elections.Record) bool {
	_, hasFailed := failedterms.ReportedFailure(r.Predecessor())
	return hasFailed || !r.Disposable(c.m.Now())
}

func (c *catalog) electionRow(name string) (r electionRow, ok bool) {
	v, ok := c.m.Election(locks.Name(name), maxCandidates)
	if !ok {
		return r, false
	}
	r = electionRow{Name: name, Term: jsonID(v.Record.Term), Waiting: v.Waiting, Aside: v.Aside}
	if l := v.Record.Leader; l != nil {
		r.Session, r.Labels, r.Token, r.Since, r.Value = jsonID(l.Claim.Session), briefLabels(l.Labels),
			jsonID(v.Record.Token), l.Since, valueText(l.Value)
		r.contact, r.lossRow = c.contactOf(l.Claim.Session), c.lossRow(c.m.Elections().Find(l.Claim).Claim)
	} else {
		r.Stopping = c.longestStopping(c.lostLeaders(name))
		r.LeaderLost = c.hasLostLeader(&v.Record)
		r.Failure, _ = failedterms.ReportedFailure(v.Record.Predecessor())
		if v.Record.Delayed > c.m.Now() {
			r.delayRow = c.delayRow(v.Record.Delayed, v.Record.Surplus, v.Record.Token)
		}
		if heir := c.m.Elections().Find(v.Record.Successor); heir != nil && !heir.IsAside() {
			if e := c.m.Elections().Get(v.Name); e != nil && !c.preemptionRow(heir, e.Preemptor(heir)).IsSkipped {
				r.Successor = jsonID(heir.ID.Session)
			}
		}
	}
	for _, s := range v.Candidates {
		r.Candidates = append(r.Candidates, candidate{
			jsonID(s.ID.Session), briefLabels(s.Labels), valueText(s.Value), s.Priority, s.IsAside(), c.contactOf(s.ID.Session),
			c.preemptionRow(s.Candidate, s.Preemptor),
		})
	}
	return r, true
}

// valueText returns a lock's or leader's value for display: truncated text, or the size of binary data.
func valueText(value string) string {
	if !utf8.ValidString(value) {
		return strconv.Itoa(len(value)) + " bytes"
	}
	return truncateText(value)
}

// sessionRow is a session in a list.
type sessionRow struct {
	ID           jsonID      `json:"id"`
	Labels       briefLabels `json:"labels"`
	TTL          int64       `json:"ttl"`               // in milliseconds
	HandleExpiry int64       `json:"expires,omitempty"` // set only for the session of a lock handle
	OldestClaims []claimRow  `json:"has,omitempty"`     // at most maxListedClaims, the oldest first
	Claims       int         `json:"claims"`            // number of locks and elections that the session holds or waits for
	Keys         int         `json:"keys,omitempty"`
	MayEnd       bool        `json:"may"` // the viewer may end the session
	contact
}

type claimRow struct {
	Verb  string `json:"verb"` // holds, waits for, leads or stands for
	Name  string `json:"name"`
	Since int64  `json:"since"`
	Token jsonID `json:"token,omitempty"`

	MinHoldUntil int64 `json:"minUntil,omitempty"` // as in lossRow

	key string // identifies the row among the session's claims
}

// maxListedClaims is how many claims a list shows for each session or holder.
const maxListedClaims = 3

func (c *catalog) sessionRow(name string) (r sessionRow, ok bool) {
	s := c.m.Sessions().Get(SessionOf(name))
	if s == nil {
		return r, false
	}
	r = sessionRow{
		ID: jsonID(s.ID), Labels: briefLabels(c.labelsOfSession(s)), TTL: int64(s.TTL / sessions.Millisecond), contact: c.contactOf(s.ID),
		Claims: c.m.Locks().Items(s.ID) + c.m.Elections().Items(s.ID), Keys: c.m.Store().OwnedKeys(uint64(s.ID)),
	}
	if s.Detached() {
		r.HandleExpiry = c.wallMillis(s.Deadline)
	}
	r.OldestClaims = c.claimsOf(s.ID, maxListedClaims)
	return r, true
}

// claimsOf returns up to limit of a session's oldest claims, locks before elections.
func (c *catalog) claimsOf(session sessions.ID, limit int) (list []claimRow) {
	add := func(claim *locks.Claim, yes, no string, name locks.Name) {
		h := claimRow{Verb: no, Name: string(name), Since: claim.Queued, key: claimKey(claim) + "/" + string(name)}
		if claim.Granted() {
			h.Verb, h.Since, h.Token, h.MinHoldUntil = yes, claim.Since, jsonID(claim.Token), c.minHoldUntil(claim)
		}
		list = append(list, h)
	}
	for _, claim := range c.m.Locks().Oldest(session, limit) {
		for _, name := range claim.Names(nil) {
			add(claim, "holds", "waits for", name)
		}
	}
	for _, d := range c.m.Elections().Oldest(session, limit) {
		add(d.Claim, "leads", "stands for", d.Election)
	}
	return list[:min(len(list), limit)]
}

// labelsOf returns the labels of a claim. A claim without labels shows its session's labels, but only while authentication is
// disabled: permission to observe a lock does not include its sessions.
func (c *catalog) labelsOf(claim *locks.Claim) sessions.Labels {
	if len(claim.Labels) == 0 && c.m.PermissionTable().Mode() == rbac.Off {
		if s := c.m.Sessions().Get(claim.ID.Session); s != nil {
			return s.Labels
		}
	}
	return claim.Labels
}

// labelsOfSession returns the labels of a session. A session without labels shows the labels of its oldest claim.
func (c *catalog) labelsOfSession(s *sessions.Session) sessions.Labels {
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

// nodeRow is a cluster member in the table of nodes.
type nodeRow struct {
	Name              string `json:"name"`
	Endpoint          string `json:"endpoint,omitempty"`
	Role              string `json:"role"`
	State             string `json:"state,omitempty"`
	Zone              string `json:"zone,omitempty"`
	Up                bool   `json:"up"`
	Voter             bool   `json:"voter"`
	LastSeen          int64  `json:"heard,omitempty"`  // set only if the node is down
	Behind            uint64 `json:"behind,omitempty"` // Raft entries that the node has not applied yet
	Version           string `json:"version,omitempty"`
	CertificateExpiry int64  `json:"certificate,omitempty"` // when the node's first certificate expires
	Expiring          bool   `json:"expiring,omitempty"`    // a certificate expires soon
	Disk              uint64 `json:"disk,omitempty"`        // size of the disk in bytes
	Free              uint64 `json:"free,omitempty"`
	LowOnDisk         bool   `json:"scarce,omitempty"`
	Diverged          bool   `json:"differs,omitempty"` // the node's state hash differs from the other nodes'
}

// maxNormalLag is how many entries a node may lag without being shown as behind. A node's report is up to 250 ms old.
const maxNormalLag = 1000

func nodeRows(s *api.StatusResponse, now int64) (rows []nodeRow) {
	newest := uint64(0)
	for _, n := range s.GetNodes() {
		newest = max(newest, n.GetApplied())
	}
	for _, n := range s.GetNodes() {
		r := nodeRow{
			Name:              n.GetName(),
			Endpoint:          n.GetEndpoint(),
			Role:              n.GetRole(),
			State:             n.GetState(),
			Zone:              n.GetZone(),
			Up:                adviceNode(n).IsUp(),
			Voter:             !n.GetLearner(),
			Version:           n.GetVersion(),
			CertificateExpiry: int64(n.GetCertificateExpiresUnixMs()),
			Diverged:          n.GetDiffersIndex() != 0,
			Disk:              n.GetDiskBytes(),
			Free:              warnings.FreeDiskBytes(n),
			LowOnDisk:         warnings.LowOnDisk(n),
			Expiring:          warnings.CertificateExpiresSoon(n, now),
			LastSeen:          warnings.LastSeen(n, now),
		}
		if behind := newest - n.GetApplied(); behind > maxNormalLag {
			r.Behind = behind / maxNormalLag * maxNormalLag
		}
		rows = append(rows, r)
	}
	slices.SortFunc(rows, func(a, b nodeRow) int { return cmp.Compare(a.Name, b.Name) })
	return rows
}
