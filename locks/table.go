package locks

import (
	"fmt"

	"github.com/conch-lock/conch/sessions"
)

// Limits bound the table.
type Limits struct {
	Claims          int // waiting and granted, all sessions together
	ClaimsOfSession int
	Waiters         int // of one lock
}

// Step is the time and revision of a change.
type Step struct {
	Now      sessions.Time
	Revision uint64 // that this step gets if it changes who holds a lock
	Millis   int64  // wall time, for people
	Note     *Note  // of an operator who requested it; nil: none
	Ceiling  Token  // that no block of tokens may exceed
	Level5   bool   // claims pass blocked waiters and get grace periods, and delays have a surplus
}

// Table is all locks that are held, awaited or delayed.
type Table struct {
	limits Limits
	token  *Token // the cell's one counter, shared with the elections

	// Recall returns what the store has of a lock without holders: the newest token and
	// the last tenure, or zeros.
	Recall func(Name) (newest Token, last Tenure)

	// Next returns the waiting claim that is granted first when the lock is free. Nil: the
	// first in the queue.
	Next func(*Lock) *Claim

	// Seen gets the name of each lock whose holders, queue or delay a step changed, some of them
	// more than once. It may be nil.
	Seen func(Name)

	// Observe is called for each claim that is granted, with NotEnded, and for each grant that
	// ends. It may be nil.
	Observe func(Step, *Claim, Why)

	claims    // by id and by session
	callers   // of those that wait under other grants
	byName    map[Name]*Lock
	order     uint64 // of the claim accepted last
	deadlines *sessions.Deadlines[claimDue, *Claim]
	delays    *sessions.Deadlines[lockDue, *Lock]
	waiting   int
	locked    int // locks with holders

	graces    map[*Claim]grace  // of the waiting claims that have a grace period
	surpluses map[Token][]*Lock // the locks that have a surplus, by the token of their last tenure, sorted by name

	// What this step did, in order; taken by Flush.
	changed []*Lock
	touched []*Lock
	granted []*Claim
	queued  []*Claim
	settled []uint64 // orders whose rows go
	emptied []*Lock  // that may have become idle without a change of their record

	rewritten []*Claim // waiting claims whose rows have changed
	offered   int      // how many of touched the pump has offered to their first waiters
	searched  int      // how much of maxPassSearch the pump has used

	row []byte // reused for every row that is encoded
}

// claimDue is the order of the deadlines of claims, and lockDue that in which delays end.
type (
	claimDue struct {
		at    sessions.Time
		order uint64
	}
	lockDue struct {
		at   sessions.Time
		name Name
	}
)

// NewTable makes an empty table that draws tokens from the given counter.
func NewTable(limits Limits, token *Token) *Table {
	return &Table{
		limits: limits, token: token,
		claims: newClaims(), byName: map[Name]*Lock{}, graces: map[*Claim]grace{}, surpluses: map[Token][]*Lock{},
		deadlines: sessions.NewDeadlines(
			func(c *Claim) claimDue { return claimDue{c.Deadline, c.Order} },
			func(a, b claimDue) bool { return a.at < b.at || a.at == b.at && a.order < b.order },
			func(c *Claim) *int32 { return &c.due }),
		delays: sessions.NewDeadlines(
			func(l *Lock) lockDue { return lockDue{l.delayed, l.Name} },
			func(a, b lockDue) bool { return a.at < b.at || a.at == b.at && a.name < b.name },
			func(l *Lock) *int32 { return &l.delay }),
	}
}

// Request is a claim to be made. Items are sorted by name, without repetition.
type Request struct {
	ID     ClaimID
	Items  []Item
	Any    bool    // one of them, whichever is free first, instead of all
	Under  []Token // the grants that the caller keeps while it waits
	Keep   bool    // the client would keep the lock between uses; only with one item, and without Any
	Try    bool
	Wait   sessions.Duration // 0: for ever
	Delay  sessions.Duration
	Labels sessions.Labels
	Least  sessions.Duration // see Hold; 0: no bound
	Most   sessions.Duration // the same
	Value  string
	Rank   int64 // a smaller one goes first; 0 for locks: first come, first served

	// Primary is the index of the item whose last tenure is the predecessor of the grant. It must be 0 with Any.
	Primary uint8
	// Level5 is Step.Level5 for [Table.Free] and [Table.Yields]. [Table.Claim] takes it from its step.
	Level5 bool
}

