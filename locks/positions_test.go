package locks

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
	"github.com/conch-lock/conch/testkit/tier"
	"pgregory.net/rapid"
)

var queueLimits = Limits{Claims: 1 << 20, ClaimsOfSession: 1 << 20, Waiters: 1 << 20}

// queuedClaim is a claim in the model of a queueHarness.
type queuedClaim struct {
	id    ClaimID
	items []Item
	rank  int64
	order uint64
	held  bool
}

// queueHarness compares a table that has long queues with a simple model, in which every queue is a sorted list.
type queueHarness struct {
	t        *rapid.T
	table    *Table
	token    Token
	sink     recorder
	queues   map[Name][]*queuedClaim
	holders  map[Name]*queuedClaim
	byOrder  map[uint64]*queuedClaim // all claims, by order of acceptance
	sequence sessions.Sequence
	revision uint64
	random   *rand.Rand
}

var queueNames = []Name{"a", "b"}

func (w *queueHarness) nextStep() Step {
	w.revision++
	return Step{Revision: w.revision}
}

func (w *queueHarness) removeClaim(c *queuedClaim) {
	for _, it := range c.items {
		if c.held {
			delete(w.holders, it.Name)
		} else {
			w.queues[it.Name] = slices.DeleteFunc(w.queues[it.Name], func(o *queuedClaim) bool { return o == c })
		}
	}
	delete(w.byOrder, c.order)
}

// compareGrants grants every grantable claim in the model, and checks that the table granted the same claims.
func (w *queueHarness) compareGrants() {
	first := func(c *queuedClaim) bool {
		for _, it := range c.items {
			if w.holders[it.Name] != nil || w.queues[it.Name][0] != c {
				return false
			}
		}
		return true
	}
	for _, n := range queueNames {
		if q := w.queues[n]; len(q) > 0 && first(q[0]) {
			w.grantClaim(q[0])
		}
	}
	w.table.Flush(&w.sink)
	for _, n := range queueNames {
		l, want := w.table.Get(n), w.holders[n]
		if l == nil && want == nil {
			continue
		}
		if (want != nil) != (l.Holder() != nil) {
			w.t.Fatalf("lock %q has the holder %+v, but the model expects %+v", n, l.Holder(), want)
		}
		if want != nil && want.id != l.Holder().ID {
			w.t.Fatalf("lock %q is held by request %v, but the model expects %v", n, l.Holder().ID, want.id)
		}
		if l.WaitingCount() != len(w.queues[n]) {
			w.t.Fatalf("lock %q has %d waiters, but the model expects %d", n, l.WaitingCount(), len(w.queues[n]))
		}
	}
}

func (w *queueHarness) grantClaim(c *queuedClaim) {
	for _, it := range c.items {
		w.queues[it.Name] = slices.DeleteFunc(w.queues[it.Name], func(o *queuedClaim) bool { return o == c })
		w.holders[it.Name] = c
	}
	c.held = true
}

func (w *queueHarness) addWaiter(rank int64) {
	w.sequence++
	c := &queuedClaim{id: ClaimID{sessions.ID(1 + w.random.IntN(3)), w.sequence}, rank: rank}
	switch w.random.IntN(8) {
	case 0:
		c.items = []Item{{Name: "a"}, {Name: "b"}}
	case 1, 2:
		c.items = []Item{{Name: "b"}}
	default:
		c.items = []Item{{Name: "a"}}
	}
	got, err := w.table.Claim(w.nextStep(), Request{ID: c.id, Items: c.items, Rank: rank})
	if err != nil {
		w.t.Fatal(err)
	}
	c.order = got.Order
	w.byOrder[c.order] = c
	for _, it := range c.items {
		q := w.queues[it.Name]
		i := len(q)
		for i > 0 && q[i-1].rank > rank {
			i--
		}
		w.queues[it.Name] = slices.Insert(q, i, c)
	}
	w.compareGrants()
}

