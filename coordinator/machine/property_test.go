package machine

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"pgregory.net/rapid"
)

// testLimits are small, so that random commands reach them.
func testLimits(quota int64) Limits {
	return Limits{
		Sessions: 12, Claims: 60, ClaimsOfSession: 12, Waiters: 8, Audit: 5,
		Store: store.Options{QuotaBytes: quota, KeepRevisions: 90, KeepMillis: 20_000},
	}
}

// replica is one of several machines that apply the same entries.
type replica struct {
	m     *Machine
	limit Limits
	from  int // the next entry to apply
}

// catchUp applies entries in groups of random size, and returns their output.
func (r *replica) catchUp(t *rapid.T, log [][]byte) []string {
	var out []string
	var changes []string
	for r.from < len(log) {
		n := rapid.IntRange(1, len(log)-r.from).Draw(t, "group")
		r.m.Begin()
		for range n {
			if err := r.m.Apply(uint64(r.from+1), 1, log[r.from]); err != nil {
				t.Fatal(err)
			}
			r.from++
		}
		o := r.m.Commit()
		out = append(out, kept(o)...)
		for _, c := range o.Changes {
			changes = append(changes, fmt.Sprintf("change %+v", c))
		}
	}
	return append(group(out), changes...)
}

// group lists results, events and hashes separately: which of them are in one Output depends on the
// entries that were applied together.
func group(l []string) []string {
	slices.SortStableFunc(l, func(a, b string) int { return int(a[0]) - int(b[0]) })
	return l
}

func (r *replica) restart(t rapid.TB) {
	all := everything(r.m)
	index, term := r.m.Applied()
	fresh := New(r.limit)
	if err := fresh.Restore(bytes.NewReader(all), index, term); err != nil {
		t.Fatal(err)
	}
	r.m.Close()
	r.m = fresh
	if again := everything(fresh); !bytes.Equal(all, again) {
		t.Fatal("the restored state writes another snapshot")
	}
}

// TestReplicasAgree: three machines apply the same random entries in different groups, and one of them
// is restored from a snapshot again and again. All have the same state and output.
func TestReplicasAgree(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		limits := testLimits(int64(rapid.SampledFrom([]int{0, 6000, 12000}).Draw(rt, "quota")))
		limits.Together, limits.Piece = rapid.SampledFrom([]int{0, 1, 3}).Draw(rt, "together"), rapid.IntRange(0, 2).Draw(rt, "piece")
		limits.Store.DropEvents = rapid.SampledFrom([]int{0, 1, 40}).Draw(rt, "drop")
		limits.Counted = rapid.IntRange(0, 2).Draw(rt, "counted")
		var replicas [3]*replica
		for i := range replicas {
			replicas[i] = &replica{m: New(limits), limit: limits}
			defer func() { replicas[i].m.Close() }()
		}
		w := newWriter(rt)
		var log [][]byte
		for range rapid.IntRange(1, 25).Draw(rt, "rounds") {
			for range rapid.IntRange(1, 6).Draw(rt, "entries") {
				log = append(log, w.entry())
			}
			var first []string
			for i, r := range replicas {
				said := r.catchUp(rt, log)
				if i == 0 {
					first = said
				} else if !slices.Equal(first, said) {
					rt.Fatalf("replica %d says\n%q, replica 0\n%q", i, said, first)
				}
				if err := r.m.Check(); err != nil {
					rt.Fatalf("replica %d: %v", i, err)
				}
				if r.m.Store().Hash() != replicas[0].m.Store().Hash() || r.m.Chain() != replicas[0].m.Chain() {
					rt.Fatalf("replica %d has another state at entry %d", i, len(log))
				}
			}
			w.learn(replicas[0].m)
			if rapid.IntRange(0, 3).Draw(rt, "restart") == 0 {
				replicas[2].restart(rt)
			}
		}
	})
}

// learn gives the writer the present holders.
func (w *writer) learn(m *Machine) {
	for id := sessions.ID(1); id <= m.Sessions().Last(); id++ {
		for _, c := range append(m.Claims(id), m.Candidacies(id)...) {
			w.saw(Output{Results: []Result{{Reply: Reply{Claim: c}}}})
		}
	}
}

