package machine

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"pgregory.net/rapid"
)

// entryGenerator draws entries like the entries of a cell with a few clients. Most commands are valid, and some are
// repeated, late or wrong.
type entryGenerator struct {
	t             *rapid.T
	now           int64
	request       uint64
	opened        int                               // the number of requested sessions
	sequence      map[sessions.ID]sessions.Sequence // the newest sequence number of each session
	keepAlives    map[sessions.ID]uint64            // keep-alive numbers
	sent          []Op                              // all commands so far, for retries
	granted       []grant                           // the grants that the generator has seen
	cached        []locks.ClaimID                   // the grants with a block of tokens
	leaderships   []seenLeadership
	acked         map[sessions.ID]sessions.Sequence // the acknowledged sequence number of each session
	level         Level
	maxLevel      Level // the highest level to which the entries rise
	released      grant // the last released grant
	noAuthChanges bool  // if set, permissions are never changed
}

type grant struct {
	session sessions.ID
	name    locks.Name
	token   locks.Token
}

func newEntryGenerator(t *rapid.T) *entryGenerator {
	return &entryGenerator{
		t:          t,
		maxLevel:   Newest,
		sequence:   map[sessions.ID]sessions.Sequence{},
		keepAlives: map[sessions.ID]uint64{},
		acked:      map[sessions.ID]sessions.Sequence{},
	}
}

func (w *entryGenerator) drawInt(n int, what string) int {
	return rapid.IntRange(0, n-1).Draw(w.t, what)
}

// drawHeader draws the times and keep-alives of an entry.
func (w *entryGenerator) drawHeader() Header {
	w.now += int64(w.drawInt(3, "millis")) * 40
	if w.drawInt(40, "rise") == 0 {
		w.level = max(w.level, min(w.maxLevel, []Level{w.maxLevel, 4, 5, 6, 7}[w.drawInt(5, "level")]))
	}
	h := Header{
		Level:           w.level,
		Digests:         w.level >= 4,
		Losses:          w.level >= 4,
		LockRules:       w.level >= 5,
		Summarize:       w.level >= 5,
		RecordOperators: w.level >= 5,
	}
	h.Corrects = w.level >= 4 && w.drawInt(25, "corrects") == 0
	if h.Corrects {
		w.now = max(0, w.now+int64(w.drawInt(40, "by")-20)*1000)
	}
	h.Millis, h.KeepZooKeeperAddresses = w.now, w.level >= 5 && w.drawInt(30, "upgraded") == 0
	h.StartsCounters = w.level >= 7 && w.drawInt(10, "new") == 0
	if w.drawInt(3, "tick") == 0 {
		h.Elapsed = sessions.Duration(w.drawInt(12, "elapsed")) * 50 * sessions.Millisecond
	}
	for id := 1; id <= w.opened+1; id++ {
		if w.drawInt(4, "heard") == 0 {
			w.keepAlives[sessions.ID(id)]++
			h.KeepAlives = append(h.KeepAlives, KeepAlive{sessions.ID(id), w.keepAlives[sessions.ID(id)]})
		}
	}
	return h
}

func (w *entryGenerator) drawEntry() []byte {
	if w.drawInt(12, "empty") == 0 {
		return nil
	}
	h := w.drawHeader()
	b := h.Append(nil)
	for range w.drawInt(5, "commands") {
		w.request++
		b = Command{
			Origin:       uint64(1 + w.drawInt(3, "origin")),
			Request:      w.request,
			AuthRevision: w.drawAuthRevision(),
			Sender:       w.drawSender(),
			Op:           w.drawOp(),
		}.Append(b)
	}
	switch w.drawInt(40, "damage") {
	case 0:
		b = append(b, 0, 0, 0, 9, 99)
	case 1:
		b = append(b, 0, 0, 0, 3, kindAcquire, 1, 1)
	case 2:
		b = b[:1+w.drawInt(len(b), "cut")]
	}
	return b
}

func (w *entryGenerator) drawSession() sessions.ID {
	return sessions.ID(1 + w.drawInt(w.opened+1, "session"))
}

