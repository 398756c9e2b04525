package elections

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Refusals, found by errors.Is beside those of package locks. Nothing happened.
var (
	ErrNotLeader    = errors.New("not a leadership of session")
	ErrMismatch     = errors.New("not the token of the leader")
	ErrNotCandidate = errors.New("not a candidate that waits")
	ErrAging        = errors.New("in use with another aging interval")
)

// Table is all elections that are led or delayed, with their candidates.
type Table struct {
	// Recall returns what the store has of an election without a leader; ok is false
	// if there is nothing.
	Recall func(locks.Name) (r Record, ok bool)

	queues *locks.Table // a lock for each election
	byName map[locks.Name]*Election
	byID   map[locks.ClaimID]*Candidate

	preemptions *sessions.Deadlines[electionDue, *Election]

	touched []*Election // by this step
	queued  *Candidate  // by this step
	row     []byte      // reused for every row that is encoded
}

// electionDue is the order of pre-emptions.
type electionDue struct {
	at   sessions.Time
	name locks.Name
}

// NewTable makes an empty table that draws tokens from the given counter. Of the
// limits, Waiters is how many candidates of one election may wait.
func NewTable(limits locks.Limits, token *locks.Token) *Table {
	t := &Table{
		queues: locks.NewTable(limits, token),
		byName: map[locks.Name]*Election{}, byID: map[locks.ClaimID]*Candidate{},
		preemptions: sessions.NewDeadlines(
			func(e *Election) electionDue { return electionDue{e.due, e.Name} },
			func(a, b electionDue) bool { return a.at < b.at || a.at == b.at && a.name < b.name },
			func(e *Election) *int32 { return &e.index }),
	}
	t.queues.Recall = func(n locks.Name) (locks.Token, locks.Tenure) {
		r := t.recall(n)
		return r.Token, r.Predecessor()
	}
	t.queues.Next = t.next
	return t
}

// Watch has f called with the name of each election whose leader, candidates or delay a step
// changed; nil ends that.
func (t *Table) Watch(f func(locks.Name)) { t.queues.Seen = f }

// Count has f called as [locks.Table.Count] is: a leader holds its election.
func (t *Table) Count(f func(id sessions.ID, held, waiting int)) { t.queues.Count = f }

func (t *Table) recall(n locks.Name) (r Record) {
	if t.Recall != nil {
		r, _ = t.Recall(n)
	}
	return r
}

// next returns the next leader: the candidate for which the last leader was ended, or the
// first in the queue, unless a challenger would pre-empt it at once.
func (t *Table) next(l *locks.Lock) *locks.Claim {
	first, e := l.First(), t.byName[l.Name]
	if e != nil && t.byID[e.heir] != nil {
		first = t.byID[e.heir].Claim
	}
	c := t.byID[first.ID]
	if e == nil || c == nil || c.Tenure > 0 {
		return first
	}
	if d := e.challenger(); d.challenges(c) {
		return d.Claim
	}
	return first
}

// Request is a candidacy to be made. The zero Terms.Aging is the interval in use,
// or DefaultAging.
type Request struct {
	ID     locks.ClaimID
	Name   locks.Name
	Value  []byte
	Labels sessions.Labels
	Terms
	Try   bool              // lead at once or not at all
	Wait  sessions.Duration // 0: for ever
	Delay sessions.Duration // how long there is no leader after its loss; 0 to locks.MaxDelay
	Least sessions.Duration // see locks.Hold; 0: no bound
	Most  sessions.Duration // the same
}

// Campaign accepts a candidacy: it leads at once or waits; or it is refused with
// a [locks.Refusal]. When it ends the tenure of a leader by pre-emption, that one is
// returned too. The ID must not be in use.
func (t *Table) Campaign(at locks.Step, q Request) (c, preempted *Candidate, err error) {
	e := t.byName[q.Name]
	used := e.agingInUse()
	switch {
	case q.Aging == 0 && used != 0:
		q.Aging = used
	case q.Aging == 0:
		q.Aging = DefaultAging
	case used != 0 && used != q.Aging:
		return nil, nil, e.refuseAging(q.Aging)
	}
	q.Tenure = max(q.Tenure, q.Least) // nobody else could lead before
	c = &Candidate{Election: q.Name, Terms: q.Terms, Stood: at.Now, place: -1}
	c.Claim, err = t.queues.Claim(at, locks.Request{
		ID: q.ID, Items: []locks.Item{{Name: q.Name}}, Try: q.Try && !e.yields(c, at.Now), Wait: q.Wait,
		Delay: q.Delay, Least: q.Least, Most: q.Most, Labels: q.Labels, Value: string(q.Value), Rank: rankOf(at.Now, q.Terms),
	})
	if err != nil {
		return nil, nil, refused(err)
	}
	if e == nil {
		e = newElection(q.Name)
		past := t.recall(q.Name)
		e.lock, e.term, e.unused = t.queues.Get(q.Name), past.Term, past.unused()
		t.byName[q.Name] = e
	}
	t.byID[c.ID], e.aging = c, c.Aging
	if !c.Granted() {
		t.queued = c
		if c.Preempt {
			e.challengers.Push(c)
		}
	}
	t.review(at, e)
	if e.index >= 0 && e.due <= at.Now {
		preempted = t.preempt(at, e)
	}
	return c, preempted, nil
}

