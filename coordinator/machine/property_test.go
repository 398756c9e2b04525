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

// testLimits returns limits that are small enough for random commands to reach.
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

// catchUp applies entries in batches of random size, and returns the output.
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
		out = append(out, formatOutput(o)...)
		for _, c := range o.Changes {
			changes = append(changes, fmt.Sprintf("change %+v", c))
		}
	}
	return append(groupByKind(out), changes...)
}

// groupByKind lists results, events and hashes separately, because the content of one Output depends on which entries were
// applied together.
func groupByKind(l []string) []string {
	slices.SortStableFunc(l, func(a, b string) int { return int(a[0]) - int(b[0]) })
	return l
}

func (r *replica) reloadSnapshot(t rapid.TB) {
	all := snapshotOf(r.m)
	index, term := r.m.Applied()
	fresh := New(r.limit)
	if err := fresh.Restore(bytes.NewReader(all), index, term); err != nil {
		t.Fatal(err)
	}
	r.m.Close()
	r.m = fresh
	if again := snapshotOf(fresh); !bytes.Equal(all, again) {
		t.Fatal("a snapshot of the restored state differs from the snapshot that was restored")
	}
}

// TestReplicasAgreeOnStateAndOutputForRandomLogs applies the same random entries to three state machines in different batches, and
// repeatedly restores one machine from a snapshot. All machines must have the same state and output.
func TestReplicasAgreeOnStateAndOutputForRandomLogs(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		limits := testLimits(int64(rapid.SampledFrom([]int{0, 6000, 12000}).Draw(rt, "quota")))
		limits.Together, limits.Piece = rapid.SampledFrom([]int{0, 1, 3}).Draw(rt, "together"), rapid.IntRange(0, 2).Draw(rt, "piece")
		limits.Store.DropEvents = rapid.SampledFrom([]int{0, 1, 40}).Draw(rt, "drop")
		limits.Counted = rapid.IntRange(0, 2).Draw(rt, "counted")
		var replicas [3]*replica
		for i := range replicas {
			limits.AwakeLocks = -i // Only the first replica parks no lock.
			replicas[i] = &replica{m: New(limits), limit: limits}
			defer func() { replicas[i].m.Close() }()
		}
		w := newEntryGenerator(rt)
		var log [][]byte
		for range rapid.IntRange(1, 25).Draw(rt, "rounds") {
			for range rapid.IntRange(1, 6).Draw(rt, "entries") {
				log = append(log, w.drawEntry())
			}
			var first []string
			for i, r := range replicas {
				said := r.catchUp(rt, log)
				if i == 0 {
					first = said
				} else if !slices.Equal(first, said) {
					rt.Fatalf("replica %d has the output\n%q, want the output of replica 0\n%q", i, said, first)
				}
				if err := r.m.Check(); err != nil {
					rt.Fatalf("replica %d violates an invariant: %v", i, err)
				}
				if r.m.Store().Hash() != replicas[0].m.Store().Hash() || r.m.LogChecksum() != replicas[0].m.LogChecksum() {
					rt.Fatalf("at entry %d, replica %d has the state hash %x and the hash chain %x, want %x and %x as replica 0",
						len(log), i, r.m.Store().Hash(), r.m.LogChecksum(), replicas[0].m.Store().Hash(), replicas[0].m.LogChecksum())
				}
			}
			w.learnHolders(replicas[0].m)
			if rapid.IntRange(0, 3).Draw(rt, "restart") == 0 {
				replicas[2].reloadSnapshot(rt)
			}
		}
	})
}

// learnHolders gives the generator the current holders.
func (w *entryGenerator) learnHolders(m *Machine) {
	for id := sessions.ID(1); id <= m.Sessions().LastID(); id++ {
		for _, c := range append(m.Claims(id), m.Candidacies(id)...) {
			w.recordGrants(Output{Results: []Result{{Reply: Reply{Claim: c}}}})
		}
	}
}

// visibleState returns the state that users see, which is the revisioned key spaces.
func visibleState(m *Machine) string {
	var b []byte
	for _, space := range []store.Space{store.Keys, store.Locks, store.Elections, store.Holders} {
		m.Store().Visit(store.Query{Space: space, End: store.Everything}, func(r store.Record) bool {
			b = fmt.Appendf(b, "%+v\n", r)
			return true
		})
	}
	return string(b)
}

