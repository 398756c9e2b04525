package machine

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
	"pgregory.net/rapid"
)

// writer draws entries like those of a cell with a few clients: most are sensible, some are repeated, late
// or wrong.
type writer struct {
	t        *rapid.T
	now      int64
	request  uint64
	opened   int                               // sessions that were asked for
	sequence map[sessions.ID]sessions.Sequence // the newest of each session
	keepers  map[sessions.ID]uint64            // keep-alive numbers
	sent     []Op                              // everything, for repetitions
	granted  []grant                           // as far as the writer knows
	cached   []locks.ClaimID                   // the grants with a block of tokens
	led      []led
	acked    map[sessions.ID]sessions.Sequence // what it claims to have
	level    Level
	maxLevel Level // the highest level to which the entries rise
	released grant // the last one
	lawless  bool  // no rights are changed
}

type grant struct {
	session sessions.ID
	name    locks.Name
	token   locks.Token
}

func newWriter(t *rapid.T) *writer {
	return &writer{t: t, maxLevel: Newest, sequence: map[sessions.ID]sessions.Sequence{}, keepers: map[sessions.ID]uint64{}, acked: map[sessions.ID]sessions.Sequence{}}
}

func (w *writer) draw(n int, what string) int { return rapid.IntRange(0, n-1).Draw(w.t, what) }

// header draws the times and keep-alives of an entry.
func (w *writer) header() Header {
	w.now += int64(w.draw(3, "millis")) * 40
	if w.draw(40, "rise") == 0 {
		w.level = max(w.level, []Level{w.maxLevel, 4, closedLevel}[w.draw(3, "level")])
	}
	h := Header{Level: w.level, Digests: w.level >= 4, Losses: w.level >= 4, LockRules: w.level >= 5, Summarize: w.level >= 5, RecordOperators: w.level >= 5}
	if h.Corrects = w.level >= 4 && w.draw(25, "corrects") == 0; h.Corrects {
		w.now = max(0, w.now+int64(w.draw(40, "by")-20)*1000)
	}
	h.Millis, h.KeepZooKeeperAddresses = w.now, w.level >= 5 && w.draw(30, "upgraded") == 0
	if w.draw(3, "tick") == 0 {
		h.Elapsed = sessions.Duration(w.draw(12, "elapsed")) * 50 * sessions.Millisecond
	}
	for id := 1; id <= w.opened+1; id++ {
		if w.draw(4, "heard") == 0 {
			w.keepers[sessions.ID(id)]++
			h.Heard = append(h.Heard, KeepAlive{sessions.ID(id), w.keepers[sessions.ID(id)]})
		}
	}
	return h
}

func (w *writer) entry() []byte {
	if w.draw(12, "empty") == 0 {
		return nil
	}
	h := w.header()
	b := h.Append(nil)
	for range w.draw(5, "commands") {
		w.request++
		b = Command{Origin: uint64(1 + w.draw(3, "origin")), Request: w.request, Judged: w.judgedAt(), Asker: w.asker(), Op: w.op()}.Append(b)
	}
	switch w.draw(40, "damage") {
	case 0:
		b = append(b, 0, 0, 0, 9, 99)
	case 1:
		b = append(b, 0, 0, 0, 3, kindAcquire, 1, 1)
	case 2:
		b = b[:1+w.draw(len(b), "cut")]
	}
	return b
}

func (w *writer) session() sessions.ID { return sessions.ID(1 + w.draw(w.opened+1, "session")) }

func (w *writer) once(id sessions.ID) Request {
	if w.sequence[id] == 0 || w.level < 4 || w.draw(12, "misuse") > 0 { // or the last sequence again, by mistake
		w.sequence[id]++
	}
	q := Request{Session: id, Sequence: w.sequence[id]}
	if w.draw(2, "ack") == 0 {
		w.acked[id] = max(w.acked[id], w.sequence[id]-min(w.sequence[id], sessions.Sequence(w.draw(6, "lag"))))
	}
	q.Acked = w.acked[id]
	return q
}

var names = []locks.Name{"a", "a/b", "b", "c"}

func (w *writer) op() Op {
	op := w.fresh()
	w.sent = append(w.sent, op)
	return op
}