// Free reports whether a candidate would lead at once.
func (t *Table) Free(at locks.Step, q *Request) bool {
	return t.byName[q.Name].yields(&Candidate{Terms: q.Terms}, at.Now) ||
		t.queues.Free(&locks.Request{Items: []locks.Item{{Name: q.Name}}, Labels: q.Labels, Value: string(q.Value)})
}

// yields reports whether a new candidate would pre-empt the leader at once.
func (e *Election) yields(c *Candidate, now sessions.Time) bool {
	if e == nil || e.leader == nil || e.leader.ClosedUntil(now, locks.Transferred) > now || !c.challenges(e.leader) || e.leader.Began+e.leader.Tenure > now {
		return false
	}
	d := e.challenger()
	return d == nil || d.Priority < c.Priority
}

// agingInUse returns the interval of the leader and the candidates; 0 without any.
func (e *Election) agingInUse() sessions.Duration {
	if e == nil {
		return 0
	}
	return e.aging
}

func (e *Election) refuseAging(asked sessions.Duration) error {
	r := &locks.Refusal{
		Err: ErrAging, Name: e.Name,
		Position: e.Waiting() + 1, Number: uint64(e.aging / sessions.Millisecond), Limit: uint64(asked / sessions.Millisecond),
		Message: fmt.Sprintf("election %q is in use with an aging interval of %d ms, not %d",
			e.Name, e.aging/sessions.Millisecond, asked/sessions.Millisecond),
	}
	if c := e.leader; c != nil {
		r.Holder, r.Token, r.Since, r.Labels = c.ID.Session, c.Token, c.Since, c.Labels
	}
	return r
}

// refused puts a refusal of the queues in the words of elections.
func refused(err error) error {
	var r *locks.Refusal
	if !errors.As(err, &r) || r.Name == "" {
		return err
	}
	switch {
	case r.Err != locks.ErrHeld:
		r.Message = fmt.Sprintf("election %q has %d candidates that wait, which is the limit", r.Name, r.Position-1)
	case r.Holder != 0:
		r.Message = fmt.Sprintf("election %q is led by session %d with token %d", r.Name, r.Holder, r.Token)
	default:
		r.Message = fmt.Sprintf("election %q is delayed after its last leader was lost", r.Name)
	}
	return r
}

// review updates an election after a step: it begins the term of a new leader, and computes
// whether and when it will be pre-empted.
func (t *Table) review(at locks.Step, e *Election) {
	if !e.touched {
		e.touched = true
		t.touched = append(t.touched, e)
	}
	switch holder := e.lock.Holder(); {
	case holder == nil:
		e.leader = nil
		if e.Waiting() == 0 {
			e.aging = 0
		}
	case e.leader == nil || e.leader.Claim != holder:
		e.leader, e.heir = t.byID[holder.ID], locks.ClaimID{}
		e.leader.Began = at.Now
		e.dismiss(e.leader)
		e.term++
	}
	t.schedule(e)
}

// schedule sees whether and when the leader will be pre-empted.
func (t *Table) schedule(e *Election) {
	wanted := e.leader != nil && e.challenger().challenges(e.leader)
	if wanted {
		e.due = e.leader.Began + e.leader.Tenure
	}
	switch {
	case wanted && e.index < 0:
		t.preemptions.Push(e)
	case wanted:
		t.preemptions.Fix(e)
	case e.index >= 0:
		t.preemptions.Remove(e)
	}
}

// dismiss takes a candidate from the challengers.
func (e *Election) dismiss(c *Candidate) {
	if c.place >= 0 {
		e.challengers.Remove(c)
	}
}

// leave forgets a candidate whose claim is about to end.
func (t *Table) leave(c *Candidate) *Election {
	e := t.byName[c.Election]
	e.dismiss(c)
	delete(t.byID, c.ID)
	return e
}