// applyAlone applies one command in a separate entry, and returns the reply.
func applyAlone(t *rapid.T, m *Machine, op Op) Reply {
	index, term := m.Applied()
	b := (&Header{Level: m.Level(), Digests: m.Level() >= 4, Losses: m.Level() >= 4}).Append(nil)
	m.Begin()
	if err := m.Apply(index+1, term, Command{Origin: 1, Request: 1, Op: op}.Append(b)); err != nil {
		t.Fatal(err)
	}
	return m.Commit().Results[0].Reply
}

// TestRetriedRequestsTakeEffectExactlyOnce checks that a request that is retried at any time gets the same reply, or is rejected
// because the reply is no longer stored. A different request with the same sequence number is rejected. Neither request changes
// the state.
func TestRetriedRequestsTakeEffectExactlyOnce(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		limits := testLimits(0)
		m := New(limits)
		r := &replica{m: m, limit: limits}
		defer func() { r.m.Close() }()
		w := newEntryGenerator(rt)
		w.noAuthChanges = true // a retry that was authorized before a permission change would get a different reply
		w.level = rapid.SampledFrom([]Level{Oldest, 4, Newest}).Draw(rt, "level")
		taken := sequenceUses{}
		for range rapid.IntRange(1, 80).Draw(rt, "entries") {
			m := r.m
			h := w.drawHeader()
			op := w.drawOp()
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
			w.recordGrants(out)
			if m.Sessions().Get(wanted) != was { // a lease that reuses an ID is a different session
				maps.DeleteFunc(taken, func(id locks.ClaimID, _ sequenceUse) bool { return id.Session == wanted })
			}
			taken.checkReply(rt, r.m, op, out.Results[0].Reply, w.level)
			if p := out.Results[0].Reply; p.FirstClaim != nil {
				taken.checkReply(rt, r.m, op.(*OpenSession).FirstClaimOf(p.Session), *p.FirstClaim, w.level)
			}
			if rapid.IntRange(0, 5).Draw(rt, "restart") == 0 {
				r.reloadSnapshot(rt)
			}
			again := w.sent[rapid.IntRange(0, len(w.sent)-1).Draw(rt, "again")]
			if _, known := taken[idOf(again)]; !known {
				continue
			}
			if _, ok := op.(*InUse); ok { // The report ends a grace period, whose waiters leave in the next entry of any kind.
				applyAlone(rt, r.m, op)
			}
			before, token := visibleState(r.m), r.m.LastToken()
			p := applyAlone(rt, r.m, again)
			confirmed := p.WithoutSession // A confirmation outlives its session, and so its sequence numbers.
			if !confirmed && (visibleState(r.m) != before || r.m.LastToken() != token) {
				rt.Fatalf("the retry of %T %+v left token %d and the state\n%s\nwant the unchanged token %d and state\n%s",
					again, again, r.m.LastToken(), visibleState(r.m), token, before)
			}
			taken.checkReply(rt, r.m, again, p, w.level)
			if err := r.m.Check(); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// sequenceUses maps each sequence number to the first request that used the number.
type sequenceUses map[locks.ClaimID]sequenceUse

type sequenceUse struct {
	op    Op
	reply Reply
	level Level // the level at which the request was applied
}

func idOf(op Op) locks.ClaimID {
	q := requestOf(op)
	return locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
}

// checkReply checks the reply to a request whose sequence number was used before, and records a request with a new number.
func (s sequenceUses) checkReply(t *rapid.T, m *Machine, op Op, p Reply, l Level) {
	if _, err := Decode(Command{Op: op}.Append(nil)[4:]); err != nil { // A malformed command uses no sequence number.
		if p.Code != InvalidArgument {
			t.Fatalf("the malformed command %T %+v (decoding error: %v) got the reply %s, want InvalidArgument",
				op, op, err, formatFullReply(p))
		}
		return
	}
	id := idOf(op)
	first, known := s[id]
	p.Audit = nil // A retry adds no audit event.
	// A transaction gets the same code if it names another session that is missing, but then it has used its number.
	absent := p.Code == SessionNotFound && m.Sessions().Get(id.Session) == nil
	if p.WithoutSession && m.Sessions().Get(id.Session) == nil {
		return
	}
	if id.Sequence == 0 || absent || p.Code == SequenceTooOld { // The first copy may precede its session.
		return
	}
	if !known {
		if p.Code != Outdated { // An outdated command uses no number, because the node submits it again.
			s[id] = sequenceUse{op, p, l}
		}
		return
	}
	same := bytes.Equal(withoutAcked(first.op), withoutAcked(op))
	if !same && (first.level < 4 || first.reply.Code == ClaimCancelled) { // The claim was cancelled before it arrived.
		return
	}
	refused := p.Code == InvalidArgument && (first.reply.Code != InvalidArgument || p.Message == sequenceReusedReply(requestOf(op)).Message)
	if same && !sameOutcome(first.reply, p) {
		t.Fatalf("the retry of %T %+v got the reply %s, want the outcome of the first reply, %s",
			op, op, formatFullReply(p), formatFullReply(first.reply))
	}
	wantRejection := !same && !mayCountAsRetry(first.op, op)
	if wantRejection && !refused {
		t.Fatalf("%T %+v got the reply %s, want a rejection, because %T %+v used its sequence number (reply %s)",
			op, op, formatFullReply(p), first.op, first.op, formatFullReply(first.reply))
	}
}

func withoutAcked(op Op) []byte {
	q := op.(sequencedOp).requestID()
	defer func(was Request) { *q = was }(*q)
	q.Acked = 0
	return Command{Op: op}.Append(nil)
}

// mayCountAsRetry reports whether a cell may treat a different request as a retry of the first, because both requests
// claim the same thing.
func mayCountAsRetry(first, again Op) bool {
	switch a := first.(type) {
	case *Acquire:
		b, ok := again.(*Acquire)
		return ok && (slices.Equal(a.Items, b.Items) ||
			((a.Any || b.Any) && slices.ContainsFunc(a.Items, func(it locks.Item) bool { return slices.Contains(b.Items, it) })))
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

// sameOutcome reports whether a repeated request has the same reply, the later state of the same claim, or a rejection
// because the reply or the session is gone.
func sameOutcome(first, again Reply) bool {
	if again.Code == SequenceTooOld || again.Code == SessionNotFound {
		return true
	}
	if first.Claim == nil {
		return formatFullReply(first) == formatFullReply(again)
	}
	if again.Code == CapacityMismatch { // A resize rejects a waiter whose permits (Limit) exceed the new capacity (Number).
		return !first.Claim.Granted && slices.Contains(first.Claim.Names, locks.Name(again.Key)) && again.Limit > again.Number
	}
	if again.Claim == nil { // The claim has ended since.
		return again.Code == ClaimCancelled || again.Code == WaitTimedOut || again.Code == ClaimBroken ||
			again.Code == ClaimTransferred || again.Code == ClaimExpired ||
			(again.Code == Held && !first.Claim.Granted) // The claim waited for a cached lock.
	}
	a, b := *first.Claim, *again.Claim
	a.Left, b.Left = 0, 0 // The remaining time differs.
	if !a.Granted {
		return a.ID == b.ID &&
			(slices.Equal(a.Names, b.Names) || (a.Any && b.Granted && len(b.Names) == 1 && slices.Contains(a.Names, b.Names[0])))
	}
	return fmt.Sprint(a) == fmt.Sprint(b)
}

// TestCommandsRoundTripThroughEncoding checks that Decode reads what Append has written.
func TestCommandsRoundTripThroughEncoding(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newEntryGenerator(rt)
		for range 20 {
			c := Command{Origin: rapid.Uint64().Draw(rt, "origin"), Request: rapid.Uint64().Draw(rt, "request"), Op: w.drawOp()}
			b := c.Append(nil)
			one, rest, err := Split(b)
			if err != nil || len(rest) != 0 {
				rt.Fatalf("Split of one command left the bytes %x, error %v, want no bytes and no error", rest, err)
			}
			d, err := Decode(one)
			if err != nil && c.Check() == nil {
				rt.Fatalf("Decode of the valid command %+v failed: %v", c, err)
			}
			if !bytes.Equal(d.Append(nil), b) {
				rt.Fatalf("the command %+v was decoded as %+v, which has a different encoding", c, d)
			}
			if d.Origin != c.Origin || d.Request != c.Request {
				rt.Fatalf("the decoded command has origin %d and request %d, want %d and %d", d.Origin, d.Request, c.Origin, c.Request)
			}
		}
		h := w.drawHeader()
		got, rest, err := ReadHeader(append(h.Append(nil), 0, 7))
		if err != nil || !bytes.Equal(rest, []byte{0, 7}) {
			rt.Fatalf("ReadHeader of %+v left the bytes %v, error %v, want [0 7] and no error", h, rest, err)
		}
		if got.Millis != h.Millis || got.Elapsed != h.Elapsed {
			rt.Fatalf("the decoded header has Millis %d and Elapsed %d, want %d and %d", got.Millis, got.Elapsed, h.Millis, h.Elapsed)
		}
		if !slices.Equal(got.KeepAlives, h.KeepAlives) {
			rt.Fatalf("the decoded header has the keep-alives %v, want %v", got.KeepAlives, h.KeepAlives)
		}
	})
}