func (w *writer) fresh() Op {
	if len(w.sent) > 0 && w.draw(6, "repeat") == 0 {
		return w.sent[w.draw(len(w.sent), "which")]
	}
	if w.level >= 4 && !w.lawless && w.draw(30, "rights") == 0 {
		return w.changeRights()
	}
	if w.level >= 4 && w.draw(25, "cells") == 0 {
		return w.aboutCells()
	}
	if n := len(w.granted); w.level >= 4 && n > 0 && w.draw(20, "value") == 0 {
		g := w.granted[n-1-w.draw(min(n, 3), "grant")]
		return &Proclaim{Leadership: Leadership{w.once(g.session), g.name, g.token}, Value: fmt.Append(nil, w.request), OfLock: true}
	}
	if n := len(w.cached); w.level >= 5 && n > 0 && w.draw(12, "in use") == 0 {
		return &InUse{Claim: w.cached[n-1]}
	}
	if w.level >= 5 && w.draw(12, "resize") == 0 {
		capacity := uint32(w.draw(6, "capacity"))
		return &Resize{Name: names[w.draw(len(names), "semaphore")], Capacity: capacity, Forget: capacity == 0, By: w.by(), Pin: w.level >= 6}
	}
	if n := len(w.granted); w.level >= 6 && n > 0 && w.draw(10, "restore wait") == 0 {
		g := w.granted[n-1-w.draw(min(n, 2), "grant")]
		if w.draw(2, "force") == 0 {
			return &Break{Name: g.name, Token: g.token, Reason: "gone", Force: true}
		}
		return &EndSession{Session: g.session, Why: locks.Ended, Reason: restoreReason}
	}
	if w.level >= 5 && len(w.granted) > 0 && w.draw(12, "handle") == 0 {
		return w.handleOp()
	}
	switch k := w.draw(34, "kind"); {
	case k < 2 || w.opened == 0:
		w.opened++
		o := &OpenSession{TTL: uint64(500 + 250*w.draw(4, "ttl"))}
		o.Nonce = nonceOf(w.opened)
		if w.draw(2, "labels") == 0 {
			o.Labels = sessions.Labels{{Key: "host", Value: fmt.Sprint("h", w.opened)}}
		} else if w.level >= 5 {
			o.Labels = sessions.Labels{{Key: "client", Value: "consul"}}
		}
		if w.level >= 4 && w.draw(2, "owned") == 0 {
			o.Opener = w.owner()
		}
		if w.draw(6, "lease") == 0 { // malformed below level 3
			o.Lease, o.Labels, o.TTL = true, nil, o.TTL+500
			o.Wanted = sessions.ID(w.draw(2, "wants") * w.draw(2*w.opened+1, "wanted"))
		}
		if w.level >= 5 && w.draw(2, "dated") == 0 {
			w.addFirstClaim(o)
		}
		return o
	case k < 3:
		return &EndSession{Session: w.session(), Why: []locks.EndReason{locks.Closed, locks.Ended}[w.draw(2, "why")], Reason: "x", By: w.by()}
	case k < 11:
		o := &Acquire{Request: w.once(w.session()), Try: w.draw(4, "try") == 0}
		o.Wait, o.Delay = uint64(w.draw(5, "wait")*100), uint64(w.draw(3, "delay")*150)
		for _, n := range names {
			if w.draw(3, "take") == 0 {
				o.Items = append(o.Items, w.item(n))
			}
		}
		if o.Items == nil {
			o.Items = []locks.Item{w.item("a")}
		}
		o.Hold = w.hold()
		if slices.ContainsFunc(o.Items, func(it locks.Item) bool { return it.Mode != locks.Exclusive }) {
			o.Least = 0
		}
		if w.level >= 4 {
			w.vary(o)
		}
		if w.level >= 5 && !o.Any {
			o.Primary = uint8(w.draw(len(o.Items), "primary"))
		}
		return o
	case k < 16:
		id := w.session()
		o := &Release{Request: w.once(id), Name: "a", Token: 1}
		if n := len(w.granted); n > 0 && w.draw(8, "wrong") > 0 {
			g := w.granted[n-1-w.draw(min(n, 12), "grant")]
			o.Session, o.Name, o.Token = g.session, g.name, g.token
			o.Request, w.released = w.once(g.session), g
			o.Token += locks.Token(w.draw(4, "of a block") / 3)
		}
		o.Ended = w.ended()
		return o
	case k < 18:
		q := w.once(w.session())
		return &Cancel{Request: q, Claim: q.Sequence%7 + 1 + boolSeq(q.Sequence%7+1 == q.Sequence)}
	case k < 19:
		o := &Break{Name: "a", Token: 1, Reason: "stuck", By: w.by()}
		if n := len(w.granted); n > 0 {
			g := w.granted[n-1-w.draw(min(n, 4), "grant")]
			o.Name, o.Token = g.name, g.token
		}
		return o
	case k < 22:
		return w.txn()
	case k < 23:
		return &Compact{Revision: uint64(w.draw(200, "revision"))}
	case k >= 24:
		return w.election()
	}
	if w.draw(6, "short") == 0 {
		return &StopGrowth{Node: []string{"", "n2"}[w.draw(2, "node")]}
	}
	if w.level >= 5 && w.draw(4, "zookeeper") == 0 {
		return &Configure{ZooKeeperAddresses: SwitchOff + Switch(w.draw(2, "on"))}
	}
	if w.draw(3, "configure") == 0 {
		o := &Configure{QuotaBytes: MinQuota, KeepRevisions: uint64(w.draw(40, "revisions")), KeepMillis: 1000, Initial: w.draw(2, "initial") == 0}
		if o.SetsMaxCellQuota = w.level >= 5 && o.KeepRevisions%2 == 0; o.SetsMaxCellQuota {
			o.MaxCellQuota = o.KeepRevisions % 3 * MinQuota
		}
		return o
	}
	if w.level >= 5 && w.draw(2, "mode") == 0 {
		return &NoteAuthMode{Number: 2, Mode: rights.Mode(w.draw(3, "mode"))}
	}
	return &Hash{}
}

