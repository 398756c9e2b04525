package locks

import (
	"errors"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/sessions"
)

// modelHarness applies the same random operations to a Table and to the model, and compares the results.
type modelHarness struct {
	t        *rapid.T
	table    *Table
	token    Token
	model    model
	sink     recorder
	now      sessions.Time
	sequence sessions.Sequence
	revision uint64
	broken   *Claim // the claim that was broken last
}

var (
	testLimits = Limits{Claims: 60, ClaimsOfSession: 20, Waiters: 12}
	testNames  = []Name{"a", "a/b", "b", "c"}
)

func newModelHarness(t *rapid.T) *modelHarness {
	w := &modelHarness{
		t: t, model: model{delayed: map[Name]sessions.Time{}, last: map[Name]Tenure{}},
		sink: recorder{records: map[Name][]byte{}, rows: map[uint64][]byte{}, holders: map[heldBy][]byte{}},
	}
	w.model.ceiling = rapid.SampledFrom([]Token{1 << 30, 1 << 30, 3 * TokenBlockSize}).Draw(t, "ceiling")
	w.model.level5, w.model.lockDelay = rapid.IntRange(0, 2).Draw(t, "level") < 2, map[Name]sessions.Time{}
	w.sink.awakeLocks = rapid.Ptr(rapid.IntRange(0, 1), true).Draw(t, "awake")
	w.table = w.sink.newTable(testLimits, &w.token)
	return w
}

func (w *modelHarness) nextStep() Step {
	w.revision++
	return Step{Now: w.now, Revision: w.revision, Millis: int64(w.now), Ceiling: w.model.ceiling, Level5: w.model.level5}
}

func (w *modelHarness) drawItems() []Item {
	var items []Item
	for _, n := range testNames {
		if rapid.IntRange(0, 2).Draw(w.t, "take") > 0 {
			continue
		}
		it := Item{Name: n}
		switch rapid.IntRange(0, 3).Draw(w.t, "mode") {
		case 1:
			it.Mode = Shared
		case 2:
			it.Mode, it.Capacity = Permits, 3
			it.Permits = rapid.Uint32Range(1, 3).Draw(w.t, "permits")
		case 3:
			if rapid.IntRange(0, 4).Draw(w.t, "odd") == 0 {
				it.Mode, it.Capacity, it.Permits = Permits, 5, 2
			}
		}
		items = append(items, it)
	}
	if items == nil {
		items = []Item{{Name: "a"}}
	}
	return items
}

func (w *modelHarness) acquireRandom() {
	w.sequence++
	q := Request{
		ID:    ClaimID{sessions.ID(rapid.IntRange(1, 4).Draw(w.t, "session")), w.sequence},
		Items: w.drawItems(), Try: rapid.IntRange(0, 3).Draw(w.t, "try") == 0,
		Wait:  sessions.Duration(rapid.IntRange(0, 4).Draw(w.t, "wait") * 10),
		Delay: sessions.Duration(rapid.IntRange(0, 2).Draw(w.t, "delay") * 15),
		Min:   sessions.Duration(max(0, rapid.IntRange(-4, 2).Draw(w.t, "least")) * 20),
		Max:   sessions.Duration(max(0, rapid.IntRange(-4, 2).Draw(w.t, "most")) * 20),
		Any:   rapid.IntRange(0, 2).Draw(w.t, "any") == 0,
	}
	if own := w.drawClaim(func(c *modelClaim) bool { return c.token != 0 }); own != nil && rapid.Bool().Draw(w.t, "under") {
		q.Under = []Token{own.token, 1 << 40} // the second token belongs to no current grant
	}
	if w.model.level5 && !q.Any {
		q.Primary = uint8(rapid.IntRange(0, len(q.Items)-1).Draw(w.t, "primary"))
	}
	q.Cache = len(q.Items) == 1 && !q.Any && q.Items[0].Mode != Permits && q.Min+q.Max == 0 && rapid.Bool().Draw(w.t, "keep")
	w.submitRequest(q)
}