// drawClaim returns a random holder or waiter, or nil if there is no claim.
func (w *queueHarness) drawClaim() *queuedClaim {
	if len(w.byOrder) == 0 {
		return nil
	}
	keys := sortedKeys(w.byOrder)
	return w.byOrder[keys[w.random.IntN(len(keys))]]
}

func (w *queueHarness) cancelClaim(c *queuedClaim) {
	if c == nil {
		return
	}
	if was := w.table.Cancel(w.nextStep(), w.table.Find(c.id)); was != c.held {
		w.t.Fatalf("Cancel(%v) reports granted = %v, but the model expects %v", c.id, was, c.held)
	}
	w.removeClaim(c)
	w.compareGrants()
}

// transferLock hands lock n to a waiter at any position in the queue, as elections do.
func (w *queueHarness) transferLock(n Name) {
	from := w.holders[n]
	if from == nil || len(from.items) > 1 || len(w.queues[n]) == 0 {
		return
	}
	to := w.queues[n][w.random.IntN(len(w.queues[n]))]
	if len(to.items) > 1 {
		return
	}
	w.table.Transfer(w.nextStep(), w.table.Find(from.id), w.table.Find(to.id))
	w.removeClaim(from)
	w.grantClaim(to)
	w.compareGrants()
}

func (w *queueHarness) endSession(id sessions.ID) {
	w.table.EndSession(w.nextStep(), id, Expired, 1<<20)
	for _, o := range sortedKeys(w.byOrder) {
		if c := w.byOrder[o]; c.id.Session == id {
			w.removeClaim(c)
		}
	}
	w.compareGrants()
}

// restoreTable rebuilds the table from the recorded writes. The stored rows do not contain the ranks.
func (w *queueHarness) restoreTable() {
	t := NewTable(queueLimits, &w.token)
	t.Recall = w.sink.lastGrant
	r := NewRestorer(t, 0)
	for _, n := range sortedKeys(w.sink.records) {
		if err := r.Lock(n, w.sink.records[n]); err != nil {
			w.t.Fatal(err)
		}
	}
	for _, o := range sortedKeys(w.sink.rows) {
		if _, err := r.Ranked(o, w.sink.rows[o], w.byOrder[o].rank); err != nil {
			w.t.Fatal(err)
		}
	}
	if err := r.Finish(w.table.LastOrder()); err != nil {
		w.t.Fatal(err)
	}
	w.table = t
}

// checkPositions compares the queue position of every waiter with the model.
func (w *queueHarness) checkPositions() {
	want := map[*queuedClaim]int{}
	for _, n := range queueNames {
		for i, c := range w.queues[n] {
			want[c] = max(want[c], i+1)
		}
	}
	for _, o := range sortedKeys(w.byOrder) {
		if c := w.byOrder[o]; !c.held {
			if got := w.table.Position(w.table.Find(c.id)); got != want[c] {
				w.t.Fatalf("lock request %v of rank %d has queue position %d, want %d as in the model", c.id, c.rank, got, want[c])
			}
		}
	}
}