// nonceOf returns the nonce of the nth request for a session.
func nonceOf(n int) sessions.Nonce { return sessions.Nonce{0: byte(n), 15: byte(n>>8) + 1} }

// handleOp draws a renewal or release of a recent grant. The nonce is wrong if an earlier request for a session failed.
func (w *writer) handleOp() Op {
	n := len(w.granted)
	g := w.granted[n-1-w.draw(min(n, 3), "grant")]
	h := Handle{Name: g.name, Token: g.token, Session: g.session, Nonce: nonceOf(int(g.session))}
	if w.draw(3, "release") == 2 {
		return &ReleaseHandle{Handle: h}
	}
	return &RenewHandle{Handle: h, TTLMillis: uint64(w.draw(4, "ttl") * 700), Detach: w.draw(4, "detach") > 0}
}

// vary makes a claim one for any of its locks, one under a grant, or one to keep the lock that was released last.
func (w *writer) vary(o *Acquire) {
	if n := len(w.granted); n > 0 && w.draw(3, "under") == 0 {
		o.Under = []locks.Token{w.granted[n-1-w.draw(min(n, 6), "grant")].token}
	}
	switch g := w.released; w.draw(4, "vary") {
	case 0:
		o.Any = true
	case 1, 2:
		if g.session != 0 {
			o.Request, o.Hold, o.Keep = w.once(g.session), Hold{}, true
			o.Items = []locks.Item{{Name: g.name, Mode: locks.Mode(w.draw(2, "mode"))}}
		}
	}
}

// hold draws bounds of a hold, which are malformed below level 3.
func (w *writer) hold() Hold {
	if w.level < 3 || w.draw(4, "hold") > 0 {
		return Hold{}
	}
	return Hold{Least: uint64(w.draw(3, "least") * 150), Most: uint64(w.draw(3, "most") * 250)}
}

// ended draws whether the holder says that it has ended, which needs level 4.
func (w *writer) ended() Ended { return w.level >= 4 && w.draw(3, "ended") == 0 }

// by draws the name of an operator, which needs level 3.
func (w *writer) by() string { return []string{"", "root@host"}[w.draw(2, "by")] }

func boolSeq(b bool) sessions.Sequence {
	if b {
		return 1
	}
	return 0
}

func (w *writer) item(n locks.Name) locks.Item {
	switch w.draw(4, "mode") {
	case 0:
		return locks.Item{Name: n, Mode: locks.Shared}
	case 1:
		it := locks.Item{Name: n, Mode: locks.Permits, Capacity: 3, Permits: uint32(1 + w.draw(2, "permits"))}
		if w.level >= 5 {
			it.Capacity += uint32(w.draw(4, "capacity") / 3)
		}
		return it
	}
	return locks.Item{Name: n}
}

