package elections

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// modelHarness applies the same random operations to a Table and to the model, and compares the results.
type modelHarness struct {
	*storedTable
	t        *rapid.T
	model    model
	sequence sessions.Sequence
	granted  []locks.ClaimID // the waiters that were granted in this step
}

var (
	modelLimits = locks.Limits{Claims: 30, ClaimsOfSession: 9, Waiters: 6}
	testNames   = []locks.Name{"a", "a/b", "b"}
)

func (w *modelHarness) drawIndex(n int, what string) int {
	return rapid.IntRange(0, n-1).Draw(w.t, what)
}

func (w *modelHarness) drawCandidate(what string) *modelCandidate {
	if len(w.model.all) == 0 {
		return nil
	}
	return w.model.all[w.drawIndex(len(w.model.all), what)]
}

// drawLeader returns the leader of a random election, or nil.
func (w *modelHarness) drawLeader() *modelCandidate {
	var l []*modelCandidate
	for _, c := range w.model.all {
		if c.token != 0 {
			l = append(l, c)
		}
	}
	if len(l) == 0 {
		return nil
	}
	return l[w.drawIndex(len(l), "leader")]
}

// applyStep runs one step on the table and records the granted candidates.
func (w *modelHarness) applyStep(do func(at locks.Step)) {
	w.applyAtNextRevision(do)
	w.granted = nil
	for _, c := range w.store.granted {
		w.granted = append(w.granted, c.ID)
	}
}

func (w *modelHarness) campaign() {
	w.sequence++
	q := Request{
		ID:   locks.ClaimID{Session: sessions.ID(1 + w.drawIndex(4, "session")), Sequence: w.sequence},
		Name: testNames[w.drawIndex(len(testNames), "name")], Value: []byte(fmt.Sprint("v", w.sequence)),
		Priority: w.drawIndex(5, "priority") - 1, Preempt: w.drawIndex(3, "preempt") == 0, Aging: 2 * sessions.Second,
		Try: w.drawIndex(5, "try") == 0, Wait: sessions.Duration(max(0, w.drawIndex(9, "wait")-4)) * sessions.Second,
	}
	if w.drawIndex(2, "tenure") == 0 {
		q.Tenure = sessions.Duration(w.drawIndex(4, "tenures")) * 4 * sessions.Second
	}
	if w.drawIndex(3, "delay") == 0 {
		q.Delay = sessions.Duration(1+w.drawIndex(3, "delays")) * sessions.Second
	}
	if w.drawIndex(3, "hold") == 0 {
		q.Min, q.Max = sessions.Duration(w.drawIndex(3, "least"))*2*sessions.Second,
			sessions.Duration(w.drawIndex(3, "most"))*3*sessions.Second
	}
	switch w.drawIndex(12, "odd") {
	case 0:
		q.Aging = 3 * sessions.Second
	case 1:
		q.Aging = 0
	}
	want := w.expectedRejection(q)
	var c, preempted *Candidate
	var err error
	revision := w.revision + 1
	w.applyStep(func(at locks.Step) { c, preempted, err = w.table.Campaign(at, q) })
	if !errors.Is(err, want) || (err == nil) != (want == nil) {
		w.t.Fatalf("Campaign(%+v) returned the error %v, but the model expects %v", q, err, want)
	}
	if err != nil {
		return
	}
	m := &w.model
	m.order++
	d := &modelCandidate{Request: q, order: m.order, campaigned: w.now}
	d.Tenure = max(d.Tenure, d.Min)
	if d.Aging == 0 {
		d.Aging = cmp.Or(m.agingInterval(q.Name), DefaultAging)
	}
	if q.Wait > 0 {
		d.deadline = w.now + q.Wait
	}
	m.all = append(m.all, d)
	m.electNext(q.Name, w.now, revision)
	l := m.electionByName(q.Name).leader
	var ended *modelCandidate
	if l == nil {
	} else if x := m.findChallenger(q.Name, l.Priority); x != nil && l.began+l.Tenure <= w.now {
		ended = l
		m.handOver(l, x, w.now, revision)
	}
	if !matchesModel(preempted, ended) {
		w.t.Fatalf("Campaign(%+v) pre-empted %v, but the model expects %v", q, preempted, ended)
	}
	if c.Granted() != (d.token != 0) {
		w.t.Fatalf("Campaign(%+v) has Granted = %v, but the model expects %v", q, c.Granted(), d.token != 0)
	}
	if len(w.granted) > 0 && w.granted[0] == c.ID {
		w.t.Fatalf("the grant of candidate %v was reported both by Campaign and through Sink.Granted, want only by Campaign", c.ID)
	}
}