func (w *entryGenerator) drawRequest(id sessions.ID) Request {
	if w.sequence[id] == 0 || w.level < 4 || w.drawInt(12, "misuse") > 0 { // Otherwise the last sequence number is wrongly reused.
		w.sequence[id]++
	}
	q := Request{Session: id, Sequence: w.sequence[id]}
	if w.drawInt(2, "ack") == 0 {
		w.acked[id] = max(w.acked[id], w.sequence[id]-min(w.sequence[id], sessions.Sequence(w.drawInt(6, "lag"))))
	}
	q.Acked = w.acked[id]
	return q
}

var lockNames = []locks.Name{"a", "a/b", "b", "c"}

func (w *entryGenerator) drawOp() Op {
	op := w.drawNewOp()
	w.sent = append(w.sent, op)
	return op
}

func (w *entryGenerator) drawNewOp() Op {
	if len(w.sent) > 0 && w.drawInt(6, "repeat") == 0 {
		return w.sent[w.drawInt(len(w.sent), "which")]
	}
	if w.level >= 4 && !w.noAuthChanges && w.drawInt(30, "rights") == 0 {
		return w.changeRights()
	}
	if w.level >= 4 && w.drawInt(25, "cells") == 0 {
		return w.drawCellOp()
	}
	if n := len(w.granted); w.level >= 4 && n > 0 && w.drawInt(20, "value") == 0 {
		g := w.granted[n-1-w.drawInt(min(n, 3), "grant")]
		return &Proclaim{Leadership: Leadership{w.drawRequest(g.session), g.name, g.token}, Value: fmt.Append(nil, w.request), OfLock: true}
	}
	if n := len(w.cached); w.level >= 5 && n > 0 && w.drawInt(12, "in use") == 0 {
		return &InUse{Claim: w.cached[n-1]}
	}
	if w.level >= 5 && w.drawInt(12, "resize") == 0 {
		capacity := uint32(w.drawInt(6, "capacity"))
		return &Resize{
			Name:     lockNames[w.drawInt(len(lockNames), "semaphore")],
			Capacity: capacity,
			Forget:   capacity == 0,
			By:       w.drawOperator(),
			Pin:      w.level >= 6,
		}
	}
	if n := len(w.granted); w.level >= 6 && n > 0 && w.drawInt(10, "restore wait") == 0 {
		g := w.granted[n-1-w.drawInt(min(n, 2), "grant")]
		if w.drawInt(2, "force") == 0 {
			return &Break{Name: g.name, Token: g.token, Reason: "gone", Force: true}
		}
		return &EndSession{Session: g.session, Why: locks.Ended, Reason: restoreReason}
	}
	if w.level >= 5 && len(w.granted) > 0 && w.drawInt(12, "handle") == 0 {
		return w.handleOp()
	}
	if w.level >= 8 && w.drawInt(7, "presence") == 0 {
		return w.drawPresence()
	}
	switch k := w.drawInt(34, "kind"); {
	case k < 2 || w.opened == 0:
		w.opened++
		o := &OpenSession{TTL: uint64(500 + 250*w.drawInt(4, "ttl"))}
		o.Nonce = nonceOf(w.opened)
		if w.drawInt(2, "labels") == 0 {
			o.Labels = sessions.Labels{{Key: "host", Value: fmt.Sprint("h", w.opened)}}
		} else if w.level >= 5 {
			o.Labels = sessions.Labels{{Key: "client", Value: "consul"}}
		}
		if w.level >= 4 && w.drawInt(2, "owned") == 0 {
			o.Opener = w.drawOwner()
		}
		if w.drawInt(6, "lease") == 0 { // malformed below level 3
			o.Lease, o.Labels, o.TTL = true, nil, o.TTL+500
			o.Wanted = sessions.ID(w.drawInt(2, "wants") * w.drawInt(2*w.opened+1, "wanted"))
		}
		if w.level >= 5 && w.drawInt(2, "dated") == 0 {
			w.addFirstClaim(o)
		}
		return o
	case k < 3:
		return &EndSession{
			Session: w.drawSession(),
			Why:     []locks.EndReason{locks.Closed, locks.Ended}[w.drawInt(2, "why")],
			Reason:  "x",
			By:      w.drawOperator(),
			Force:   w.drawForce(),
		}
	case k < 11:
		o := &Acquire{Request: w.drawRequest(w.drawSession()), Try: w.drawInt(4, "try") == 0}
		o.Wait, o.Delay = uint64(w.drawInt(5, "wait")*100), uint64(w.drawInt(3, "delay")*150)
		for _, n := range lockNames {
			if w.drawInt(3, "take") == 0 {
				o.Items = append(o.Items, w.drawItem(n))
			}
		}
		if o.Items == nil {
			o.Items = []locks.Item{w.drawItem("a")}
		}
		o.Hold = w.drawHold()
		if slices.ContainsFunc(o.Items, func(it locks.Item) bool { return it.Mode != locks.Exclusive }) {
			o.Min = 0
		}
		if w.level >= 4 {
			w.varyAcquire(o)
		}
		if w.level >= 5 && !o.Any {
			o.Primary = uint8(w.drawInt(len(o.Items), "primary"))
		}
		return o
	case k < 16:
		id := w.drawSession()
		o := &Release{Request: w.drawRequest(id), Name: "a", Token: 1}
		if n := len(w.granted); n > 0 && w.drawInt(8, "wrong") > 0 {
			g := w.granted[n-1-w.drawInt(min(n, 12), "grant")]
			o.Session, o.Name, o.Token = g.session, g.name, g.token
			o.Request, w.released = w.drawRequest(g.session), g
			o.Token += locks.Token(w.drawInt(4, "of a block") / 3)
		}
		o.Ended = w.drawEnded()
		return o
	case k < 18:
		q := w.drawRequest(w.drawSession())
		return &Cancel{Request: q, Claim: q.Sequence%7 + 1 + boolSeq(q.Sequence%7+1 == q.Sequence)}
	case k < 19:
		o := &Break{Name: "a", Token: 1, Reason: "stuck", By: w.drawOperator(), Force: w.drawForce()}
		if n := len(w.granted); n > 0 {
			g := w.granted[n-1-w.drawInt(min(n, 4), "grant")]
			o.Name, o.Token = g.name, g.token
		}
		return o
	case k < 22:
		return w.drawTxn()
	case k < 23:
		return &Compact{Revision: uint64(w.drawInt(200, "revision"))}
	case k >= 24:
		return w.drawElectionOp()
	}
	if w.drawInt(6, "short") == 0 {
		return &StopGrowth{Node: []string{"", "n2"}[w.drawInt(2, "node")]}
	}
	if w.level >= 5 && w.drawInt(4, "zookeeper") == 0 {
		return &Configure{ZooKeeperAddresses: SwitchOff + Switch(w.drawInt(2, "on"))}
	}
	if w.drawInt(3, "configure") == 0 {
		o := &Configure{
			QuotaBytes:    MinQuota,
			KeepRevisions: uint64(w.drawInt(40, "revisions")),
			KeepMillis:    1000,
			Initial:       w.drawInt(2, "initial") == 0,
		}
		o.SetsMaxCellQuota = w.level >= 5 && o.KeepRevisions%2 == 0
		if o.SetsMaxCellQuota {
			o.MaxCellQuota = o.KeepRevisions % 3 * MinQuota
		}
		return o
	}
	if w.level >= 5 && w.drawInt(2, "mode") == 0 {
		return &NoteAuthMode{Number: 2, Mode: rbac.Mode(w.drawInt(3, "mode"))}
	}
	return &Hash{}
}

