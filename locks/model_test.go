package locks

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/tier"
)

// model is a simple reference implementation of Table: one slice of all claims, in order of acceptance. After every
// change, the model scans all claims in order and grants every claim that can be granted.
type model struct {
	claims  []*modelClaim
	token   Token
	ceiling Token
	order   int
	delayed map[Name]sessions.Time
	last    map[Name]Tenure
	freed   []Name // the locks whose holders or queues changed in this step, in order

	level5    bool
	lockDelay map[Name]sessions.Time // the end of the lock delay, for locks that Min keeps closed longer
}

type modelClaim struct {
	Request
	order       int
	deadline    sessions.Time
	token       Token
	began       sessions.Time
	predecessor Tenure
	tokens      int  // the number of tokens granted
	used        int  // the number of tokens reported as used
	brief       bool // the claim was queued although it asked not to wait
	unused      bool // the claim was cancelled before the caller held the lock

	pending     []Name        // the cached locks that the grace period waits for
	ownDeadline sessions.Time // the deadline without the grace period
}

func (c *modelClaim) findItem(n Name) (Item, bool) {
	for _, it := range c.Items {
		if it.Name == n {
			return it, true
		}
	}
	return Item{}, false
}

// admitsNow reports whether an item is compatible with the current holders and no lock delay is running.
func (m *model) admitsNow(it Item) bool { return m.delayed[it.Name] == 0 && m.fitsWithHolders(it) }

// fitsWithHolders reports whether an item is compatible with the current holders of the lock.
func (m *model) fitsWithHolders(it Item) bool {
	used, holders := it.Permits, 0
	for _, c := range m.claims {
		held, ok := c.findItem(it.Name)
		if c.token == 0 || !ok {
			continue
		}
		holders++
		if it.Mode == Exclusive || held.Mode != it.Mode || held.Capacity != it.Capacity {
			return false
		}
		used += held.Permits
	}
	return holders < MaxHolders && (it.Mode != Permits || used <= it.Capacity)
}

// firstWaiter returns the oldest claim that waits for lock n, or nil.
func (m *model) firstWaiter(n Name) *modelClaim {
	for _, c := range m.claims {
		if _, ok := c.findItem(n); ok && c.token == 0 {
			return c
		}
	}
	return nil
}

// isGrantable reports whether q, the first waiter of lock n, can be granted.
func (m *model) isGrantable(q *modelClaim, n Name) bool {
	for _, it := range q.Items {
		if (it.Name == n || !q.Any) && (m.firstWaiter(it.Name) != q || !m.admitsNow(it)) {
			return false
		}
	}
	return true
}

// markFreed records that the locks of the items must be offered to their first waiters.
func (m *model) markFreed(items []Item) {
	for _, it := range items {
		if !slices.Contains(m.freed, it.Name) {
			m.freed = append(m.freed, it.Name)
		}
	}
}

// grantWaiters offers the freed locks to their waiters in order, and then all other locks, until no further claim can be
// granted. It returns the granted claims.
func (m *model) grantWaiters(now sessions.Time) (granted []ClaimID) {
	offer := func(n Name) (some bool) {
		for c := m.firstWaiter(n); c != nil && m.isGrantable(c, n); c = m.firstWaiter(n) {
			m.grantClaim(c, n, now)
			granted, some = append(granted, c.ID), true
		}
		return some
	}
	for len(m.freed) > 0 || slices.ContainsFunc(testNames, offer) {
		if len(m.freed) > 0 {
			n := m.freed[0]
			m.freed = m.freed[1:]
			offer(n)
		}
	}
	return granted
}

// grantClaim grants a claim. A claim for any of several locks gets lock n.
func (m *model) grantClaim(c *modelClaim, n Name, now sessions.Time) {
	if it, _ := c.findItem(n); c.Any {
		m.markFreed(slices.DeleteFunc(slices.Clone(c.Items), func(o Item) bool { return o == it }))
		c.Items, c.Any = []Item{it}, false
	}
	c.token, c.predecessor, c.tokens, c.brief = m.token+1, m.last[c.Items[c.Primary].Name], 1, false
	was := c.predecessor
	if c.Cache && was.Session == c.ID.Session && was.Ended == Released && m.firstWaiter(n) == nil && m.token+TokenBlockSize <= m.ceiling {
		c.tokens = TokenBlockSize
	}
	m.token, c.used = m.token+Token(c.tokens), c.tokens
	c.began, c.deadline = now, 0
	if c.Max > 0 {
		c.deadline = now + c.Max
	}
	m.markFreed(c.Items)
}

