package check

import (
	"fmt"
	"slices"
	"time"
)

const ms = time.Millisecond

// historyBuilder builds a valid history of an ideal cluster. Every operation takes a millisecond, and operations overlap only if a
// test says so.
type historyBuilder struct {
	h               *History
	now             Time
	rev             uint64
	token           uint64
	locks           map[string]*Lock
	lockRecords     map[string]Record
	elections       map[string]*Election
	electionRecords map[string]Record
	model           *keyModel
	times           map[uint64]Time // The time of each revision.
}

func newHistoryBuilder() *historyBuilder {
	return &historyBuilder{
		h:               &History{AuditFrom: 2},
		rev:             1,
		locks:           map[string]*Lock{},
		lockRecords:     map[string]Record{},
		elections:       map[string]*Election{},
		electionRecords: map[string]Record{},
		model:           newKeyModel(func(string, uint64, uint64) bool { return false }),
		times:           map[uint64]Time{},
	}
}

// nextRecord returns the next version of a record.
func (s *historyBuilder) nextRecord(m map[string]Record, name string) Record {
	s.times[s.rev] = s.now
	r, ok := m[name]
	if !ok {
		r = Record{Key: name, Create: s.rev}
	}
	r.Mod, r.Version = s.rev, r.Version+1
	m[name] = r
	return r
}

// addOperation adds an operation that takes a millisecond.
func (s *historyBuilder) addOperation(o Operation) *Operation {
	o.Invoke, o.Return = s.now, s.now+ms
	s.now += 2 * ms
	if o.Outcome == "" {
		o.Outcome = Done
	}
	s.h.Operations = append(s.h.Operations, o)
	return &s.h.Operations[len(s.h.Operations)-1]
}

func clientName(session uint64) string { return fmt.Sprint("c", session) }

// acquire adds a lock request that is granted immediately.
func (s *historyBuilder) acquire(session uint64, items ...Item) uint64 {
	s.rev++
	s.token++
	for _, x := range items {
		l := s.locks[x.Name]
		if l == nil {
			l = &Lock{}
			s.locks[x.Name] = l
		}
		mode := x.Mode
		if mode == "" {
			mode = Exclusive
		}
		l.Mode, l.Capacity, l.Ended = mode, x.Capacity, nil
		l.Holders = append(slices.Clone(l.Holders), Holder{Session: session, Token: s.token, Permits: x.Permits})
		s.changeLock(x.Name)
	}
	o := s.addOperation(Operation{
		Client:   clientName(session),
		Kind:     Acquire,
		Session:  session,
		Claim:    items,
		Token:    s.token,
		Revision: s.rev,
	})
	o.Until = o.Return + ms/2
	return s.token
}

// resize sets the capacity of a semaphore that has holders.
func (s *historyBuilder) resize(name string, capacity int) {
	s.rev++
	s.locks[name].Capacity, s.locks[name].Ended = capacity, nil
	s.changeLock(name)
	s.h.Resizes = append(s.h.Resizes, Resize{
		Name: name, Capacity: capacity, Invoke: s.now, Return: s.now + ms, Outcome: Done, Revision: s.rev,
	})
	s.now += 2 * ms
}

func (s *historyBuilder) changeLock(name string) {
	l := *s.locks[name]
	s.h.Audit = append(s.h.Audit, Change{Revision: s.rev, Space: SpaceLocks, Record: s.nextRecord(s.lockRecords, name), Lock: &l})
}

// endGrant ends a grant in the current revision.
func (s *historyBuilder) endGrant(token uint64, why string) (session uint64) {
	for _, name := range slices.Sorted(keysOf(s.locks)) {
		l := s.locks[name]
		i := slices.IndexFunc(l.Holders, func(h Holder) bool { return h.Token == token })
		if i >= 0 {
			session = l.Holders[i].Session
			l.Holders = slices.Delete(slices.Clone(l.Holders), i, i+1)
			l.Ended = []Tenure{{Session: session, Token: token, Ended: why}}
			s.changeLock(name)
		}
	}
	return session
}

func keysOf[V any](m map[string]V) func(func(string) bool) {
	return func(yield func(string) bool) {
		for k := range m {
			if !yield(k) {
				return
			}
		}
	}
}

func (s *historyBuilder) release(token uint64, items ...Item) {
	s.rev++
	session := s.endGrant(token, "released")
	s.addOperation(Operation{Client: clientName(session), Kind: Release, Session: session, Claim: items, Token: token, Revision: s.rev})
}

