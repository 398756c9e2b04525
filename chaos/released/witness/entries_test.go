package witness

import (
	"fmt"
	"math/rand/v2"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// entryGenerator generates random log entries, as a cell with a few clients would write them. Most commands are valid, because the
// generator reads the current holders from the state. Some commands are repeated, late, out of range or corrupted.
type entryGenerator struct {
	*rand.Rand
	machine  *machine.Machine
	millis   int64
	request  uint64
	newest   map[sessions.ID]sessions.Sequence
	heard    uint64
	sent     []machine.Op // Earlier operations, which may be repeated.
	large    bool         // Some values are large.
	lasting  bool         // A single long-lived session acknowledges no reply.
	level    machine.Level
	target   machine.Level    // the level to which the entries rise
	rises    int              // the number of entries until the rise
	cacher   sessions.ID      // the session that caches a lock
	restored []*machine.Break // for the grants that the last restore has ended
	broken   *machine.Release // for a grant that an operator has just broken
}

// firstLevel is the feature level at which the random logs begin. The recordings cover the lower levels, and the rises from them.
const firstLevel machine.Level = 7

// newEntryGenerator returns a generator whose entries begin at firstLevel. Depending on the seed, the level rises to the target at once,
// half-way, or not at all.
func newEntryGenerator(seed uint64, target machine.Level) *entryGenerator {
	return &entryGenerator{
		Rand: rand.New(rand.NewPCG(seed, 0)), newest: map[sessions.ID]sessions.Sequence{}, large: seed%40 == 0, lasting: seed%40 == 1,
		level: firstLevel, target: target, rises: int(seed%3) * 125,
	}
}

// randomLimits returns limits that are small enough to be reached.
func (w *entryGenerator) randomLimits() logLimits {
	pick := func(from ...int) int { return from[w.IntN(len(from))] }
	l := logLimits{Sessions: pick(5, 12), Claims: pick(8, 60), ClaimsOfSession: pick(3, 20), Waiters: pick(4, 30)}
	l.KeepRevisions, l.KeepMillis = pick(20, 90), pick(2000, 20_000)
	l.Tenures, l.Audit = pick(0, 20), pick(0, 20)
	switch {
	case w.large:
		l.KeepRevisions = 5
	case w.lasting:
		l.Sessions = 1
	default:
		l.QuotaBytes = pick(0, 9000, 20_000)
	}
	return l
}

// oneIn returns true with a probability of 1/n.
func (w *entryGenerator) oneIn(n int) bool { return w.IntN(n) == 0 }

// nextEntry returns a random entry, and the operations in the entry.
func (w *entryGenerator) nextEntry() ([]byte, []machine.Op) {
	if w.oneIn(30) {
		return nil, nil // An empty entry, as Raft writes after an election.
	}
	h := w.nextHeader()
	if w.oneIn(60) {
		w.corruptField(&h)
		h.Level = w.level
	}
	b := h.Append(nil)
	ops := make([]machine.Op, w.IntN(5))
	if w.lasting {
		ops = make([]machine.Op, 10)
	}
	for i := range ops {
		w.request++
		ops[i] = w.nextOp()
		c := machine.Command{Origin: uint64(w.IntN(3)), Request: w.request, Op: ops[i]}
		c.AuthRevision, c.Sender = w.randomAuthRevision(), w.randomSender()
		b = c.Append(b)
	}
	if len(ops) > 0 && w.oneIn(20) { // Corrupt any byte except the version.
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

// nextHeader returns a random header, with the entry's time and keep-alives.
func (w *entryGenerator) nextHeader() machine.Header {
	w.millis += w.Int64N(100)
	w.rises--
	if w.rises < 0 {
		w.level = w.target
	}
	h := machine.Header{Level: w.level, Millis: w.millis}
	w.extendHeader(&h)
	w.enableLevel5Rules(&h)
	h.StartsCounters = w.oneIn(10) // The flag must have no effect after a cell's first entry.
	if w.oneIn(3) {
		h.Elapsed = sessions.Duration(w.IntN(600)) * sessions.Millisecond
	}
	for id := sessions.ID(1); id <= w.lastSession()+1; id++ {
		if (w.machine.Sessions().Get(id) != nil && !w.oneIn(3)) || w.oneIn(50) {
			w.heard++
			h.KeepAlives = append(h.KeepAlives, machine.KeepAlive{Session: id, Number: w.heard})
		}
	}
	return h
}

func (w *entryGenerator) nextOp() machine.Op {
	if len(w.sent) > 0 && w.oneIn(8) {
		return w.sent[max(0, len(w.sent)-1-w.IntN(40))]
	}
	var op machine.Op
	switch {
	case w.oneIn(8):
		op = w.level7Op()
	case w.oneIn(8):
		op = w.level6Op()
	case w.oneIn(4):
		op = w.level5Op()
	case w.oneIn(2):
		op = w.level4Op()
	default:
		op = w.plausibleOp()
	}
	if w.oneIn(8) && !w.lasting {
		w.corruptField(op)
	}
	w.sent = append(w.sent, op)
	return op
}

// lastSession returns the highest session ID that clients use. A lease can have a much higher ID.
func (w *entryGenerator) lastSession() sessions.ID { return min(w.machine.Sessions().LastID(), 400) }

// randomSession returns an existing session, or rarely a session that has ended or not yet begun.
func (w *entryGenerator) randomSession() sessions.ID {
	last := int(w.lastSession())
	for range 20 {
		if id := sessions.ID(1 + w.IntN(last+1)); w.machine.Sessions().Get(id) != nil {
			return id
		}
	}
	return sessions.ID(1 + w.IntN(last+2))
}

// nextRequest returns the next request of a session. Rarely, the request reuses an earlier sequence number.
func (w *entryGenerator) nextRequest(id sessions.ID) machine.Request {
	w.newest[id]++
	q := machine.Request{Session: id, Sequence: w.newest[id]}
	if w.oneIn(40) {
		q.Sequence = 1 + sessions.Sequence(w.Uint64N(uint64(q.Sequence)))
	}
	if w.oneIn(2) && !w.lasting {
		q.Acked = q.Sequence - min(q.Sequence, sessions.Sequence(w.IntN(12)))
	}
	return q
}

var names = []locks.Name{"a", "a/b", "b", "ü"}

// randomGrant returns an existing grant or leadership, and a request of its holder. If there is none, the results are made up.
func (w *entryGenerator) randomGrant(election bool) (machine.Request, locks.Name, locks.Token) {
	for range 10 {
		id := w.randomSession()
		claims := w.machine.Claims(id)
		if election {
			claims = w.machine.Candidacies(id)
		}
		if len(claims) == 0 {
			continue
		}
		if c := claims[w.IntN(len(claims))]; c.Granted {
			if w.oneIn(10) {
				id = w.randomSession()
			}
			return w.nextRequest(id), c.Names[w.IntN(len(c.Names))], c.Token
		}
	}
	return w.nextRequest(w.randomSession()), names[w.IntN(len(names))], locks.Token(1 + w.IntN(9))
}

// plausibleOp returns an operation that a client might send.
func (w *entryGenerator) plausibleOp() machine.Op {
	if w.machine.Sessions().Len() == 0 || w.oneIn(12) {
		return w.openSessionOp()
	}
	if w.oneIn(5) {
		return w.operatorOp()
	}
	switch k := w.IntN(40); {
	case k < 20 && w.large:
		return w.randomTxnOp()
	case k < 1 && !w.lasting:
		return &machine.EndSession{
			Session: w.randomSession(),
			Why:     []locks.EndReason{locks.Closed, locks.Ended}[w.IntN(2)],
			Reason:  "maintenance",
			By:      w.operatorName(),
		}
	case k < 10:
		return w.acquireOp()
	case k < 16:
		q, name, token := w.randomGrant(false)
		return &machine.Release{Request: q, Name: name, Token: token}
	case k < 18:
		q := w.nextRequest(w.randomSession())
		return &machine.Cancel{Request: q, Claim: max(1, q.Sequence-min(q.Sequence, sessions.Sequence(1+w.IntN(10))))}
	case k < 19:
		_, name, token := w.randomGrant(false)
		return &machine.Break{Name: name, Token: token, Reason: "stuck", By: w.operatorName()}
	case k < 25:
		return w.randomTxnOp()
	case k < 26:
		return &machine.Compact{Revision: w.randomRevision()}
	case k < 27:
		return &machine.Hash{}
	case k < 33:
		return w.campaignOp()
	}
	return w.leaderOp()
}

func (w *entryGenerator) openSessionOp() machine.Op {
	o := &machine.OpenSession{TTL: uint64(500 + 250*w.IntN(6)), Labels: w.randomLabels()}
	o.Nonce[0] = byte(1 + w.IntN(200)) // Some nonces occur twice.
	if w.lasting {
		o.TTL = 3_600_000
	}
	if w.oneIn(2) {
		o.Opener = w.randomIdentity()
	}
	if w.oneIn(5) {
		o.Lease, o.Labels, o.Wanted = true, nil, sessions.ID(w.IntN(2)*w.IntN(40))
	}
	return o
}

// randomHold returns limits for the hold time.
func (w *entryGenerator) randomHold() (h machine.Hold) {
	if w.oneIn(4) {
		h.Min, h.Max = w.randomWait(), w.randomWait()
	}
	return h
}

func (w *entryGenerator) randomLabels() (l sessions.Labels) {
	for i := range w.IntN(4) {
		l = append(l, sessions.Label{Key: fmt.Sprint("key", i), Value: fmt.Sprint(w.IntN(1000))})
	}
	return l
}

// randomWait returns a wait time in milliseconds, or often 0 for no limit.
func (w *entryGenerator) randomWait() uint64 { return uint64(max(0, w.IntN(8)-3) * 150) }

func (w *entryGenerator) acquireOp() machine.Op {
	o := &machine.Acquire{
		Request: w.nextRequest(w.randomSession()),
		Try:     w.oneIn(4),
		Wait:    w.randomWait(),
		Delay:   w.randomWait(),
		Labels:  w.randomLabels(),
	}
	for _, n := range names {
		if len(o.Items) > 0 && !w.oneIn(4) {
			continue
		}
		it := locks.Item{Name: n}
		switch w.IntN(4) {
		case 0:
			it.Mode = locks.Shared
		case 1:
			it.Mode, it.Capacity, it.Permits = locks.Permits, 3, uint32(1+w.IntN(2))
		}
		if it.Mode == locks.Permits && w.oneIn(8) {
			it.Capacity = 4
		}
		if !w.oneIn(4) {
			o.Items = append(o.Items, it)
		}
	}
	if o.Items == nil {
		o.Items = []locks.Item{{Name: names[w.IntN(len(names))]}}
	}
	o.Hold = w.randomHold()
	return o
}

func (w *entryGenerator) campaignOp() machine.Op {
	o := &machine.Campaign{
		Request:  w.nextRequest(w.randomSession()),
		Name:     names[w.IntN(2)],
		Value:    fmt.Append(nil, "value ", w.IntN(1000)),
		Priority: int64(w.IntN(4)),
		Preempt:  w.oneIn(3),
		Tenure:   w.randomWait(),
		Aging:    1000,
		Try:      w.oneIn(6),
		Wait:     w.randomWait(),
		Labels:   w.randomLabels(),
	}
	if w.oneIn(10) {
		o.Aging = 2000
	}
	o.Hold = w.randomHold()
	o.Delay = w.randomWait()
	return o
}

// leaderOp returns an operation of a leader, or of an operator on behalf of the leader.
func (w *entryGenerator) leaderOp() machine.Op {
	q, name, token := w.randomGrant(true)
	as := machine.Leadership{Request: q, Name: name, Token: token}
	if w.oneIn(6) {
		as.Request = machine.Request{}
	}
	switch w.IntN(4) {
	case 0:
		return &machine.Proclaim{Leadership: as, Value: make([]byte, w.IntN(200))}
	case 1:
		if w.oneIn(4) {
			as.Request = machine.Request{Session: q.Session} // An operator acts on behalf of the leader.
		}
		return &machine.Resign{Leadership: as, Reason: "done", By: w.operatorName()}
	}
	o := &machine.Transfer{Leadership: as, To: w.randomSession(), Reason: "moved", By: w.operatorName()}
	for id := range w.lastSession() { // Transfer to a candidate, if there is a candidate.
		if l := w.machine.Candidacies(id + 1); len(l) > 0 && l[0].Names[0] == name && !l[0].Granted && !w.oneIn(4) {
			o.To = id + 1
		}
	}
	return o
}