// expectedRejection returns the error with which the model rejects a candidacy, or nil.
func (w *modelHarness) expectedRejection(q Request) error {
	m := &w.model
	l := m.electionByName(q.Name).leader
	queue := m.sortedWaiters(q.Name)
	if used := m.agingInterval(q.Name); used != 0 && q.Aging != 0 && used != q.Aging {
		return ErrAging
	}
	of := 0
	for _, c := range m.all {
		if c.ID.Session == q.ID.Session {
			of++
		}
	}
	if of >= modelLimits.ClaimsOfSession || len(m.all) >= modelLimits.Claims {
		return locks.ErrTooMany
	}
	if m.electionByName(q.Name).delayed != 0 && q.Try {
		return locks.ErrHeld
	}
	if l != nil && q.Try {
		now := q.Preempt && q.Priority > l.Priority && l.began+l.Tenure <= w.now && l.Delay == 0
		if d := m.findChallenger(q.Name, l.Priority); !now || (d != nil && d.Priority >= q.Priority) {
			return locks.ErrHeld
		}
	}
	if len(queue) >= modelLimits.Waiters {
		return locks.ErrTooMany
	}
	return nil
}

func (w *modelHarness) setValue() {
	c := w.drawLeader()
	if c == nil {
		return
	}
	value := []byte(fmt.Sprint("p", w.drawIndex(100, "value")))
	w.applyStep(func(at locks.Step) {
		if err := w.table.Proclaim(at, c.ID.Session+1, c.Name, c.token, []byte("no")); !errors.Is(err, ErrNotLeader) {
			w.t.Fatalf("Proclaim from another session = %v, want ErrNotLeader", err)
		}
		if err := w.table.Proclaim(at, c.ID.Session, c.Name, c.token+100, []byte("no")); !errors.Is(err, ErrNotLeader) {
			w.t.Fatalf("Proclaim with a wrong token = %v, want ErrNotLeader", err)
		}
		if err := w.table.Proclaim(at, c.ID.Session, c.Name, c.token, value); err != nil {
			w.t.Fatal(err)
		}
	})
	c.Value = value
	tenures := w.model.electionByName(c.Name).tenures
	tenures[len(tenures)-1].Value = value
}

// endCandidacy ends a random candidacy with a randomly chosen kind of request.
func (w *modelHarness) endCandidacy() {
	c := w.drawCandidate("candidate")
	if c == nil {
		return
	}
	why := locks.Released
	revision := w.revision + 1
	w.applyStep(func(at locks.Step) {
		var err error
		switch k := w.drawIndex(3, "how"); {
		case k == 0 && c.token != 0 && w.level5:
			c.unused = true
			w.table.CancelUnused(at, w.table.Find(c.ID))
		case k == 0 || c.token == 0:
			if led := w.table.Cancel(at, w.table.Find(c.ID)); led != (c.token != 0) {
				w.t.Fatalf("Cancel(%v) returned wasLeader = %v, but the model expects %v", c.ID, led, c.token != 0)
			}
		case k == 1:
			_, err = w.table.Resign(at, c.ID.Session, c.Name, c.token)
		default:
			why = locks.Broken
			if _, err := w.table.Break(at, c.Name, c.token+100); !errors.Is(err, ErrMismatch) {
				w.t.Fatalf("Break with a wrong token = %v, want ErrMismatch", err)
			}
			_, err = w.table.Break(at, c.Name, c.token)
		}
		if err != nil {
			w.t.Fatal(err)
		}
	})
	w.model.removeCandidate(c, why, w.now, revision)
	w.model.electNext(c.Name, w.now, revision)
}

// endDelay makes a leader that lost its leadership confirm that its work has stopped.
func (w *modelHarness) endDelay() {
	n := testNames[w.drawIndex(len(testNames), "name")]
	e, revision, ended := w.model.electionByName(n), w.revision+1, false
	token := e.last.Token + locks.Token(w.drawIndex(4, "wrong")/3)
	w.applyStep(func(at locks.Step) { ended = w.table.EndDelay(at, n, token) })
	if want := e.delayed != 0 && token == e.last.Token && len(w.model.sortedWaiters(n)) > 0; ended != want {
		w.t.Fatalf("EndDelay of %q = %v, but the model expects %v", n, ended, want)
	}
	if ended {
		e.delayed = 0
		w.model.electNext(n, w.now, revision)
	}
}