// preempt ends the leader's tenure for the challenger.
func (t *Table) preempt(at locks.Step, e *Election) (from *Candidate) {
	from = e.leader
	t.handOver(at, e, e.challenger())
	return from
}

// handOver makes a waiting candidate lead in the leader's place, at once or after
// the leader's delay.
func (t *Table) handOver(at locks.Step, e *Election, to *Candidate) {
	from := e.leader
	t.leave(from)
	e.heir = to.ID
	t.queues.Transfer(at, from.Claim, to.Claim)
	t.review(at, e)
}

// led returns the election that a session leads with a token. Session 0 is an operator, who
// acts for the session that leads.
func (t *Table) led(id sessions.ID, n locks.Name, token locks.Token) (*Election, error) {
	e := t.byName[n]
	if e != nil && e.leader == nil {
		e = nil
	}
	switch {
	case e != nil && e.leader.Token == token && (id == 0 || e.leader.ID.Session == id):
		return e, nil
	case id != 0:
		return nil, fmt.Errorf("election %q, token %d: %w %d", n, token, ErrNotLeader, id)
	case e == nil:
		return nil, fmt.Errorf("election %q, token %d: %w: nobody leads", n, token, ErrMismatch)
	}
	return nil, fmt.Errorf("election %q, token %d: %w, which is %d", n, token, ErrMismatch, e.leader.Token)
}

// Proclaim replaces the value of the leader (n, token) of a session. Session 0 is an
// operator, who acts for the session that leads.
// Errors: ErrNotLeader, ErrMismatch.
func (t *Table) Proclaim(at locks.Step, id sessions.ID, n locks.Name, token locks.Token, value []byte) error {
	e, err := t.led(id, n, token)
	if err != nil {
		return err
	}
	t.queues.SetValue(e.leader.Claim, string(value))
	t.review(at, e)
	return nil
}

// Resign ends the leadership (n, token) of a session; the next candidate leads.
// Errors: ErrNotLeader.
func (t *Table) Resign(at locks.Step, id sessions.ID, n locks.Name, token locks.Token) (*Candidate, error) {
	e, err := t.led(id, n, token)
	if err != nil {
		return nil, err
	}
	c := e.leader
	t.Cancel(at, c)
	return c, nil
}

// Break ends the leadership with that token against the leader's will.
// Errors: ErrMismatch.
func (t *Table) Break(at locks.Step, n locks.Name, token locks.Token) (*Candidate, error) {
	e, err := t.led(0, n, token)
	if err != nil {
		return nil, err
	}
	c := e.leader
	t.leave(c)
	if _, err := t.queues.Break(at, n, token); err != nil {
		return nil, err
	}
	t.review(at, e)
	return c, nil
}

// Transfer ends the leadership (n, token) of a session and makes a candidate of session `to`
// lead, from any place in the queue. If there are several, the first one leads. Session 0 is
// an operator, who acts for the session that leads. A leader that hands over by itself has
// no delay, and no least time.
// Errors: ErrNotLeader, ErrMismatch, ErrNotCandidate.
func (t *Table) Transfer(at locks.Step, id sessions.ID, n locks.Name, token locks.Token, to sessions.ID) (from *Candidate, err error) {
	e, err := t.led(id, n, token)
	if err != nil {
		return nil, err
	}
	var heir *Candidate
	t.queues.Claims(to, func(c *locks.Claim) {
		if d := t.byID[c.ID]; d.Election == n && !c.Granted() && (heir == nil || c.Rank < heir.Rank) {
			heir = d
		}
	})
	if heir == nil {
		return nil, fmt.Errorf("election %q, session %d: %w in it", n, to, ErrNotCandidate)
	}
	from = e.leader
	if id != 0 {
		from.Waive()
	}
	t.handOver(at, e, heir)
	return from, nil
}

// EndDelay ends the delay after a leader that was lost, as [locks.Table.EndDelay] does, if a candidate waits.
//
// Without one the delay goes on, because its end has no record: observers get changes of the leader alone.
func (t *Table) EndDelay(at locks.Step, n locks.Name, token locks.Token) (ok bool) {
	e := t.byName[n]
	if e == nil || e.Waiting() == 0 || !t.queues.EndDelay(at, n, token) {
		return false
	}
	t.review(at, e)
	return true
}

// Cancel ends a candidacy in any state: one that waits is withdrawn, a
// leader resigns.
func (t *Table) Cancel(at locks.Step, c *Candidate) (led bool) {
	e := t.leave(c)
	led = t.queues.Cancel(at, c.Claim)
	t.review(at, e)
	return led
}