// visible returns what users see: the revisioned spaces.
func visible(m *Machine) string {
	var b []byte
	for _, space := range []store.Space{store.Keys, store.Locks, store.Elections, store.Holders} {
		m.Store().Visit(store.Query{Space: space, End: store.Everything}, func(r store.Record) bool {
			b = fmt.Appendf(b, "%+v\n", r)
			return true
		})
	}
	return string(b)
}

// alone applies one command and returns the reply.
func alone(t *rapid.T, m *Machine, op Op) Reply {
	index, term := m.Applied()
	b := (&Header{Level: m.Level(), Digests: m.Level() >= 4, Losses: m.Level() >= 4}).Append(nil)
	m.Begin()
	if err := m.Apply(index+1, term, Command{Origin: 1, Request: 1, Op: op}.Append(b)); err != nil {
		t.Fatal(err)
	}
	return m.Commit().Results[0].Reply
}

// TestExactlyOnce: a request that is repeated at any time gets the same reply, or a refusal because the
// reply is forgotten. Another request with its sequence is refused. Neither changes anything.
func TestExactlyOnce(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		limits := testLimits(0)
		m := New(limits)
		r := &replica{m: m, limit: limits}
		defer func() { r.m.Close() }()
		w := newWriter(rt)
		w.lawless = true // a command that was judged too early is not answered as before
		w.level = rapid.SampledFrom([]Level{Released, 4, Newest}).Draw(rt, "level")
		taken := sequences{}
		for range rapid.IntRange(1, 80).Draw(rt, "entries") {
			m := r.m
			h := w.header()
			op := w.op()
			var wanted sessions.ID
			if o, ok := op.(*OpenSession); ok {
				wanted = o.Wanted
			}
			was := m.Sessions().Get(wanted)
			index, _ := m.Applied()
			m.Begin()
			if err := m.Apply(index+1, 1, Command{Origin: 1, Request: 1, Op: op}.Append(h.Append(nil))); err != nil {
				rt.Fatal(err)
			}
			out := m.Commit()
			w.saw(out)
			if m.Sessions().Get(wanted) != was { // a lease whose id comes back is another session
				maps.DeleteFunc(taken, func(id locks.ClaimID, _ use) bool { return id.Session == wanted })
			}
			taken.note(rt, op, out.Results[0].Reply, w.level)
			if p := out.Results[0].Reply; p.FirstClaim != nil {
				taken.note(rt, op.(*OpenSession).FirstClaimOf(p.Session), *p.FirstClaim, w.level)
			}
			if rapid.IntRange(0, 5).Draw(rt, "restart") == 0 {
				r.restart(rt)
			}
			again := w.sent[rapid.IntRange(0, len(w.sent)-1).Draw(rt, "again")]
			if _, known := taken[idOf(again)]; !known {
				continue
			}
			before, token := visible(r.m), r.m.Token()
			p := alone(rt, r.m, again)
			if visible(r.m) != before || r.m.Token() != token {
				rt.Fatalf("%T %+v took effect again", again, again)
			}
			taken.note(rt, again, p, w.level)
			if err := r.m.Check(); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// sequences has the request that each sequence was used for first.
type sequences map[locks.ClaimID]use

type use struct {
	op    Op
	reply Reply
	level Level // at which it was answered
}

func idOf(op Op) locks.ClaimID {
	q := requestOf(op)
	return locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
}

// note judges the reply to a request whose sequence was used before, and remembers one that is new.
func (s sequences) note(t *rapid.T, op Op, p Reply, l Level) {
	if _, err := Decode(Command{Op: op}.Append(nil)[4:]); err != nil { // it does not reach its session, and takes no sequence
		if p.Code != InvalidArgument {
			t.Fatalf("%T %+v is malformed (%v), and was answered %s", op, op, err, spelt(p))
		}
		return
	}
	id := idOf(op)
	first, known := s[id]
	p.Audit = nil                                               // a repeated one adds none
	absent := p.Code == SessionNotFound && p.Key == ""          // and not the owner of a key
	if id.Sequence == 0 || absent || p.Code == SequenceTooOld { // the first copy may have come before its session
		return
	}
	if !known {
		s[id] = use{op, p, l}
		return
	}
	same := bytes.Equal(withoutAcked(first.op), withoutAcked(op))
	if !same && (first.level < 4 || first.reply.Code == ClaimCancelled) { // answered as a claim that was cancelled before it came
		return
	}
	refused := p.Code == InvalidArgument && (first.reply.Code != InvalidArgument || p.Message == sequenceReusedReply(requestOf(op)).Message)
	if same && !sameOutcome(first.reply, p) || !same && !refused && !alike(first.op, op) {
		t.Fatalf("%T %+v was answered %s, and then %T %+v %s", first.op, first.op, spelt(first.reply), op, op, spelt(p))
	}
}

func withoutAcked(op Op) []byte {
	q := op.(sequencedOp).requestID()
	defer func(was Request) { *q = was }(*q)
	q.Acked = 0
	return Command{Op: op}.Append(nil)
}

// alike reports whether a cell may take a request for a repetition of the first, although they differ: both are claims
// for the same.
func alike(first, again Op) bool {
	switch a := first.(type) {
	case *Acquire:
		b, ok := again.(*Acquire)
		return ok && (slices.Equal(a.Items, b.Items) || (a.Any || b.Any) && slices.ContainsFunc(a.Items, func(it locks.Item) bool { return slices.Contains(b.Items, it) }))
	case *Campaign:
		b, ok := again.(*Campaign)
		return ok && a.Name == b.Name
	}
	return false
}

func requestOf(op Op) Request {
	switch o := op.(type) {
	case *Acquire:
		return o.Request
	case *Release:
		return o.Request
	case *Cancel:
		return o.Request
	case *Txn:
		return o.Request
	case *Campaign:
		return o.Request
	case *Proclaim:
		return o.Request
	case *Resign:
		return o.Request
	case *Transfer:
		return o.Request
	}
	return Request{}
}

// sameOutcome reports whether a repeated request has the same reply, the later state of the same claim,
// or a refusal because the reply or the session is gone.
func sameOutcome(first, again Reply) bool {
	if again.Code == SequenceTooOld || again.Code == SessionNotFound {
		return true
	}
	if first.Claim == nil {
		return spelt(first) == spelt(again)
	}
	if again.Claim == nil { // it has ended since
		return again.Code == ClaimCancelled || again.Code == WaitTimedOut || again.Code == ClaimBroken || again.Code == ClaimTransferred || again.Code == ClaimExpired ||
			again.Code == Held && !first.Claim.Granted // it waited for a kept lock
	}
	a, b := *first.Claim, *again.Claim
	a.Left, b.Left = 0, 0 // time passes
	if !a.Granted {
		return a.ID == b.ID && (slices.Equal(a.Names, b.Names) || a.Any && b.Granted && len(b.Names) == 1 && slices.Contains(a.Names, b.Names[0]))
	}
	return fmt.Sprint(a) == fmt.Sprint(b)
}

// TestCommandsRoundTrip: Decode reads what Append has written.
func TestCommandsRoundTrip(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWriter(rt)
		for range 20 {
			c := Command{Origin: rapid.Uint64().Draw(rt, "origin"), Request: rapid.Uint64().Draw(rt, "request"), Op: w.op()}
			b := c.Append(nil)
			one, rest, err := Split(b)
			if err != nil || len(rest) != 0 {
				rt.Fatal(err, rest)
			}
			d, err := Decode(one)
			if err != nil && c.Check() == nil {
				rt.Fatal(err)
			}
			if !bytes.Equal(d.Append(nil), b) || d.Origin != c.Origin || d.Request != c.Request {
				rt.Fatalf("%+v became %+v", c, d)
			}
		}
		h := w.header()
		got, rest, err := ReadHeader(append(h.Append(nil), 0, 7))
		if err != nil || !bytes.Equal(rest, []byte{0, 7}) || got.Millis != h.Millis || got.Elapsed != h.Elapsed || !slices.Equal(got.Heard, h.Heard) {
			rt.Fatalf("%+v became %+v, %v, %v", h, got, rest, err)
		}
	})
}