// Claim accepts a request: granted at once, queued, or refused with a Refusal.
// The ID must not be in use.
func (t *Table) Claim(at Step, q Request) (*Claim, error) {
	q.Level5 = at.Level5
	if q.Any {
		t.pick(&q)
	}
	var m marks
	if q.Keep {
		m |= wantsBlock
	}
	if t.Yields(&q) {
		m, q.Wait = m|brief, Yield
	}
	if err := t.refuse(q, m&brief != 0); err != nil {
		return nil, err
	}
	if circle := t.circle(at, &q); circle != nil {
		return nil, deadlock(circle)
	}
	passes := at.Level5 && len(q.Under) > 0
	free, grace := passes && t.Free(&q), t.graceOf(at, &q)
	c := &Claim{
		ID: q.ID, Labels: q.Labels, Value: q.Value, Delay: q.Delay, Hold: q.hold(), Rank: q.Rank, Queued: at.Millis,
		due: -1, any: q.Any, marks: m, primary: q.Primary,
	}
	c.setItems(q.Items)
	t.order++
	c.Order = t.order
	t.add(c)
	t.enqueue(c)
	if free {
		t.grant(at, c)
		t.pump(at)
		return c, nil
	}
	if t.grantable(c) {
		t.grant(at, c)
		return c, nil
	}
	if grace.pending != 0 {
		q.Wait = MaxGrace
		t.setGrace(c, grace)
	}
	if q.Wait > 0 {
		c.Deadline = at.Now + q.Wait
		t.deadlines.Push(c)
	}
	c.fresh = true
	t.queued = append(t.queued, c)
	t.addCaller(c, q.Under)
	if passes {
		t.touchCycles(c)
		t.pump(at)
	}
	return c, nil
}

// enqueue puts a claim into the queues of its locks.
func (t *Table) enqueue(c *Claim) {
	for i := range c.parts {
		p := &c.parts[i]
		p.lock = t.lock(p.item.Name)
		p.lock.enqueue(p)
	}
	t.waiting++
}

// lock finds a lock or makes it, with what the store remembers of it.
func (t *Table) lock(n Name) *Lock {
	l := t.byName[n]
	if l == nil {
		l = newLock(n)
		t.recall(l)
		t.byName[n] = l
	}
	return l
}

// recall asks the store what it remembers of a lock without holders.
func (t *Table) recall(l *Lock) {
	l.token, l.last, l.recalled = 0, Tenure{}, true
	if t.Recall != nil {
		l.token, l.last = t.Recall(l.Name)
	}
}

// next is the waiting claim that is to be granted before the others.
func (t *Table) next(l *Lock) *Claim {
	if t.Next != nil && l.head != l.tail && len(l.holders) == 0 {
		return t.Next(l)
	}
	return l.First()
}

// grantable: the claim is first in every queue and every lock admits it. If it is for any of them, one suffices.
func (t *Table) grantable(c *Claim) bool {
	for i := range c.parts {
		p := &c.parts[i]
		if ready := p.lock.admits(p.item, c.weight()) && t.next(p.lock) == c; ready == c.any {
			return ready
		}
	}
	return !c.any
}

// grant moves a claim from its queues to the holders.
func (t *Table) grant(at Step, c *Claim) {
	for i := range c.parts {
		if l := c.parts[i].lock; !l.recalled {
			t.recall(l)
		}
	}
	t.draw(at, c)
	c.Revision, c.Since, c.Predecessor = at.Revision, at.Millis, c.parts[c.primary].lock.last
	t.begin(at, c)
	t.setGrace(c, grace{})
	for i := range c.parts {
		p := &c.parts[i]
		if !c.any { // else choose has done it
			p.lock.dequeue(p)
		}
		if len(p.lock.holders) == 0 {
			t.locked++
		}
		p.lock.hold(p)
		p.lock.token = c.Token
		t.change(p.lock)
		t.touch(p.lock)
	}
	c.any = false
	t.forgetCaller(c)
	t.hold(c)
	t.waiting--
	if t.Observe != nil {
		t.Observe(at, c, NotEnded)
	}
}