// nonceOf returns the nonce of the nth request for a session.
func nonceOf(n int) sessions.Nonce { return sessions.Nonce{0: byte(n), 15: byte(n>>8) + 1} }

// drawPresence draws a report about the clients of some sessions, or about the death of a session. The nonce of that session is wrong
// if an earlier request for a session failed.
func (w *entryGenerator) drawPresence() Op {
	if id := w.drawSession(); w.drawInt(8, "death") == 7 {
		return &EndSession{Session: id, Why: locks.Closed, DeadNonce: nonceOf(int(id))}
	}
	o := &Presence{Connected: w.drawInt(3, "connected") == 2}
	for range 1 + w.drawInt(3, "sessions") {
		o.Sessions = append(o.Sessions, w.drawSession())
	}
	return o
}

// handleOp draws a renewal or release of a recent grant. The nonce is wrong if an earlier request for a session failed.
func (w *entryGenerator) handleOp() Op {
	n := len(w.granted)
	g := w.granted[n-1-w.drawInt(min(n, 3), "grant")]
	h := Handle{Name: g.name, Token: g.token, Session: g.session, Nonce: nonceOf(int(g.session))}
	if w.drawInt(3, "release") == 2 {
		return &ReleaseHandle{Handle: h}
	}
	return &RenewHandle{Handle: h, TTLMillis: uint64(w.drawInt(4, "ttl") * 700), Detach: w.drawInt(4, "detach") > 0}
}