// acquireAndCache makes a session acquire a lock twice and ask to cache the lock.
func (w *modelHarness) acquireAndCache() {
	q := Request{
		ID:    ClaimID{Session: sessions.ID(rapid.IntRange(1, 4).Draw(w.t, "session"))},
		Items: []Item{{Name: rapid.SampledFrom(testNames).Draw(w.t, "name"), Mode: Mode(rapid.IntRange(0, 1).Draw(w.t, "mode"))}},
		Delay: sessions.Duration(rapid.IntRange(0, 1).Draw(w.t, "delay") * 15), Cache: true,
	}
	for _, first := range []bool{true, false} {
		w.sequence++
		q.ID.Sequence = w.sequence
		if c := w.submitRequest(q); !first || c == nil || !c.Granted() {
			return
		}
		w.releaseClaim(w.model.claims[len(w.model.claims)-1])
	}
}

// setValue sets the value of an exclusive grant.
func (w *modelHarness) setValue() {
	c := w.drawClaim(func(c *modelClaim) bool {
		return c.token != 0 && !slices.ContainsFunc(c.Items, func(it Item) bool { return it.Mode != Exclusive })
	})
	if c != nil {
		c.Value = fmt.Sprint("at ", w.revision)
		w.table.SetValue(w.table.Find(c.ID), c.Value)
	}
}

// submitRequest submits a request to the table and to the model, and compares their decisions.
func (w *modelHarness) submitRequest(q Request) *Claim {
	c := &modelClaim{Request: q, order: w.model.order + 1}
	if i := slices.IndexFunc(q.Items, func(it Item) bool { return w.model.isAvailable(c, it) }); q.Any && i >= 0 {
		c.Items, c.Any = q.Items[i:i+1], false
	}
	c.brief = w.model.waitsForCachedLocks(c)
	if c.brief {
		c.Wait = CachedLockTryWait
	}
	c.pending = w.model.blockingCachedLocks(c)
	if c.pending != nil {
		c.ownDeadline, c.Wait = w.now+c.Wait, MaxGrace
	}
	want := w.expectedRejection(c)
	got, err := w.table.Claim(w.nextStep(), q)
	if errors.Is(want, ErrDeadlock) && err == nil && slices.ContainsFunc(append(w.model.claims, c), (*modelClaim).hasPermits) {
		want = nil // deadlock detection finds only some cycles through semaphores
	}
	if !errors.Is(err, want) || (err == nil) != (want == nil) {
		w.t.Fatalf("Claim(%+v) returned the error %v, but the model expects %v", q, err, want)
	}
	if err != nil {
		return nil
	}
	w.model.order++
	if c.Wait > 0 {
		c.deadline = w.now + c.Wait
	}
	w.model.claims = append(w.model.claims, c)
	w.model.markFreed(q.Items)
	granted := w.grantInModel()
	if slices.Contains(granted, q.ID) != got.Granted() {
		w.t.Fatalf("Claim(%+v) has Granted = %t, want %t: the model grants the requests %v", q, got.Granted(), !got.Granted(), granted)
	}
	var told []ClaimID // the holders for which the new claim is the only waiter
	for _, it := range c.Items {
		if holders, waiters := w.model.claimsOn(it.Name); len(waiters) == 1 && waiters[0] == c {
			for _, h := range holders {
				told = append(told, h.ID)
			}
		}
	}
	w.sink.granted = nil
	w.table.Flush(&w.sink)
	if others := slices.DeleteFunc(granted, func(id ClaimID) bool { return id == q.ID }); len(others) != len(w.sink.granted) {
		w.t.Fatalf("Claim(%+v) also granted the lock requests %v, want %v as in the model", q, w.sink.granted, others)
	}
	bySequence := func(a, b ClaimID) int { return int(a.Sequence) - int(b.Sequence) }
	if !slices.Equal(slices.SortedFunc(slices.Values(w.sink.wanted), bySequence), slices.SortedFunc(slices.Values(told), bySequence)) {
		w.t.Fatalf("Claim(%+v) notified the holders %v, but the model expects %v", q, w.sink.wanted, told)
	}
	w.sink.wanted = nil
	return got
}