// withdraw takes a waiting claim out of its queues.
func (t *Table) withdraw(c *Claim) {
	if c.due >= 0 {
		t.deadlines.Remove(c)
	}
	t.setGrace(c, grace{})
	for i := range c.parts {
		p := &c.parts[i]
		p.lock.dequeue(p)
		t.touch(p.lock)
		t.emptied = append(t.emptied, p.lock)
	}
	t.waiting--
	t.settled = append(t.settled, c.Order)
	t.forgetCaller(c)
	t.remove(c)
}

// end takes a granted claim from its locks.
func (t *Table) end(at Step, c *Claim, why Why) { t.endAfter(at, c, why, c.Tokens()) }

// endAfter is end for a claim that has used so many of its tokens.
func (t *Table) endAfter(at Step, c *Claim, why Why, used int) {
	tenure := Tenure{Token: c.Token, Session: c.ID.Session, Ended: why, Value: c.Value, Note: at.Note}
	if c.Kept() {
		tenure.Used = uint16(used)
	}
	if c.due >= 0 {
		t.deadlines.Remove(c)
	}
	if t.Observe != nil {
		t.Observe(at, c, why)
	}
	until := c.ClosedUntil(at.Now, why)
	alone := c.Delay > 0 && until == at.Now+c.Delay
	for i := range c.parts {
		l := c.parts[i].lock
		l.drop(&c.parts[i])
		alone = alone && len(l.holders) == 0 && l.delayed == 0
		if len(l.holders) == 0 {
			t.locked--
		}
		if c.marks&unused != 0 {
			l.endUnused(tenure)
		} else {
			l.end(tenure)
		}
		if until > at.Now && until > l.delayed {
			t.delay(l, until)
			if at.Level5 && c.parts[i].item.Mode == Exclusive {
				t.setSurplus(l, until-c.lockDelayEnd(at.Now, why))
			}
		}
		t.change(l)
		t.touch(l)
	}
	if alone {
		c.marks |= sole
	}
	t.remove(c)
}

// pump grants all claims that this step has made grantable. Only claims of the touched locks can have become grantable.
func (t *Table) pump(at Step) {
	t.offered, t.searched = 0, 0
	t.offer(at)
	for i := 0; at.Level5 && i < len(t.touched); i++ {
		l := t.touched[i]
		for _, c := range t.passers(l) {
			if t.canPass(c, l) && (!c.any || t.choose(c, l)) {
				t.grantWaiter(at, c)
				t.offer(at)
			}
		}
	}
	for _, l := range t.touched {
		if l.pending > 0 && len(l.holders) > 0 && !l.holders[len(l.holders)-1].claim.Kept() {
			t.endGrace(at, l)
		}
	}
	clear(t.touched)
	t.touched = t.touched[:0]
}

// offer grants the touched locks to their first waiters.
//
// If the first claim cannot be granted yet, because it is exclusive or waits for another lock,
// all claims behind it wait too, so that it cannot starve. A claim for any of several locks
// gets the one that the step freed first.
func (t *Table) offer(at Step) {
	for ; t.offered < len(t.touched); t.offered++ {
		l := t.touched[t.offered]
		l.touched = false
		for l.head != nil {
			c := t.next(l)
			if c.any && !t.choose(c, l) || !c.any && !t.grantable(c) {
				break
			}
			t.grantWaiter(at, c)
		}
	}
}

// grantWaiter grants a queued claim. A claim that was accepted in this step has no row, and gets the grant as its response.
func (t *Table) grantWaiter(at Step, c *Claim) {
	t.grant(at, c)
	if !c.fresh {
		t.granted = append(t.granted, c)
		t.settled = append(t.settled, c.Order)
	}
}

func (t *Table) change(l *Lock) {
	if !l.changed {
		l.changed = true
		t.changed = append(t.changed, l)
	}
}

func (t *Table) touch(l *Lock) {
	if !l.touched {
		l.touched = true
		t.touched = append(t.touched, l)
	}
}