// TestHoldersAndPositionsInLongQueuesMatchModel checks that the holders, waiters and queue positions match a model for queues of all
// lengths, with or without a position index.
func TestHoldersAndPositionsInLongQueuesMatchModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := &queueHarness{
			t: rt, sink: recorder{records: map[Name][]byte{}, rows: map[uint64][]byte{}},
			queues: map[Name][]*queuedClaim{}, holders: map[Name]*queuedClaim{}, byOrder: map[uint64]*queuedClaim{},
			random: rand.New(rand.NewPCG(rapid.Uint64().Draw(rt, "seed"), 0)),
		}
		w.table = NewTable(queueLimits, &w.token)
		w.table.Recall = w.sink.lastGrant
		ranks := rapid.Int64Range(1, 4).Draw(rt, "ranks")
		for range rapid.IntRange(1, 30).Draw(rt, "steps") {
			switch rapid.IntRange(0, 9).Draw(rt, "step") {
			default:
				for range rapid.IntRange(1, 300).Draw(rt, "join") {
					w.addWaiter(-w.random.Int64N(ranks))
				}
			case 0, 1:
				for range rapid.IntRange(1, 200).Draw(rt, "leave") {
					w.cancelClaim(w.drawClaim())
				}
			case 2, 3:
				for range rapid.IntRange(1, 200).Draw(rt, "release") {
					w.cancelClaim(w.holders[queueNames[w.random.IntN(2)]])
				}
			case 4:
				w.transferLock(queueNames[w.random.IntN(2)])
			case 5:
				w.endSession(sessions.ID(rapid.IntRange(1, 3).Draw(rt, "session")))
			case 6:
				w.restoreTable()
			}
			if rapid.Bool().Draw(rt, "look") {
				w.checkPositions()
			}
			if err := w.table.Check(0, func(sessions.ID) bool { return true }); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// TestWaiterIsInsertedIntoLongQueueInRankOrder inserts a claim between any two queued claims, and removes it again.
func TestWaiterIsInsertedIntoLongQueueInRankOrder(t *testing.T) {
	tier.Require(t, tier.CI, "builds a long queue")
	const n = 4 * maxIndexBlockLen
	table, waiters := newTableWithQueue(t, 0, -1)
	for i := range n {
		c, err := table.Claim(Step{}, Request{ID: ClaimID{3, sessions.Sequence(i + 1)}, Items: []Item{{Name: "a"}}, Rank: int64(2 * i)})
		if err != nil {
			t.Fatal(err)
		}
		waiters = append(waiters, c)
	}
	for i := range n + 1 {
		c, err := table.Claim(Step{}, Request{ID: ClaimID{4, sessions.Sequence(i + 1)}, Items: []Item{{Name: "a"}}, Rank: int64(2*i - 1)})
		if err != nil {
			t.Fatal(err)
		}
		if got := table.Position(c); got != i+1 {
			t.Fatalf("the inserted waiter has queue position %d, want %d", got, i+1)
		}
		switch p := c.parts[0].prev; {
		case i == 0 && p != nil:
			t.Fatal("the waiter at queue position 1 has a predecessor, want none")
		case i > 0 && (p == nil || p.claim != waiters[i-1]):
			t.Fatalf("the waiter at queue position %d is not linked behind the waiter %v", i+1, waiters[i-1].ID)
		}
		if err := table.Check(0, func(sessions.ID) bool { return true }); err != nil {
			t.Fatal(err)
		}
		table.Cancel(Step{}, c)
	}
}

// newTableWithQueue returns a table with one held lock, for which n claims of session 2 wait.
func newTableWithQueue(t testing.TB, n int, rank int64) (table *Table, waiters []*Claim) {
	var token Token
	table = NewTable(queueLimits, &token)
	for i := range n + 1 {
		c, err := table.Claim(Step{Revision: 1}, Request{ID: ClaimID{2, sessions.Sequence(i + 1)}, Items: []Item{{Name: "a"}}, Rank: rank})
		if err != nil {
			t.Fatal(err)
		}
		waiters = append(waiters, c)
	}
	table.Flush(discardSink{})
	return table, waiters[1:]
}

// discardSink is a Sink that ignores all calls.
type discardSink struct{}

func (discardSink) Lock(*Lock)           {}
func (discardSink) Granted(*Claim)       {}
func (discardSink) Wanted(*Claim)        {}
func (discardSink) Queue(*Claim, []byte) {}
func (discardSink) Settle(uint64)        {}

// TestCostOfQueuePositionIndexStaysWithinMemoryAndAllocationLimits checks that only a long queue whose positions were requested has a
// position index, that the index is small, and that a lookup allocates nothing.
func TestCostOfQueuePositionIndexStaysWithinMemoryAndAllocationLimits(t *testing.T) {
	short, waiters := newTableWithQueue(t, maxLinearScan, 0)
	for i, c := range waiters {
		if got := short.Position(c); got != i+1 {
			t.Fatalf("in the short queue, Position = %d, want %d", got, i+1)
		}
	}
	if short.Get("a").positions != nil {
		t.Error("a short queue has a position index, want none")
	}

	const n = 10_000
	table, waiters := newTableWithQueue(t, n, 0)
	l := table.Get("a")
	for range 1000 {
		table.Cancel(Step{}, l.Holder())
	}
	table.Flush(discardSink{})
	if l.positions != nil {
		t.Error("a long queue has a position index before any position was requested, want none yet")
	}
	waiters = waiters[1000:]

	live := func() float64 {
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return float64(s.HeapAlloc)
	}
	before, i := live(), 0
	table.Position(waiters[0])
	cost.AtMost(t, "bytes of the position index for each waiter", (live()-before)/float64(len(waiters)), 20)
	cost.AtMost(t, "allocations of a position", testing.AllocsPerRun(len(waiters)-1, func() {
		if got := table.Position(waiters[i]); got != i+1 {
			t.Fatalf("in the long queue, Position = %d, want %d", got, i+1)
		}
		i++
	}), 0)

	for l.WaitingCount() >= maxLinearScan/2 {
		if l.positions == nil {
			t.Fatalf("a queue of %d waiters has no position index, want one down to %d waiters", l.WaitingCount(), maxLinearScan/2)
		}
		table.Cancel(Step{}, l.Holder())
		table.Flush(discardSink{})
	}
	if l.positions != nil {
		t.Errorf("a queue of %d waiters still has a position index, want none below %d", l.WaitingCount(), maxLinearScan/2)
	}
	runtime.KeepAlive(waiters)
}

// The following tests and benchmarks cover the position index of long queues.

// BenchmarkPosition looks up the positions of waiters throughout a queue.
func BenchmarkPosition(b *testing.B) {
	for _, n := range []int{64, 10_000, 40_000} {
		b.Run(fmt.Sprintf("waiters=%d", n), func(b *testing.B) {
			table, waiters := newTableWithQueue(b, n, 0)
			table.Position(waiters[0])
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				at := i * 7919 % n
				if got := table.Position(waiters[at]); got != at+1 {
					b.Fatalf("Position = %d, want %d", got, at+1)
				}
			}
		})
	}
}