// expectedRejection returns the error with which the model rejects a claim, or nil.
func (w *modelHarness) expectedRejection(c *modelClaim) error {
	m := &w.model
	of := 0
	for _, o := range m.claims {
		if o.ID.Session == c.ID.Session {
			of++
		}
	}
	if of >= testLimits.ClaimsOfSession || len(m.claims) >= testLimits.Claims {
		return ErrTooMany
	}
	for _, it := range c.Items {
		waiting := 0
		for _, o := range m.claims {
			other, ok := o.findItem(it.Name)
			if !ok {
				continue
			}
			if it.Mode == Permits && other.Mode == Permits && other.Capacity != it.Capacity {
				return ErrCapacity
			}
			if o.token == 0 {
				waiting++
			}
		}
		if c.Try && !c.brief && !m.isAvailable(c, it) {
			return ErrHeld
		}
		if waiting >= testLimits.Waiters {
			return ErrTooMany
		}
	}
	if len(c.Under) > 0 && !c.Any && !c.Try && m.wouldDeadlock(c) {
		return ErrDeadlock
	}
	return nil
}

// drawClaim returns a random claim for which keep is true, or nil if there is no such claim.
func (w *modelHarness) drawClaim(keep func(*modelClaim) bool) *modelClaim {
	var l []*modelClaim
	for _, c := range w.model.claims {
		if keep(c) {
			l = append(l, c)
		}
	}
	if len(l) == 0 {
		return nil
	}
	return l[rapid.IntRange(0, len(l)-1).Draw(w.t, "claim")]
}

func (w *modelHarness) releaseRandom() {
	c := w.drawClaim(func(c *modelClaim) bool { return c.token != 0 })
	if c != nil {
		w.releaseClaim(c)
	}
}

func (w *modelHarness) releaseClaim(c *modelClaim) {
	it := c.Items[rapid.IntRange(0, len(c.Items)-1).Draw(w.t, "item")]
	if _, err := w.table.Release(w.nextStep(), c.ID.Session+1, it.Name, c.token); !errors.Is(err, ErrNotHolder) {
		w.t.Fatalf("releasing lock request %v from another session returned the error %v, want ErrNotHolder", c.ID, err)
	}
	if _, err := w.table.Release(w.nextStep(), c.ID.Session, it.Name, c.token+1<<20); !errors.Is(err, ErrNotHolder) {
		w.t.Fatalf("releasing lock request %v with a wrong token returned the error %v, want ErrNotHolder", c.ID, err)
	}
	if next := w.table.Held(it.Name, c.token+Token(c.tokens)); next != nil && next.ID == c.ID {
		w.t.Fatalf("Held(%q, %d) returned lock request %v, want another holder or none: the request's last token is %d",
			it.Name, c.token+Token(c.tokens), c.ID, c.token+Token(c.tokens)-1)
	}
	c.used = rapid.IntRange(1, c.tokens).Draw(w.t, "used")
	if _, err := w.table.Release(w.nextStep(), c.ID.Session, it.Name, c.token+Token(c.used-1)); err != nil {
		w.t.Fatal(err)
	}
	w.model.removeClaim(c, w.now, Released)
	w.compareGrants()
}

func (w *modelHarness) cancelRandom() {
	c := w.drawClaim(func(*modelClaim) bool { return true })
	if c == nil {
		return
	}
	c.unused = w.model.level5 && c.token != 0 && c.Value == ""
	if c.unused {
		w.table.Find(c.ID).MarkUnused()
	}
	if was := w.table.Cancel(w.nextStep(), w.table.Find(c.ID)); was != (c.token != 0) {
		w.t.Fatalf("Cancel(%v) reports granted = %t, but the model expects %t", c.ID, was, c.token != 0)
	}
	w.model.removeClaim(c, w.now, Released)
	w.compareGrants()
}

func (w *modelHarness) breakRandom() {
	c := w.drawClaim(func(c *modelClaim) bool { return c.token != 0 })
	if c == nil {
		return
	}
	if _, err := w.table.Break(w.nextStep(), c.Items[0].Name, c.token+1<<20); !errors.Is(err, ErrMismatch) {
		w.t.Fatalf("breaking lock request %v with a wrong token returned the error %v, want ErrMismatch", c.ID, err)
	}
	var err error
	w.broken, err = w.table.Break(w.nextStep(), c.Items[0].Name, c.token)
	if err != nil {
		w.t.Fatal(err)
	}
	if want := w.model.isOnlyCauseOfDelay(c); w.broken.Sole() != want {
		w.t.Fatalf("the broken grant %v has Sole (the only cause of its lock delay) = %t, but the model expects %t",
			c.ID, w.broken.Sole(), want)
	}
	w.model.removeClaim(c, w.now, Broken)
	w.compareGrants()
}