// expire makes a session expire, with its locks, leaderships and keys.
func (s *historyBuilder) expire(session uint64) { s.endSession(session, "expired") }

// endSession ends a session for the given reason, with its locks, leaderships and keys.
func (s *historyBuilder) endSession(session uint64, why string) {
	s.rev++
	for _, name := range slices.Sorted(keysOf(s.locks)) {
		for _, x := range s.locks[name].Holders {
			if x.Session == session {
				s.endGrant(x.Token, why)
			}
		}
	}
	for _, name := range slices.Sorted(keysOf(s.elections)) {
		if e := s.elections[name]; e.Leader != nil && e.Leader.Session == session {
			e.Last = &Tenure{Session: session, Token: e.Leader.Token, Ended: why, Value: e.Leader.Value}
			e.Leader = nil
			s.changeElection(name)
		}
	}
	for _, key := range slices.Sorted(keysOf(s.model.versions)) {
		if rec := s.model.recordAt(key, s.rev); rec.Version != 0 && rec.Session == session {
			s.changeKey(Change{Revision: s.rev, Space: SpaceKeys, Deleted: true, Record: Record{Key: key, Mod: s.rev}})
		}
	}
	s.now += 2 * ms
}

// intervene adds an operator's request that gets an immediate response.
func (s *historyBuilder) intervene(x Intervention) {
	x.Invoke, x.Return = s.now, s.now+ms
	s.now += 2 * ms
	if x.Outcome == "" {
		x.Outcome = Done
	}
	s.h.Interventions = append(s.h.Interventions, x)
}

// removeLeader ends a leadership as an operator does. If successor is not 0, that session becomes the leader in the same revision.
func (s *historyBuilder) removeLeader(kind Kind, name, why string, successor uint64) {
	s.rev++
	e := s.elections[name]
	l := e.Leader
	e.Leader, e.Last = nil, &Tenure{Session: l.Session, Token: l.Token, Ended: why, Value: l.Value}
	asked := s.now
	if successor != 0 {
		s.token++
		e.Term, e.Token, e.Leader = e.Term+1, s.token, &Leader{Session: successor, Token: s.token, Value: "heir", Since: s.rev}
	}
	s.changeElection(name)
	s.intervene(Intervention{Kind: kind, Name: name, Token: l.Token, Session: successor})
	if successor != 0 {
		o := s.addOperation(Operation{
			Client:   clientName(successor),
			Kind:     Campaign,
			Session:  successor,
			Claim:    []Item{{Name: name}},
			Value:    "heir",
			Token:    e.Token,
			Term:     e.Term,
			Revision: s.rev,
		})
		o.Invoke, o.Until = asked-ms/2, o.Return+ms/2
	}
}

// addInterventions adds successful and rejected requests of an operator.
func (s *historyBuilder) addInterventions() {
	w := Item{Name: "w"}
	first := s.acquire(12, w)
	lost := len(s.h.Operations) - 1
	s.h.Sessions = append(s.h.Sessions, Session{ID: 12, Client: "c12", TTL: 5 * ms, Safe: s.now})
	s.rev++
	s.endGrant(first, "broken")
	s.intervene(Intervention{Kind: BreakLock, Name: "w", Token: first, Force: true})
	s.acquire(13, w)
	s.h.Operations[lost].Until = s.now // The notification arrived a little later.
	s.h.Notices = append(s.h.Notices, Notice{Client: "c12", Session: 12, Name: "w", Token: first, Ended: "broken", At: s.now})
	s.h.Sessions = append(s.h.Sessions, Session{ID: 13, Client: "c13", TTL: 5 * ms, Safe: s.now})
	s.intervene(Intervention{Kind: BreakLock, Name: "w", Token: first, Outcome: Refused, Code: "TOKEN_MISMATCH"})
	asked := s.now
	s.endSession(13, "ended")
	s.h.Interventions = append(s.h.Interventions, Intervention{Kind: EndSession, Session: 13, Invoke: asked, Return: s.now, Outcome: Done})
	s.h.Notices = append(s.h.Notices, Notice{Client: "c13", Session: 13, Ended: "ended", At: s.now})
	s.lead(14, "crown", "a")
	lost = len(s.h.Operations) - 1
	s.removeLeader(Resign, "crown", "broken", 0)
	s.h.Operations[lost].Until = s.now // The leader took a moment to stop.
	s.lead(15, "crown", "b")
	s.removeLeader(Transfer, "crown", "transferred", 16)
	s.removeLeader(ResignAs, "crown", "released", 0)
	s.txn(2, get("k"))
}