// BenchmarkOvertake inserts a claim ahead of all waiters, and removes it again.
func BenchmarkOvertake(b *testing.B) {
	for _, n := range []int{64, 10_000, 40_000} {
		b.Run(fmt.Sprintf("waiters=%d", n), func(b *testing.B) {
			table, waiters := newTableWithQueue(b, n, 0)
			table.Position(waiters[0])
			q := Request{ID: ClaimID{3, 0}, Items: []Item{{Name: "a"}}, Rank: -1}
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				q.ID.Sequence++
				c, err := table.Claim(Step{}, q)
				if err != nil {
					b.Fatal(err)
				}
				table.Cancel(Step{}, c)
				table.Flush(discardSink{})
			}
		})
	}
}

// BenchmarkQueue removes the holder of a lock, and adds another claim to the queue.
func BenchmarkQueue(b *testing.B) {
	for _, n := range []int{16, 10_000, 40_000} {
		b.Run(fmt.Sprintf("waiters=%d", n), func(b *testing.B) {
			table, waiters := newTableWithQueue(b, n, 0)
			table.Position(waiters[0])
			q := Request{ID: ClaimID{3, 0}, Items: []Item{{Name: "a"}}}
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				q.ID.Sequence++
				if _, err := table.Claim(Step{}, q); err != nil {
					b.Fatal(err)
				}
				table.Cancel(Step{}, table.Get("a").Holder())
				table.Flush(discardSink{})
			}
		})
	}
}