// endDelay makes the holder of the last broken claim confirm that its work has stopped.
func (w *modelHarness) endDelay() {
	if w.broken == nil || !w.broken.Sole() {
		return
	}
	n, m := w.broken.FirstName(), &w.model
	want := m.delayed[n] != 0 && m.last[n].Token == w.broken.Token
	token := w.table.FirstToken(n, w.broken.Token+Token(rapid.IntRange(0, w.broken.Tokens()-1).Draw(w.t, "of the block")))
	if ended := w.table.EndDelay(w.nextStep(), n, token); ended != want {
		w.t.Fatalf("EndDelay of %q after token %d = %v, but the model expects %v", n, w.broken.Token, ended, want)
	}
	if want {
		delete(m.delayed, n)
		m.markFreed([]Item{{Name: n}})
	}
	w.compareGrants()
}

// endSurplus ends the remaining minimum hold time of a lock, as an operator would.
func (w *modelHarness) endSurplus() {
	n, m := rapid.SampledFrom(testNames).Draw(w.t, "name"), &w.model
	token := m.last[n].Token
	if _, ok := w.table.EndSurplus(w.nextStep(), n, token+1); ok {
		w.t.Fatalf("ending the minimum hold time of %q with token %d succeeded, want a rejection: the last holder had token %d",
			n, token+1, token)
	}
	_, want := m.lockDelay[n]
	if _, ok := w.table.EndSurplus(w.nextStep(), n, token); ok != want {
		w.t.Fatalf("ending the minimum hold time of %q with token %d returned ok = %t, want %t as in the model", n, token, ok, want)
	}
	for _, o := range sortedKeys(m.lockDelay) {
		if want && m.last[o].Token == token {
			m.delayed[o] = m.lockDelay[o]
			if m.delayed[o] <= w.now {
				delete(m.delayed, o)
				m.markFreed([]Item{{Name: o}})
			}
			delete(m.lockDelay, o)
		}
	}
	w.compareGrants()
}

func (w *modelHarness) endSession() {
	id := sessions.ID(rapid.IntRange(1, 4).Draw(w.t, "session"))
	w.table.EndSession(w.nextStep(), id, Expired, 1<<20)
	for _, c := range slices.Clone(w.model.claims) {
		if c.ID.Session == id {
			w.model.removeClaim(c, w.now, Expired)
		}
	}
	w.compareGrants()
}

// advanceTime advances the clock and processes the deadlines that have passed.
func (w *modelHarness) advanceTime() {
	w.now += sessions.Duration(rapid.IntRange(1, 25).Draw(w.t, "time"))
	if rapid.IntRange(0, 4).Draw(w.t, "long") == 0 {
		w.now += rapid.SampledFrom([]sessions.Duration{CachedLockTryWait, CachedLockTryWait, MaxGrace}).Draw(w.t, "how long")
	}
	for {
		due, ok := w.table.Due()
		want, some := w.model.nextDeadline()
		if ok != some || due != want {
			w.t.Fatalf("Due returned the deadline %d with ok = %t, but the model expects %d with ok = %t", due, ok, want, some)
		}
		if !ok || due > w.now {
			return
		}
		_, c := w.table.Expire(w.nextStep())
		if n, delay := w.model.nextDelay(); delay && w.model.delayed[n] == due {
			if c != nil {
				w.t.Fatalf("lock request %v timed out, but the model expects the lock delay of %q to end first", c.ID, n)
			}
			delete(w.model.delayed, n)
			delete(w.model.lockDelay, n)
			w.model.markFreed([]Item{{Name: n}})
		} else {
			q := w.model.nextExpiringClaim()
			if c == nil || c.ID != q.ID {
				w.t.Fatalf("Expire returned the lock request %+v, want the one with ID %v as in the model", c, q.ID)
			}
			w.model.removeClaim(q, w.now, Expired)
		}
		w.compareGrants()
	}
}

// nextExpiringClaim returns the claim whose wait limit or hold limit expires first.
func (m *model) nextExpiringClaim() (first *modelClaim) {
	for _, c := range m.claims {
		if c.deadline != 0 && (first == nil || c.deadline < first.deadline) {
			first = c
		}
	}
	return first
}