func (s *historyBuilder) changeKey(c Change) {
	s.times[s.rev] = s.now
	s.model.applyChange(&c)
	s.h.Audit = append(s.h.Audit, c)
}

func (s *historyBuilder) lead(session uint64, name, value string) uint64 {
	s.rev++
	s.token++
	e := s.elections[name]
	if e == nil {
		e = &Election{}
		s.elections[name] = e
	}
	e.Term, e.Token = e.Term+1, s.token
	e.Leader = &Leader{Session: session, Token: s.token, Value: value, Since: s.rev}
	s.changeElection(name)
	o := s.addOperation(Operation{
		Client:   clientName(session),
		Kind:     Campaign,
		Session:  session,
		Claim:    []Item{{Name: name}},
		Value:    value,
		Token:    s.token,
		Term:     e.Term,
		Revision: s.rev,
	})
	o.Until = o.Return + ms/2
	return s.token
}

func (s *historyBuilder) changeElection(name string) {
	e := *s.elections[name]
	s.h.Audit = append(s.h.Audit, Change{
		Revision: s.rev, Space: SpaceElections, Record: s.nextRecord(s.electionRecords, name), Election: &e,
	})
}

func (s *historyBuilder) proclaim(name, value string) {
	s.rev++
	e := s.elections[name]
	l := *e.Leader
	l.Value = value
	e.Leader = &l
	s.changeElection(name)
	s.addOperation(Operation{
		Client:   clientName(l.Session),
		Kind:     Proclaim,
		Session:  l.Session,
		Claim:    []Item{{Name: name}},
		Token:    l.Token,
		Value:    value,
		Revision: s.rev,
	})
}

func (s *historyBuilder) resign(name string) {
	s.rev++
	e := s.elections[name]
	l := e.Leader
	e.Leader, e.Last = nil, &Tenure{Session: l.Session, Token: l.Token, Ended: "released", Value: l.Value}
	s.changeElection(name)
	s.addOperation(Operation{
		Client:   clientName(l.Session),
		Kind:     Resign,
		Session:  l.Session,
		Claim:    []Item{{Name: name}},
		Token:    l.Token,
		Revision: s.rev,
	})
}

// txn executes a transaction.
func (s *historyBuilder) txn(session uint64, t Txn) *Operation {
	result, changes := s.model.evalTxn(&t, s.rev)
	if len(changes) > 0 {
		s.rev++
	}
	for _, c := range changes {
		s.changeKey(c)
	}
	return s.addOperation(Operation{Client: clientName(session), Kind: Keys, Session: session, Txn: &t, Result: &result, Revision: s.rev})
}

func put(key, value string) Txn {
	return Txn{Then: []KeyOp{{Action: Put, Key: key, Value: value}}}
}
func get(key string) Txn { return Txn{Then: []KeyOp{{Action: Get, Key: key}}} }

func swap(key, from, to string) Txn {
	return Txn{
		If:   []Compare{{Target: ValueOf, Is: "=", Key: key, Value: from}},
		Then: []KeyOp{{Action: Put, Key: key, Value: to}},
		Else: []KeyOp{{Action: Get, Key: key}},
	}
}