// varyAcquire turns a claim into a claim for any of its locks, a claim under a grant, or a claim that caches the last
// released lock.
func (w *entryGenerator) varyAcquire(o *Acquire) {
	if n := len(w.granted); n > 0 && w.drawInt(3, "under") == 0 {
		o.Under = []locks.Token{w.granted[n-1-w.drawInt(min(n, 6), "grant")].token}
	}
	switch g := w.released; w.drawInt(4, "vary") {
	case 0:
		o.Any = true
	case 1, 2:
		if g.session != 0 {
			o.Request, o.Hold, o.Cache = w.drawRequest(g.session), Hold{}, true
			o.Items = []locks.Item{{Name: g.name, Mode: locks.Mode(w.drawInt(2, "mode"))}}
		}
	}
}

// drawHold draws limits of a hold time, which are malformed below level 3.
func (w *entryGenerator) drawHold() Hold {
	if w.level < 3 || w.drawInt(4, "hold") > 0 {
		return Hold{}
	}
	return Hold{Min: uint64(w.drawInt(3, "least") * 150), Max: uint64(w.drawInt(3, "most") * 250)}
}

// drawEnded draws whether the holder reports that its work has ended, which needs level 4.
func (w *entryGenerator) drawEnded() Ended { return w.level >= 4 && w.drawInt(3, "ended") == 0 }

// drawForce draws whether an operator skips the wait for the holder, which needs level 7.
func (w *entryGenerator) drawForce() bool { return w.level >= 7 && w.drawInt(3, "force") == 0 }

// drawOperator draws the name of an operator, which needs level 3.
func (w *entryGenerator) drawOperator() string { return []string{"", "root@host"}[w.drawInt(2, "by")] }

func boolSeq(b bool) sessions.Sequence {
	if b {
		return 1
	}
	return 0
}

func (w *entryGenerator) drawItem(n locks.Name) locks.Item {
	switch w.drawInt(4, "mode") {
	case 0:
		return locks.Item{Name: n, Mode: locks.Shared}
	case 1:
		it := locks.Item{Name: n, Mode: locks.Permits, Capacity: 3, Permits: uint32(1 + w.drawInt(2, "permits"))}
		if w.level >= 5 {
			it.Capacity += uint32(w.drawInt(4, "capacity") / 3)
		}
		return it
	}
	return locks.Item{Name: n}
}