// CancelUnused ends the tenure of a leader whose caller never led. Observers see it resign, but the next leader finds the
// predecessor that it found: see [locks.Claim.MarkUnused].
func (t *Table) CancelUnused(at locks.Step, c *Candidate) {
	c.MarkUnused()
	t.byName[c.Election].unused = locks.Tenure{Token: c.Token, Session: c.ID.Session, Ended: locks.Released, Value: c.Value}
	t.Cancel(at, c)
}

// EndSurplus ends the rest of the minimum hold time of the last leader, as [locks.Table.EndSurplus] does. Unless a candidate
// leads at once, no record is written, so the caller has to store the change.
func (t *Table) EndSurplus(at locks.Step, n locks.Name, token locks.Token) (ok bool) {
	if _, ok = t.queues.EndSurplus(at, n, token); ok {
		t.review(at, t.byName[n])
	}
	return ok
}

// EndSession withdraws and ends the `most` oldest candidacies of a session.
func (t *Table) EndSession(at locks.Step, id sessions.ID, why locks.Why, most int) {
	mine := t.Oldest(id, most)
	// All of them end before the next leader is chosen.
	for _, c := range mine {
		t.leave(c)
	}
	t.queues.EndSession(at, id, why, most)
	for _, c := range mine {
		t.review(at, t.byName[c.Election])
	}
}

// Due is when the next wait or delay ends or the next pre-emption falls due; ok is
// false for never.
func (t *Table) Due() (due sessions.Time, ok bool) {
	due, ok = t.queues.Due()
	if e, some := t.preemptions.First(); some && (!ok || e.due < due) {
		return e.due, true
	}
	return due, ok
}

// Expire lets the one thing happen that fell due first: a leader is pre-empted, a
// candidate stops waiting or leading, or a delay ends, and neither is returned.
func (t *Table) Expire(at locks.Step) (preempted, timedOut *Candidate) {
	wait, waits := t.queues.Due()
	if e, some := t.preemptions.First(); some && (!waits || e.due <= wait) {
		return t.preempt(at, e), nil
	}
	undelayed, claim := t.queues.Expire(at)
	if undelayed != nil {
		t.review(at, t.byName[undelayed.Name])
		return nil, nil
	}
	timedOut = t.byID[claim.ID]
	t.review(at, t.leave(timedOut))
	return nil, timedOut
}

// Find finds a candidate, waiting or leading; nil when there is none.
func (t *Table) Find(id locks.ClaimID) *Candidate { return t.byID[id] }

// Get finds an election, nil when it is neither led nor delayed.
func (t *Table) Get(n locks.Name) *Election { return t.byName[n] }

// Leading finds the leader of an election with that token, nil when it is not
// the leader's.
func (t *Table) Leading(n locks.Name, token locks.Token) *Candidate {
	if e := t.byName[n]; e != nil && e.leader != nil && e.leader.Token == token {
		return e.leader
	}
	return nil
}

// Candidates calls f for each waiting candidate until it returns false. The order is that in
// which they will lead without pre-emption.
func (t *Table) Candidates(e *Election, f func(*Candidate) bool) {
	e.lock.Waiters(func(c *locks.Claim, _ locks.Item) bool { return f(t.byID[c.ID]) })
}

// Items returns how many candidacies a session has.
func (t *Table) Items(id sessions.ID) int { return t.queues.Items(id) }

// HeldBy returns how many elections a session leads.
func (t *Table) HeldBy(id sessions.ID) int { return t.queues.HeldBy(id) }

// Of calls f for each candidacy of a session, waiting or leading, in order of
// acceptance.
func (t *Table) Of(id sessions.ID, f func(*Candidate)) {
	t.queues.Claims(id, func(c *locks.Claim) { f(t.byID[c.ID]) })
}

// Oldest returns the first `most` candidacies of a session.
func (t *Table) Oldest(id sessions.ID, most int) (l []*Candidate) {
	for _, c := range t.queues.Oldest(id, most) {
		l = append(l, t.byID[c.ID])
	}
	return l
}

// Position is the place of a waiting candidate, 1 for the next.
func (t *Table) Position(c *Candidate) int { return t.queues.Position(c.Claim) }

// Led returns the number of elections with a leader.
func (t *Table) Led() int { return t.queues.Locked() }

// Waiting is how many candidates wait in all elections.
func (t *Table) Waiting() int { return t.queues.Waiting() }