// endSurplus ends the remaining minimum hold time of the last leader, as an operator would.
func (w *modelHarness) endSurplus() {
	n := testNames[w.drawIndex(len(testNames), "name")]
	e, revision, ended := w.model.electionByName(n), w.revision+1, false
	token := e.last.Token + locks.Token(w.drawIndex(4, "wrong")/3)
	w.applyStep(func(at locks.Step) { ended = w.table.EndSurplus(at, n, token) })
	if want := w.level5 && e.delayed > e.lockDelay && token == e.last.Token; ended != want {
		w.t.Fatalf("EndSurplus (end the minimum hold time) of election %q = %v, but the model expects %v", n, ended, want)
	}
	if ended {
		w.broken[token], e.delayed = true, e.lockDelay
		if e.delayed <= w.now {
			e.delayed = 0
			w.model.electNext(n, w.now, revision)
		}
	}
}

func (w *modelHarness) transferLeadership() {
	c, revision := w.drawLeader(), w.revision+1
	if c == nil {
		return
	}
	to := sessions.ID(1 + w.drawIndex(5, "to"))
	id := c.ID.Session
	if w.drawIndex(3, "operator") == 0 {
		id = 0
	}
	var heir *modelCandidate
	for _, d := range w.model.sortedWaiters(c.Name) {
		if d.ID.Session == to && heir == nil {
			heir = d
		}
	}
	var err error
	w.applyStep(func(at locks.Step) { _, err = w.table.Transfer(at, id, c.Name, c.token, to) })
	if heir == nil && !errors.Is(err, ErrNotCandidate) {
		w.t.Fatalf("Transfer to session %d, which has no candidate, returned %v, want ErrNotCandidate", to, err)
	}
	if heir != nil && err != nil {
		w.t.Fatalf("Transfer to session %d returned %v, but the model expects candidate %v to take over", to, err, heir.ID)
	}
	if heir == nil {
		return
	}
	if id != 0 {
		c.Delay, c.Min = 0, 0 // the leader itself hands over
	}
	w.model.handOver(c, heir, w.now, revision)
}

func (w *modelHarness) endSession() {
	id, revision := sessions.ID(1+w.drawIndex(4, "session")), w.revision+1
	why := []locks.EndReason{locks.Expired, locks.Closed}[w.drawIndex(2, "why")]
	w.applyStep(func(at locks.Step) { w.table.EndSession(at, id, why, 1<<20) })
	var names []locks.Name
	for _, c := range slices.Clone(w.model.all) {
		if c.ID.Session == id {
			names = append(names, c.Name)
			w.model.removeCandidate(c, why, w.now, revision)
		}
	}
	for _, n := range names {
		w.model.electNext(n, w.now, revision)
	}
}

// advanceTime advances the clock and processes the deadlines that have passed.
func (w *modelHarness) advanceTime() {
	until := w.now + sessions.Duration(w.drawIndex(40, "time"))*200*sessions.Millisecond
	for {
		at, preempted, timedOut, undelayed := w.model.nextDeadline()
		due, ok := w.table.Due()
		if ok != (at < 1<<62) {
			w.t.Fatalf("Due returned ok = %t (deadline %d), but the model expects ok = %t (deadline %d)", ok, due, at < 1<<62, at)
		}
		if ok && due != at {
			w.t.Fatalf("Table.Due returned the next deadline %d, but the model expects %d", due, at)
		}
		if !ok || due > until {
			break
		}
		w.now = max(w.now, due)
		revision := w.revision + 1
		var p, o *Candidate
		w.applyStep(func(at locks.Step) { p, o = w.table.Expire(at) })
		if !matchesModel(p, preempted) || !matchesModel(o, timedOut) {
			w.t.Fatalf("at %d, Expire pre-empted %v and timed out %v, but the model expects %v and %v", due, p, o, preempted, timedOut)
		}
		switch {
		case timedOut != nil:
			w.model.removeCandidate(timedOut, locks.Expired, w.now, revision)
			w.model.electNext(timedOut.Name, w.now, revision)
		case undelayed != "":
			w.model.electionByName(undelayed).delayed = 0
			w.model.electNext(undelayed, w.now, revision)
		default:
			w.model.handOver(preempted, w.model.findChallenger(preempted.Name, preempted.Priority), w.now, revision)
		}
	}
	w.now = until
}

func matchesModel(c *Candidate, m *modelCandidate) bool {
	return (c == nil && m == nil) || (c != nil && m != nil && c.ID == m.ID)
}

func (w *modelHarness) restartFromStore() {
	t, err := w.restoreTable(modelLimits)
	if err != nil {
		w.t.Fatal(err)
	}
	w.table = t
}

// dropFreeRecords removes the records of elections without a leader, as compaction does.
func (w *modelHarness) dropFreeRecords() {
	for n, data := range w.store.records {
		if r, _ := ReadRecord(data); r.Disposable(w.now) {
			delete(w.store.records, n)
			w.model.led[n] = nil
			w.store.past = slices.DeleteFunc(w.store.past, func(c writtenRecord) bool { return c.name == n })
		}
	}
}