// validHistory returns a history without violations that has cases of every kind.
func validHistory() *History {
	s := newHistoryBuilder()
	x, y, many := Item{Name: "x"}, Item{Name: "y"}, Item{Name: "many", Mode: Permits, Permits: 2, Capacity: 5}
	both := Item{Name: "s", Mode: Shared}
	s.release(s.acquire(1, x), x)
	a := s.acquire(2, x, y)
	s.addOperation(Operation{Client: "c3", Kind: Acquire, Session: 3, Claim: []Item{y}, Outcome: Refused, Code: "HELD", Token: a})
	s.release(a, x, y)
	s.release(s.acquire(3, x), x)
	b, c := s.acquire(1, both), s.acquire(2, both)
	s.h.Operations[len(s.h.Operations)-2].Until = s.now // Session 1 still believed that it held the lock.
	s.release(b, both)
	s.release(c, both)
	d, e := s.acquire(1, many), s.acquire(2, many)
	s.resize(many.Name, 1)
	s.release(d, many)
	s.release(e, many)
	s.lead(1, "boss", "one")
	s.proclaim("boss", "two")
	s.resign("boss")
	s.lead(2, "boss", "three")
	s.h.Operations[len(s.h.Operations)-1].Term = 0 // The client does not know the term.
	s.txn(1, put("k", "1"))
	s.txn(2, get("k"))
	s.txn(2, swap("k", "1", "2"))
	s.txn(3, swap("k", "1", "3"))
	s.txn(1, Txn{
		Then: []KeyOp{{Action: Put, Key: "k", Value: "4"}, {Action: Put, Key: "l", Value: "5"}, {Action: Get, Key: "a", End: "z"}},
	})
	s.txn(1, Txn{Then: []KeyOp{{Action: Delete, Key: "l"}}})
	s.txn(2, Txn{Then: []KeyOp{{Action: Get, Key: "l"}, {Action: Get, Key: "k", At: s.rev - 1}}})
	s.txn(4, Txn{Then: []KeyOp{{Action: Put, Key: "mine", Value: "6", Owner: 4}}})
	s.acquire(4, x)
	s.h.Sessions = append(s.h.Sessions, Session{ID: 4, Client: "c4", TTL: 5 * ms, Safe: s.now - ms})
	s.expire(4)
	s.lead(7, "chief", "first")
	s.h.Sessions = append(s.h.Sessions, Session{ID: 7, Client: "c7", TTL: 5 * ms, Safe: s.now - ms})
	s.expire(7)
	s.lead(8, "chief", "second")
	s.txn(8, put("last", "8"))
	// This transaction took effect, but got no response.
	s.rev++
	s.changeKey(Change{
		Revision: s.rev,
		Space:    SpaceKeys,
		Record:   Record{Key: "k", Value: "7", Create: s.model.recordAt("k", s.rev).Create, Mod: s.rev, Version: 4},
	})
	t := put("k", "7")
	s.addOperation(Operation{Client: "c5", Kind: Keys, Session: 5, Txn: &t, Outcome: Unknown}).Return = Forever
	s.txn(2, get("k"))
	// These lock requests were granted without a response, and ended with their sessions. The second client never learned its session
	// ID.
	for _, x := range [][2]uint64{{5, 5}, {9, 0}} {
		session, known := x[0], x[1]
		s.rev++
		s.token++
		s.locks["x"].Holders = []Holder{{Session: session, Token: s.token}}
		s.locks["x"].Ended = nil
		s.changeLock("x")
		s.addOperation(Operation{Client: "c5", Kind: Acquire, Session: known, Claim: []Item{{Name: "x"}},
			Outcome: Unknown}).Return = Forever
		s.expire(session)
	}
	s.release(s.acquire(6, x), x)
	s.addInterventions()
	s.release(s.acquire(6, x), x)
	s.txn(2, get("k"))
	s.h.AuditTo = s.rev
	s.addWatches()
	return s.h
}

// addWatches adds a watch for each space.
func (s *historyBuilder) addWatches() {
	for _, space := range []Space{SpaceKeys, SpaceLocks, SpaceElections} {
		w := Watch{Name: string(space), Space: space, End: "\x00", From: 2, Prev: space == SpaceKeys, Upto: s.rev}
		last := map[string]*Record{}
		for i := 0; i < len(s.h.Audit); {
			var d Delivery
			for rev := s.h.Audit[i].Revision; i < len(s.h.Audit) && s.h.Audit[i].Revision == rev; i++ {
				if c := s.h.Audit[i]; c.Space == space {
					if space == SpaceKeys {
						c.Prev = last[c.Record.Key]
						last[c.Record.Key] = &s.h.Audit[i].Record
						if c.Deleted {
							last[c.Record.Key] = nil
						}
					}
					d.Changes = append(d.Changes, c)
					d.Revision, d.At = rev, s.times[rev]
				}
			}
			if len(d.Changes) > 0 {
				w.Deliveries = append(w.Deliveries, d)
			}
			if len(w.Deliveries) == 3 {
				w.Deliveries = append(w.Deliveries, Delivery{Resumed: d.Revision + 1})
			}
		}
		w.Deliveries = append(w.Deliveries, Delivery{Revision: s.rev})
		s.h.Watches = append(s.h.Watches, w)
	}
}