func (w *entryGenerator) drawTxn() Op {
	o := &Txn{}
	if w.drawInt(2, "once") == 0 {
		o.Request = w.drawRequest(w.drawSession())
	}
	key := []string{"k", "l", "y/m", "y/z/n"}[w.drawInt(4, "key")]
	put := store.Op{Put: &store.PutOp{Key: key, Value: make([]byte, w.drawInt(200, "size")), Prev: true}}
	if w.drawInt(2, "owned") == 0 {
		put.Put.Session = uint64(w.drawSession())
	}
	o.Txn.Compares = []store.Compare{{Target: store.TargetHeldLock, Key: "a", Number: uint64(w.drawInt(9, "token"))}}
	o.Txn.Failure = []store.Op{put, {Range: &store.Query{Key: "k", End: "z"}}}
	o.Txn.Success = []store.Op{{Delete: &store.DeleteOp{Key: key, Prev: true}}}
	if w.drawInt(3, "range") == 0 {
		o.Txn.Failure[0] = store.Op{Delete: &store.DeleteOp{Key: key, End: "z"}}
	}
	if w.level >= 4 && w.drawInt(3, "counted") == 0 {
		counted := &store.PutOp{
			Key:      "y/q",
			Counter:  []string{"y/count", "l"}[w.drawInt(2, "counter")],
			Numbered: w.drawInt(3, "numbered") > 0,
		}
		o.Txn.Failure, o.Txn.Large = append(o.Txn.Failure, store.Op{Put: counted}), w.drawInt(2, "large") == 0
	}
	if w.level >= 5 && w.drawInt(3, "renews") == 0 {
		o.Txn.Compares[0].Relation = store.NotEqual
		o.Txn.Success = []store.Op{put}
		o.Renewals = []SessionRenewal{
			{Session: w.drawSession(), TTLMillis: uint64(500 + w.drawInt(9000, "ttl")), Labels: sessions.Labels{{Key: "renewed"}}},
		}
	}
	if w.level >= 5 && w.drawInt(2, "unlocks") == 0 {
		o.Txn.Compares[0].Relation = store.NotEqual // This makes the transaction succeed in most cases.
		o.Unlocks = []Unlock{{Name: "a", End: []string{"", "z"}[w.drawInt(2, "end")], Client: "consul", Break: w.drawInt(2, "break") == 0}}
	}
	if w.level >= 5 && w.drawInt(6, "job") == 0 {
		o.Txn.Success, o.Txn.Failure = []store.Op{{Put: &store.PutOp{Key: "once/a"}}}, nil
		o.JobAudit = JobAudit{Action: ActionPause, Reason: "a test", By: "ann"}
	}
	if w.level >= 4 && w.drawInt(4, "light") == 0 {
		o = o.WithoutRanges()
	}
	if w.level >= 4 && w.drawInt(4, "within") == 0 {
		o = o.WithScanLimit(1 + w.drawInt(4, "most"))
	}
	return o
}

// recordGrants remembers grants, as clients do.
func (w *entryGenerator) recordGrants(out Output) {
	note := func(c *ClaimState) {
		switch {
		case c == nil || !c.Granted:
		case c.Election:
			w.leaderships = append(w.leaderships, seenLeadership{c.ID.Session, c.Names[0], c.Token})
		default:
			w.granted = append(w.granted, grant{c.ID.Session, c.Names[0], c.Token})
			if c.Cached {
				w.cached = append(w.cached, c.ID)
			}
		}
	}
	for _, r := range out.Results {
		note(r.Reply.Claim)
	}
	for _, e := range out.Events {
		if e.Reply != nil {
			note(e.Reply.Claim)
		}
	}
}

// formatOutput returns an Output as text, because the machine reuses the Output's memory.
func formatOutput(out Output) []string {
	var l []string
	for _, r := range out.Results {
		l = append(l, fmt.Sprintf("result %d/%d %s", r.Origin, r.Request, formatFullReply(r.Reply)))
	}
	for _, e := range out.Events {
		var p Reply
		if e.Reply != nil {
			p, e.Reply = *e.Reply, nil
		}
		l = append(l, fmt.Sprintf("event %+v %s", e, formatFullReply(p)))
	}
	for _, x := range out.Wanted {
		l = append(l, fmt.Sprintf("wanted %+v", x))
	}
	for _, h := range out.Hashes {
		l = append(l, fmt.Sprintf("hash %d %d %x", h.Index, h.Revision, sha256.Sum256(readSnapshot(h.State))))
	}
	return l
}

func formatFullReply(p Reply) string {
	c, t, first := p.Claim, p.Txn, p.FirstClaim
	p.Claim, p.Txn, p.FirstClaim = nil, nil, nil
	s := fmt.Sprintf("%+v", p)
	if first != nil {
		s += " first claim " + formatFullReply(*first)
	}
	if c != nil {
		s += fmt.Sprintf(" claim %+v", *c)
	}
	if t != nil {
		s += fmt.Sprintf(" txn %x", appendTxnResult(nil, t))
	}
	return s
}

// snapshotOf returns the bytes of a snapshot.
func snapshotOf(m *Machine) []byte {
	return readSnapshot(m.Snapshot())
}

// readSnapshot reads a snapshot to the end, and closes the snapshot.
func readSnapshot(w *store.Snapshot) []byte {
	defer w.Close()
	var all []byte
	for {
		piece, done := w.Next(nil)
		all = append(all, piece...)
		if done {
			return slices.Clip(all)
		}
	}
}