// Held finds the grant of a lock with that token; nil when there is none.
func (t *Table) Held(n Name, token Token) *Claim {
	l := t.byName[n]
	if l == nil || token == 0 {
		return nil
	}
	if i, ok := l.find(token); ok {
		return l.holders[i].claim
	}
	return nil
}

// Release ends the grant (n, token) of a session, with all its locks. Of a block, token is the newest one that was used.
func (t *Table) Release(at Step, id sessions.ID, n Name, token Token) (*Claim, error) {
	c := t.Held(n, token)
	if c == nil || c.ID.Session != id {
		return nil, fmt.Errorf("lock %q, token %d, session %d: %w", n, token, id, ErrNotHolder)
	}
	t.endAfter(at, c, Released, int(token-c.Token)+1)
	t.pump(at)
	return c, nil
}

// Transfer ends a grant as transferred and grants its lock to a claim that waits
// for it, wherever it stands in the queue. Both are for that one lock alone, and
// to hold it alone. If a delay follows the grant, the claim waits on, and [Table.Next] is
// asked when the delay is over.
func (t *Table) Transfer(at Step, from, to *Claim) {
	t.end(at, from, Transferred)
	if from.parts[0].lock.delayed == 0 {
		t.grantWaiter(at, to)
	}
	t.pump(at)
}

// SetValue replaces the value of a granted claim, and with it the records of its
// locks.
func (t *Table) SetValue(c *Claim, value string) {
	for i := range c.parts {
		l := c.parts[i].lock
		l.weight += int32(len(value) - len(c.Value))
		t.change(l)
	}
	c.Value = value
}

// Cancel ends a claim in any state.
func (t *Table) Cancel(at Step, c *Claim) (wasGranted bool) {
	wasGranted = c.Granted()
	if wasGranted {
		t.end(at, c, Released)
	} else {
		t.withdraw(c)
	}
	t.pump(at)
	return wasGranted
}

// MarkUnused notes that the caller of a granted claim never held its locks; [Table.Cancel] must follow. The tenure is then in the
// history, but the next holder finds the predecessor that this claim found, and Hold.Least has no effect.
func (c *Claim) MarkUnused() {
	c.marks |= unused
	c.Waive()
}

// Withdraw cancels waiting claims together, so that none of them is granted.
func (t *Table) Withdraw(at Step, claims []*Claim) {
	for _, c := range claims {
		t.withdraw(c)
	}
	t.pump(at)
}

// Break ends the grant with that token against its holder's will; it must be a
// current one.
func (t *Table) Break(at Step, n Name, token Token) (*Claim, error) {
	c := t.Held(n, token)
	if c == nil {
		if l := t.byName[n]; l != nil && len(l.holders) > 0 {
			return nil, fmt.Errorf("lock %q, token %d: %w, which is %d", n, token, ErrMismatch, l.token)
		}
		return nil, fmt.Errorf("lock %q, token %d: %w: nobody holds the lock", n, token, ErrMismatch)
	}
	t.end(at, c, Broken)
	t.pump(at)
	return c, nil
}

// EndSession withdraws and ends the Oldest claims of a session.
func (t *Table) EndSession(at Step, id sessions.ID, why Why, items int) {
	for _, c := range t.Oldest(id, items) {
		if c.Granted() {
			t.end(at, c, why)
		} else {
			t.withdraw(c)
		}
	}
	t.pump(at)
}

// Due is when the next deadline of a claim or delay falls due; ok is false for never.
func (t *Table) Due() (due sessions.Time, ok bool) {
	if c, some := t.deadlines.First(); some {
		due, ok = c.Deadline, true
	}
	if l, some := t.delays.First(); some && (!ok || l.delayed < due) {
		due, ok = l.delayed, true
	}
	return due, ok
}

// Expire lets the one thing happen that fell due first: the delay of a lock ends, or a
// claim stops waiting, or holding its locks if it was granted.
func (t *Table) Expire(at Step) (undelayed *Lock, timedOut *Claim) {
	c, wait := t.deadlines.First()
	l, delay := t.delays.First()
	if delay && (!wait || l.delayed <= c.Deadline) {
		t.undelay(at, l)
		return l, nil
	}
	if c.Granted() {
		t.end(at, c, Expired)
	} else {
		t.withdraw(c)
	}
	t.pump(at)
	return nil, c
}