func (w *modelHarness) checkState() {
	if err := w.table.Check(w.now, func(sessions.ID) bool { return true }); err != nil {
		w.t.Fatal(err)
	}
	if w.token != w.model.token {
		w.t.Fatalf("the table's newest token is %d, but the model expects %d", w.token, w.model.token)
	}
	for _, n := range testNames {
		m := w.model.electionByName(n)
		e := w.table.Get(n)
		if e == nil || (m.leader == nil && m.delayed == 0) {
			if e != nil {
				w.t.Fatalf("election %q is %+v, but the model has neither a leader nor a delay", n, e)
			}
			if m.leader != nil || m.delayed != 0 {
				w.t.Fatalf("election %q is missing from the table, but the model expects %+v", n, m)
			}
			continue
		}
		got, want := fmt.Sprint(e.Term(), e.Record().Delayed), fmt.Sprint(m.term, m.delayed)
		if l := e.Leader(); l != nil {
			got += fmt.Sprint(l.ID, l.Token, l.ElectedAt, l.Deadline, l.Delay, l.Predecessor, string(l.Value))
		}
		if l := m.leader; l != nil {
			want += fmt.Sprint(l.ID, l.token, l.began, l.deadline, l.Delay, l.predecessor, string(l.Value))
		}
		if got != want {
			w.t.Fatalf("election %q has the term, delay and leader %s, but the model expects %s", n, got, want)
		}
		var queue, expected []string
		w.table.Candidates(e.Name, func(c *Candidate) bool {
			queue = append(queue, fmt.Sprint(c.ID, w.table.Position(c), c.Deadline, c.CampaignedAt, c.Terms))
			return true
		})
		for i, c := range w.model.sortedWaiters(n) {
			expected = append(expected, fmt.Sprint(c.ID, i+1, c.deadline, c.campaigned, c.Terms))
		}
		if !slices.Equal(queue, expected) {
			w.t.Fatalf("election %q has the candidates (ID, position, deadline, start, options)\n%q, but the model expects\n%q",
				n, queue, expected)
		}
	}
}

// checkObservedHistory checks all written records against the guarantees for observers: every leader appears in order, a
// revision has at most one leader, and one record holds both the end of a tenure and the successor.
func (w *modelHarness) checkObservedHistory() {
	for _, n := range testNames {
		var before writtenRecord
		h := NewHistory(1 << 20)
		for _, x := range w.store.past {
			if x.name != n {
				continue
			}
			r, b := &x.record, &before.record
			h.Add(r, x.revision, x.millis)
			switch {
			case x.revision <= before.revision:
				w.t.Fatalf("election %q has a record at revision %d after one at %d, want a later revision", n, x.revision, before.revision)
			case r.Term == b.Term+1 && r.Token > b.Token && r.Leader != nil && r.Leader.Revision == x.revision:
				if r.Ended != (b.Leader != nil) {
					w.t.Fatalf("election %q: term %d follows the leader %v and has Ended = %v, want %v",
						n, r.Term, b.Leader, r.Ended, b.Leader != nil)
				}
				if b.Leader != nil && r.Last.Token != b.Token {
					w.t.Fatalf("election %q: term %d names token %d as its predecessor, want %d", n, r.Term, r.Last.Token, b.Token)
				}
			case r.Term == b.Term && r.Leader != nil:
				if b.Leader == nil {
					w.t.Fatalf("election %q got the leader %+v in the ended term %d, want a new term", n, r.Leader, r.Term)
				}
				if r.Ended {
					w.t.Fatalf("election %q has Ended = true, want false while term %d continues", n, r.Term)
				}
				if r.Leader.Claim != b.Leader.Claim || r.Leader.Revision != b.Leader.Revision {
					w.t.Fatalf("election %q: the leader changed from %+v to %+v within one term, want the same Claim and Revision",
						n, b.Leader, r.Leader)
				}
			case r.Term == b.Term && r.Leader == nil && b.Leader != nil && r.Ended && r.Last.Token == b.Token:
			default:
				w.t.Fatalf("election %q: record %+v follows %+v, want a new term, the same leader, or the end of its term", n, r, b)
			}
			before = x
		}
		got, want := fmt.Sprintf("%+v", h.Tenures()), fmt.Sprintf("%+v", w.model.electionByName(n).tenures)
		if got != want && len(h.Tenures())+len(w.model.electionByName(n).tenures) > 0 {
			w.t.Fatalf("election %q has the leader history\n%s, but the model expects\n%s", n, got, want)
		}
	}
}