func (m *model) removeClaim(c *modelClaim, now sessions.Time, why EndReason) {
	m.claims = slices.DeleteFunc(m.claims, func(o *modelClaim) bool { return o == c })
	m.markFreed(c.Items)
	if c.token == 0 || c.unused {
		return
	}
	for _, it := range c.Items {
		last := Tenure{Token: c.token, Session: c.ID.Session, Ended: why, Value: c.Value}
		if c.tokens > 1 {
			last.Used = uint16(c.used)
		}
		m.last[it.Name] = last
		if why != Released && c.Delay > 0 {
			m.delayed[it.Name] = max(m.delayed[it.Name], now+c.Delay)
		}
		if why != Broken && c.began+c.Min > now {
			if end := max(now, m.delayed[it.Name]); m.level5 && it.Mode == Exclusive && end < c.began+c.Min {
				m.lockDelay[it.Name] = end
			}
			m.delayed[it.Name] = max(m.delayed[it.Name], c.began+c.Min)
		}
	}
}

// claimsOn returns the holders and the waiters of lock n.
func (m *model) claimsOn(n Name) (holders, waiters []*modelClaim) {
	for _, c := range m.claims {
		if _, ok := c.findItem(n); ok && c.token != 0 {
			holders = append(holders, c)
		} else if ok {
			waiters = append(waiters, c)
		}
	}
	return holders, waiters
}

// waitsForCachedLocks reports whether a claim that asked not to wait is queued anyway, because only cached locks block the
// claim.
func (m *model) waitsForCachedLocks(q *modelClaim) bool {
	open, kept := 0, 0
	for _, it := range q.Items {
		holders, waiters := m.claimsOn(it.Name)
		switch {
		case m.isAvailable(q, it):
			open++
		case len(holders) > 0 && m.delayed[it.Name] == 0 &&
			!slices.ContainsFunc(holders, func(c *modelClaim) bool { return c.tokens == 1 }) &&
			!slices.ContainsFunc(waiters[max(0, len(waiters)-1):], func(c *modelClaim) bool { return !c.brief }):
			kept++
		}
	}
	if q.Any {
		return q.Try && open == 0 && kept > 0
	}
	return q.Try && kept > 0 && open+kept == len(q.Items)
}

// isOnlyCauseOfDelay reports whether a claim that is being broken is the only cause of the lock delays of its locks.
func (m *model) isOnlyCauseOfDelay(c *modelClaim) bool {
	for _, it := range c.Items {
		others := slices.ContainsFunc(m.claims, func(o *modelClaim) bool {
			_, ok := o.findItem(it.Name)
			return o != c && o.token != 0 && ok
		})
		if others || m.delayed[it.Name] != 0 {
			return false
		}
	}
	return c.Delay > 0
}

// recorder is a Sink that retains all writes, as the store would.
type recorder struct {
	awakeLocks *int // enables parking in the tables of this store, unless it is nil

	records map[Name][]byte
	rows    map[uint64][]byte
	granted []ClaimID
	wanted  []ClaimID

	separateHolderRows bool // holders are stored in rows, outside the lock records
	holders            map[heldBy][]byte
}

type heldBy struct {
	name  Name
	token Token
}

func (r *recorder) Lock(l *Lock) {
	if !r.separateHolderRows {
		r.records[l.Name] = l.Append(nil, nil)
		return
	}
	l.WriteHolderRows(r, nil)
	r.records[l.Name] = l.AppendCounted(nil, nil)
}

func (r *recorder) SetHolder(n Name, t Token, row []byte) {
	r.holders[heldBy{n, t}] = slices.Clone(row)
}
func (r *recorder) UnsetHolder(n Name, t Token) { delete(r.holders, heldBy{n, t}) }

func (r *recorder) Granted(c *Claim)           { r.granted = append(r.granted, c.ID) }
func (r *recorder) Wanted(c *Claim)            { r.wanted = append(r.wanted, c.ID) }
func (r *recorder) Queue(c *Claim, row []byte) { r.rows[c.Order] = slices.Clone(row) }
func (r *recorder) Settle(order uint64)        { delete(r.rows, order) }

func (r *recorder) lastGrant(n Name) (Token, Tenure) {
	rec, err := ReadRecord(r.records[n])
	if err != nil {
		return 0, Tenure{}
	}
	return rec.Token, rec.Last
}

