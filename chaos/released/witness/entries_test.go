package witness

import (
	"fmt"
	"math/rand/v2"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// writer draws entries as a cell with a handful of clients writes them: mostly
// sensible, since it reads in the state who holds what, and sometimes repeated,
// late, out of bounds or damaged.
type writer struct {
	*rand.Rand
	machine *machine.Machine
	millis  int64
	request uint64
	newest  map[sessions.ID]sessions.Sequence
	heard   uint64
	sent    []machine.Op // for repetitions
	large   bool         // some values are
	lasting bool         // there is one session for long, and it acknowledges no reply
	level   machine.Level
	target  machine.Level    // the level to which the entries rise
	rises   int              // the number of entries until the next rise
	cacher  sessions.ID      // the session that caches a lock
	broken  *machine.Release // for a grant that an operator has just broken
}

// newWriter returns a writer whose entries begin at the level of the first release. Depending on the seed they rise to the
// target level at once, half-way, or not at all. Some writers pass through the levels between.
func newWriter(seed uint64, target machine.Level) *writer {
	w := &writer{
		Rand: rand.New(rand.NewPCG(seed, 0)), newest: map[sessions.ID]sessions.Sequence{}, large: seed%40 == 0, lasting: seed%40 == 1,
		level: machine.Level(released.All[0].Level), target: target, rises: int(seed%3) * 125,
	}
	if target > w.level+1 && seed%3 == 2 { // the runs for the release before have covered the logs that never rise
		w.level, w.rises = target-1, 80
	}
	return w
}

// limits draws some that are reached.
func (w *writer) limits() machine.Limits {
	pick := func(from ...int) int { return from[w.IntN(len(from))] }
	l := machine.Limits{Sessions: pick(5, 12), Claims: pick(8, 60), ClaimsOfSession: pick(3, 20), Waiters: pick(4, 30)}
	l.Store = store.Options{KeepRevisions: uint64(pick(20, 90)), KeepMillis: int64(pick(2000, 20_000))}
	if w.target >= 4 {
		l.Tenures, l.Audit = pick(0, 20), pick(0, 20)
	}
	switch {
	case w.large:
		l.Store.KeepRevisions = 5
	case w.lasting:
		l.Sessions = 1
	default:
		l.Store.QuotaBytes = int64(pick(0, 9000, 20_000))
	}
	return l
}

// one says yes once in n times.
func (w *writer) one(n int) bool { return w.IntN(n) == 0 }

// entry draws an entry, and tells the operations that are in it.
func (w *writer) entry() ([]byte, []machine.Op) {
	if w.one(30) {
		return nil, nil // one of the consensus' own
	}
	h := w.header()
	if w.one(60) {
		w.spoil(&h)
		h.Level = w.level
	}
	b := h.Append(nil)
	ops := make([]machine.Op, w.IntN(5))
	if w.lasting {
		ops = make([]machine.Op, 10)
	}
	for i := range ops {
		w.request++
		ops[i] = w.op()
		c := machine.Command{Origin: uint64(w.IntN(3)), Request: w.request, Op: ops[i]}
		if w.level > 2 || w.one(200) { // malformed below level 3
			c.Judged, c.Asker = w.judged(), w.asker()
		}
		b = c.Append(b)
	}
	if len(ops) > 0 && w.one(20) { // not the version
		switch i := 1 + w.IntN(len(b)-1); w.IntN(3) {
		case 0:
			b = b[:i]
		case 1:
			b[i] ^= 1 << w.IntN(8)
		default:
			b = append(b, 0, 0, 0, 3, byte(w.IntN(20)), 1, 1)
		}
	}
	return b, ops
}

// header draws what an entry says of time.
func (w *writer) header() machine.Header {
	w.millis += w.Int64N(100)
	if w.rises--; w.rises < 0 {
		w.level = w.target
	}
	h := machine.Header{Level: w.level, Millis: w.millis}
	if w.level >= 4 {
		w.extendHeader(&h)
	}
	if w.level >= 5 {
		w.enableLevel5Rules(&h)
	}
	if w.one(3) {
		h.Elapsed = sessions.Duration(w.IntN(600)) * sessions.Millisecond
	}
	for id := sessions.ID(1); id <= w.last()+1; id++ {
		if w.machine.Sessions().Get(id) != nil && !w.one(3) || w.one(50) {
			w.heard++
			h.Heard = append(h.Heard, machine.KeepAlive{Session: id, Number: w.heard})
		}
	}
	return h
}

func (w *writer) op() machine.Op {
	if len(w.sent) > 0 && w.one(8) {
		return w.sent[max(0, len(w.sent)-1-w.IntN(40))]
	}
	var op machine.Op
	switch {
	case (w.level >= 5 && w.one(4)) || (w.target >= 5 && w.one(100)):
		op = w.level5Op()
	case (w.level >= 4 && w.one(2)) || w.one(100):
		op = w.level4Op()
	default:
		op = w.sensible()
	}
	if w.one(8) && !w.lasting {
		w.spoil(op)
	}
	w.sent = append(w.sent, op)
	return op
}

// last is the newest session. A lease can have an id far above the others, which clients do not use.
func (w *writer) last() sessions.ID { return min(w.machine.Sessions().Last(), 400) }

// session draws one of those that there are, or rarely one that is over or has
// not begun.
func (w *writer) session() sessions.ID {
	last := int(w.last())
	for range 20 {
		if id := sessions.ID(1 + w.IntN(last+1)); w.machine.Sessions().Get(id) != nil {
			return id
		}
	}
	return sessions.ID(1 + w.IntN(last+2))
}

// once begins a request of a session, rarely under a sequence that was used before.
func (w *writer) once(id sessions.ID) machine.Request {
	w.newest[id]++
	q := machine.Request{Session: id, Sequence: w.newest[id]}
	if w.one(40) {
		q.Sequence = 1 + sessions.Sequence(w.Uint64N(uint64(q.Sequence)))
	}
	if w.one(2) && !w.lasting {
		q.Acked = q.Sequence - min(q.Sequence, sessions.Sequence(w.IntN(12)))
	}
	return q
}

var names = []locks.Name{"a", "a/b", "b", "ü"}

// held draws a grant, or a leadership, of those that there are, and a request of
// whoever has it; where there is none, both are made up.
func (w *writer) held(election bool) (machine.Request, locks.Name, locks.Token) {
	for range 10 {
		id := w.session()
		claims := w.machine.Claims(id)
		if election {
			claims = w.machine.Candidacies(id)
		}
		if len(claims) == 0 {
			continue
		}
		if c := claims[w.IntN(len(claims))]; c.Granted {
			if w.one(10) {
				id = w.session()
			}
			return w.once(id), c.Names[w.IntN(len(c.Names))], c.Token
		}
	}
	return w.once(w.session()), names[w.IntN(len(names))], locks.Token(1 + w.IntN(9))
}

// sensible draws an operation that a client might ask for.
func (w *writer) sensible() machine.Op {
	if w.machine.Sessions().Len() == 0 || w.one(12) {
		return w.open()
	}
	if w.one(5) && (w.level > 2 || w.one(20)) { // malformed below level 3
		return w.operator()
	}
	switch k := w.IntN(40); {
	case k < 20 && w.large:
		return w.transaction()
	case k < 1 && !w.lasting:
		return &machine.EndSession{Session: w.session(), Why: []locks.EndReason{locks.Closed, locks.Ended}[w.IntN(2)], Reason: "maintenance", By: w.by()}
	case k < 10:
		return w.acquire()
	case k < 16:
		q, name, token := w.held(false)
		return &machine.Release{Request: q, Name: name, Token: token}
	case k < 18:
		q := w.once(w.session())
		return &machine.Cancel{Request: q, Claim: max(1, q.Sequence-min(q.Sequence, sessions.Sequence(1+w.IntN(10))))}
	case k < 19:
		_, name, token := w.held(false)
		return &machine.Break{Name: name, Token: token, Reason: "stuck", By: w.by()}
	case k < 25:
		return w.transaction()
	case k < 26:
		return &machine.Compact{Revision: w.revision()}
	case k < 27:
		return &machine.Hash{}
	case k < 33:
		return w.campaign()
	}
	return w.asLeader()
}

func (w *writer) open() machine.Op {
	o := &machine.OpenSession{TTL: uint64(500 + 250*w.IntN(6)), Labels: w.labels()}
	o.Nonce[0] = byte(1 + w.IntN(200)) // some twice
	if w.lasting {
		o.TTL = 3_600_000
	}
	if w.level > 2 && w.one(2) {
		o.Opener = w.identity()
	}
	if w.level > 2 && w.one(5) {
		o.Lease, o.Labels, o.Wanted = true, nil, sessions.ID(w.IntN(2)*w.IntN(40))
	}
	return o
}

// hold draws bounds for how long something is held: none below level 3.
func (w *writer) hold() (h machine.Hold) {
	if w.level > 2 && w.one(4) {
		h.Least, h.Most = w.wait(), w.wait()
	}
	return h
}

func (w *writer) labels() (l sessions.Labels) {
	for i := range w.IntN(4) {
		l = append(l, sessions.Label{Key: fmt.Sprint("key", i), Value: fmt.Sprint(w.IntN(1000))})
	}
	return l
}

// wait draws for how many milliseconds something waits, often for ever.
func (w *writer) wait() uint64 { return uint64(max(0, w.IntN(8)-3) * 150) }

func (w *writer) acquire() machine.Op {
	o := &machine.Acquire{Request: w.once(w.session()), Try: w.one(4), Wait: w.wait(), Delay: w.wait(), Labels: w.labels()}
	for _, n := range names {
		if len(o.Items) > 0 && !w.one(4) {
			continue
		}
		it := locks.Item{Name: n}
		switch w.IntN(4) {
		case 0:
			it.Mode = locks.Shared
		case 1:
			it.Mode, it.Capacity, it.Permits = locks.Permits, 3, uint32(1+w.IntN(2))
		}
		if it.Mode == locks.Permits && w.one(8) {
			it.Capacity = 4
		}
		if !w.one(4) {
			o.Items = append(o.Items, it)
		}
	}
	if o.Items == nil {
		o.Items = []locks.Item{{Name: names[w.IntN(len(names))]}}
	}
	o.Hold = w.hold()
	return o
}

func (w *writer) campaign() machine.Op {
	o := &machine.Campaign{
		Request: w.once(w.session()), Name: names[w.IntN(2)], Value: fmt.Append(nil, "value ", w.IntN(1000)),
		Priority: int64(w.IntN(4)), Preempt: w.one(3), Tenure: w.wait(), Aging: 1000, Try: w.one(6), Wait: w.wait(), Labels: w.labels(),
	}
	if w.one(10) {
		o.Aging = 2000
	}
	if o.Hold = w.hold(); w.level > 2 {
		o.Delay = w.wait()
	}
	return o
}

// asLeader draws what a leader does, or an operator in its place.
func (w *writer) asLeader() machine.Op {
	q, name, token := w.held(true)
	as := machine.Leadership{Request: q, Name: name, Token: token}
	if w.one(6) {
		as.Request = machine.Request{}
	}
	switch w.IntN(4) {
	case 0:
		return &machine.Proclaim{Leadership: as, Value: make([]byte, w.IntN(200))}
	case 1:
		if w.one(4) {
			as.Request = machine.Request{Session: q.Session} // who acts for the leader
		}
		return &machine.Resign{Leadership: as, Reason: "done", By: w.by()}
	}
	o := &machine.Transfer{Leadership: as, To: w.session(), Reason: "moved", By: w.by()}
	for id := range w.last() { // to a candidate, if there is one
		if l := w.machine.Candidacies(id + 1); len(l) > 0 && l[0].Names[0] == name && !l[0].Granted && !w.one(4) {
			o.To = id + 1
		}
	}
	return o
}