func (m *model) nextDelay() (first Name, ok bool) {
	for _, n := range sortedKeys(m.delayed) {
		if !ok || m.delayed[n] < m.delayed[first] {
			first, ok = n, true
		}
	}
	return first, ok
}

func (m *model) nextDeadline() (due sessions.Time, ok bool) {
	if c := m.nextExpiringClaim(); c != nil {
		due, ok = c.deadline, true
	}
	if n, some := m.nextDelay(); some && (!ok || m.delayed[n] < due) {
		due, ok = m.delayed[n], true
	}
	return due, ok
}

// compareGrants checks that the table and the model granted the same claims.
func (w *modelHarness) compareGrants() {
	w.sink.granted = nil
	w.table.Flush(&w.sink)
	want := w.grantInModel()
	got := slices.Clone(w.sink.granted)
	less := func(a, b ClaimID) int { return int(a.Sequence) - int(b.Sequence) }
	slices.SortFunc(got, less)
	slices.SortFunc(want, less)
	if !slices.Equal(got, want) {
		w.t.Fatalf("the table granted the lock requests %v, want %v as in the model", got, want)
	}
	// Within one step, the table and the model may grant in a different order, and so assign different tokens.
	for _, c := range w.model.claims {
		if q := w.table.Find(c.ID); q != nil && q.Granted() {
			c.token = q.Token
		}
	}
}

// checkState compares the model with the table, and with a second table that is restored from the recorded writes.
func (w *modelHarness) checkState() {
	w.table.Flush(&w.sink)
	open := func(sessions.ID) bool { return true }
	if err := w.table.Check(w.now, open); err != nil {
		w.t.Fatal(err)
	}
	w.compareTable(w.table)
	if len(w.sink.wanted) > 0 {
		w.t.Fatalf("the holders %v were notified of a waiter, want no notification without a new lock request", w.sink.wanted)
	}
	// A grant of permits can block a waiter together with older holders. Their claims need not pass before the next change.
	exact := !slices.ContainsFunc(w.model.claims, (*modelClaim).hasPermits)
	for _, a := range w.model.claims {
		if exact && a.token == 0 && w.model.isReady(a) {
			w.t.Fatalf("lock request %v still waits, want it granted as in the model", a.ID)
		}
		for _, b := range w.model.claims {
			inBlock := a.token != 0 && a.token <= b.token && b.token < a.token+Token(a.tokens)
			if a != b && inBlock {
				w.t.Fatalf("token %d of lock request %v also belongs to request %v (%d tokens from %d on), want unique tokens",
					b.token, b.ID, a.ID, a.tokens, a.token)
			}
		}
	}
	if w.token != w.model.token {
		w.t.Fatalf("the table's newest token is %d, but the model expects %d", w.token, w.model.token)
	}
}

func (w *modelHarness) compareTable(t *Table) {
	var got, want []string
	for s := sessions.ID(1); s <= 4; s++ {
		t.Claims(s, func(c *Claim) {
			got = append(got, fmt.Sprint(c.ID, c.Items(), c.Any(), c.Token, c.Predecessor, c.Deadline,
				c.IsCached(), c.IsQueuedTry(), c.Value))
		})
		for _, c := range w.model.claims {
			if c.ID.Session == s {
				want = append(want, fmt.Sprint(c.ID, c.Items, c.Any, c.token, c.predecessor, c.deadline, c.tokens > 1, c.brief, c.Value))
			}
		}
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the table has the lock requests\n%q, but the model expects\n%q", got, want)
	}
}

func (w *modelHarness) restoreTable() {
	w.table.Flush(&w.sink)
	t, err := w.sink.restoreTable(testLimits, w.table.LastOrder(), &w.token)
	if err != nil {
		w.t.Fatal(err)
	}
	w.table = t
}

// dropFreeRecords removes the records of free locks, as compaction does.
func (w *modelHarness) dropFreeRecords() {
	for n, row := range w.sink.records {
		if rec, _ := ReadRecord(row); rec.Free() && rec.Delayed == 0 {
			delete(w.sink.records, n)
			delete(w.model.last, n)
		}
	}
}