// restoreTable builds a table from the recorded writes.
func (r *recorder) restoreTable(limits Limits, order uint64, token *Token) (*Table, error) {
	t := r.newTable(limits, token)
	restorer := NewRestorer(t, 0)
	for _, n := range sortedKeys(r.records) {
		if err := restorer.Lock(n, r.records[n]); err != nil {
			return nil, err
		}
	}
	for at, row := range r.holders { // Finish sorts the holders
		if err := restorer.Holder(at.name, row); err != nil {
			return nil, err
		}
	}
	for _, o := range sortedKeys(r.rows) {
		if err := restorer.Claim(o, r.rows[o]); err != nil {
			return nil, err
		}
	}
	return t, restorer.Finish(order)
}

// newTable returns an empty table that reads the recorded state.
func (r *recorder) newTable(limits Limits, token *Token) *Table {
	t := NewTable(limits, token)
	t.Recall = r.lastGrant
	if r.awakeLocks != nil {
		t.EnableParking(func(n Name) string { return string(r.records[n]) }, *r.awakeLocks)
	}
	return t
}

func sortedKeys[K interface{ ~string | ~uint64 }, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func TestLockTableMatchesModelUnderRandomOperations(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newModelHarness(rt)
		rise := rapid.IntRange(0, 60).Draw(rt, "rise") // From this step on, holders are stored in separate rows.
		for i := range rapid.IntRange(1, 120).Draw(rt, "steps") {
			w.sink.separateHolderRows = i >= rise
			switch rapid.IntRange(0, 18).Draw(rt, "step") {
			default:
				w.acquireRandom()
			case 0, 1:
				w.releaseRandom()
			case 2:
				w.cancelRandom()
			case 3:
				w.breakRandom()
			case 4:
				w.endSession()
			case 5:
				w.advanceTime()
			case 6:
				w.restoreTable()
			case 7:
				w.dropFreeRecords()
			case 8:
				w.endDelay()
			case 9, 10:
				w.acquireAndCache()
			case 11:
				w.setValue()
			case 12:
				w.reportInUse()
			case 13:
				w.endSurplus()
			}
			w.checkState()
		}
	})
}

// TestLockRecordWithMaximumHoldersAndLabelsStaysWithin900KiB checks that a lock's record stays below 1 MiB with the maximum number of
// holders and the largest labels.
func TestLockRecordWithMaximumHoldersAndLabelsStaysWithin900KiB(t *testing.T) {
	tier.Require(t, tier.CI, "builds the largest lock record")
	for _, labels := range []int{0, 1, sessions.MaxLabels} {
		var token Token
		table := NewTable(Limits{Claims: 10_000, ClaimsOfSession: 10_000, Waiters: 10_000}, &token)
		sink := recorder{records: map[Name][]byte{}, rows: map[uint64][]byte{}}
		var l sessions.Labels
		for i := range labels {
			l = append(l, sessions.Label{Key: fmt.Sprintf("%02d%014d", i, 0), Value: fmt.Sprintf("%048d", i)})
		}
		if err := l.Check(); err != nil {
			t.Fatal(err)
		}
		const many = 2 * MaxHolders
		for i := range many {
			q := Request{
				ID:     ClaimID{1<<62 + 1, sessions.Sequence(1<<62 + i)},
				Items:  []Item{{Name: "a", Mode: Shared}},
				Delay:  MaxDelay,
				Labels: l,
			}
			if _, err := table.Claim(Step{Revision: 1 << 62, Millis: 1 << 50}, q); err != nil {
				t.Fatal(err)
			}
			table.Flush(&sink)
		}
		l0 := table.Get("a")
		if l0.Holders() > MaxHolders {
			t.Fatalf("with %d labels the lock has %d holders, want at most %d", labels, l0.Holders(), MaxHolders)
		}
		if l0.Holders()+l0.WaitingCount() != many {
			t.Fatalf("with %d labels the lock has %d holders and %d waiters, want %d in total",
				labels, l0.Holders(), l0.WaitingCount(), many)
		}
		if labels == 0 && l0.Holders() != MaxHolders {
			t.Fatalf("without labels the lock has %d holders, want %d", l0.Holders(), MaxHolders)
		}
		if n := len(sink.records["a"]); n > 900<<10 {
			t.Fatalf("with %d labels the lock's record has %d bytes, want at most 900 KiB", labels, n)
		}
		table.EndSession(Step{Now: 5, Revision: 1 << 62}, 1<<62+1, Expired, 1<<20)
		table.Flush(&sink)
		if n := len(sink.records["a"]); n > 900<<10 {
			t.Fatalf("with %d labels the lock's record has %d bytes after the session's end, want at most 900 KiB", labels, n)
		}
		if err := table.Check(5, func(sessions.ID) bool { return false }); err != nil {
			t.Fatal(err)
		}
	}
}