func (w *writer) txn() Op {
	o := &Txn{}
	if w.draw(2, "once") == 0 {
		o.Request = w.once(w.session())
	}
	key := []string{"k", "l", "y/m", "y/z/n"}[w.draw(4, "key")]
	put := store.Op{Put: &store.PutOp{Key: key, Value: make([]byte, w.draw(200, "size")), Prev: true}}
	if w.draw(2, "owned") == 0 {
		put.Put.Session = uint64(w.session())
	}
	o.Txn.Compares = []store.Compare{{Target: store.TargetHeldLock, Key: "a", Number: uint64(w.draw(9, "token"))}}
	o.Txn.Failure = []store.Op{put, {Range: &store.Query{Key: "k", End: "z"}}}
	o.Txn.Success = []store.Op{{Delete: &store.DeleteOp{Key: key, Prev: true}}}
	if w.draw(3, "range") == 0 {
		o.Txn.Failure[0] = store.Op{Delete: &store.DeleteOp{Key: key, End: "z"}}
	}
	if w.level >= 4 && w.draw(3, "counted") == 0 {
		counted := &store.PutOp{Key: "y/q", Counter: []string{"y/count", "l"}[w.draw(2, "counter")], Numbered: w.draw(3, "numbered") > 0}
		o.Txn.Failure, o.Txn.Large = append(o.Txn.Failure, store.Op{Put: counted}), w.draw(2, "large") == 0
	}
	if w.level >= 5 && w.draw(3, "renews") == 0 {
		o.Txn.Compares[0].Relation = store.NotEqual
		o.Txn.Success = []store.Op{put}
		o.Renewals = []SessionRenewal{{Session: w.session(), TTLMillis: uint64(500 + w.draw(9000, "ttl")), Labels: sessions.Labels{{Key: "renewed"}}}}
	}
	if w.level >= 5 && w.draw(2, "unlocks") == 0 {
		o.Txn.Compares[0].Relation = store.NotEqual // so that it mostly succeeds
		o.Unlocks = []Unlock{{Name: "a", End: []string{"", "z"}[w.draw(2, "end")], Client: "consul", Break: w.draw(2, "break") == 0}}
	}
	if w.level >= 5 && w.draw(6, "job") == 0 {
		o.Txn.Success, o.Txn.Failure = []store.Op{{Put: &store.PutOp{Key: "once/a"}}}, nil
		o.JobAudit = JobAudit{Action: ActionPause, Reason: "a test", By: "ann"}
	}
	if w.level >= 4 && w.draw(4, "light") == 0 {
		o = o.WithoutRanges()
	}
	if w.level >= 4 && w.draw(4, "within") == 0 {
		o = o.WithScanLimit(1 + w.draw(4, "most"))
	}
	return o
}

// saw remembers grants, as clients do.
func (w *writer) saw(out Output) {
	note := func(c *ClaimState) {
		switch {
		case c == nil || !c.Granted:
		case c.Election:
			w.led = append(w.led, led{c.ID.Session, c.Names[0], c.Token})
		default:
			w.granted = append(w.granted, grant{c.ID.Session, c.Names[0], c.Token})
			if c.Kept {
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

// kept returns a text of an Output, whose memory the machine reuses.
func kept(out Output) []string {
	var l []string
	for _, r := range out.Results {
		l = append(l, fmt.Sprintf("result %d/%d %s", r.Origin, r.Request, spelt(r.Reply)))
	}
	for _, e := range out.Events {
		var p Reply
		if e.Reply != nil {
			p, e.Reply = *e.Reply, nil
		}
		l = append(l, fmt.Sprintf("event %+v %s", e, spelt(p)))
	}
	for _, x := range out.Wanted {
		l = append(l, fmt.Sprintf("wanted %+v", x))
	}
	for _, h := range out.Hashes {
		l = append(l, fmt.Sprintf("hash %d %d %x", h.Index, h.Revision, sha256.Sum256(read(h.State))))
	}
	return l
}

func spelt(p Reply) string {
	c, t, first := p.Claim, p.Txn, p.FirstClaim
	p.Claim, p.Txn, p.FirstClaim = nil, nil, nil
	s := fmt.Sprintf("%+v", p)
	if first != nil {
		s += " first claim " + spelt(*first)
	}
	if c != nil {
		s += fmt.Sprintf(" claim %+v", *c)
	}
	if t != nil {
		s += fmt.Sprintf(" txn %x", appendTxnResult(nil, t))
	}
	return s
}

// everything returns the bytes of a snapshot.
func everything(m *Machine) []byte {
	return read(m.Snapshot())
}

// read reads a snapshot to its end and closes it.
func read(w *store.Snapshot) []byte {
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
