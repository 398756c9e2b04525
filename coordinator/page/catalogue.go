package page

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

const (
	// maxRanked is how many things of a kind are listed. Each takes some 200 bytes.
	maxRanked = 1_000_000
	// maxChanged is how many changed things wait to be read again. Past it all are.
	maxChanged = 200_000
	// maxTexts is how many holders and how many waiters of a lock a search looks at.
	maxTexts = 100
	// stepTime is how long the loop is held up at a time.
	stepTime = 4 * time.Millisecond
)

// catalogue has the things of a cell in the orders in which tabs show them. It belongs to the
// goroutine that owns the state.
type catalogue struct {
	m         *machine.Machine
	locks     collection
	elections collection
	sessions  collection
	keyLocks  collection

	keyLockRows map[string]keyLockRow // as they were read last

	usually map[grant]int64 // for how long locks are usually held, see usual

	swept  time.Time // when sessions were last looked at that may not have been heard
	offset int64     // of the wall clock from cluster time, in microseconds
}

// collection is the things of one kind.
type collection struct {
	*ranking
	changed map[string]struct{} // names of things to be read again
	filling bool                // all things are being read, for lists that were made
	next    string              // where reading all things goes on

	// read returns a thing as it is now; ok is false if there is none.
	read func(name string) (e Entry, text func() string, ok bool)
	// walk calls f with the names of all things from a place on, and the place after each.
	walk func(from string, f func(name, next string) bool)
}

// newCatalogue makes a catalogue and has it hear of changes.
func newCatalogue(m *machine.Machine) *catalogue {
	c := &catalogue{m: m, usually: map[grant]int64{}, keyLockRows: map[string]keyLockRow{}}
	c.locks = collection{read: c.readLock, walk: c.walkSpace(store.Locks)}
	c.elections = collection{read: c.readElection, walk: c.walkSpace(store.Elections)}
	c.sessions = collection{read: c.readSession, walk: c.walkSessions}
	c.keyLocks = collection{read: c.readKeyLock, walk: c.walkKeyLocks}
	for _, l := range []*collection{&c.locks, &c.elections, &c.sessions, &c.keyLocks} {
		l.reset()
	}
	m.Watch(machine.Watcher{
		Lock:     func(n locks.Name) { c.locks.note(string(n)) },
		Election: func(n locks.Name) { c.elections.note(string(n)) },
		Session:  func(id sessions.ID) { c.sessions.note(SessionName(id)) },
	})
	return c
}

// close ends the notifications.
func (c *catalogue) close() { c.m.Watch(machine.Watcher{}) }

func (l *collection) reset() {
	l.ranking, l.changed, l.filling, l.next = newRanking(maxRanked), map[string]struct{}{}, false, ""
}

// note has a thing read again.
func (l *collection) note(name string) {
	if l.changed[name] = struct{}{}; len(l.changed) > maxChanged {
		l.reset()
	}
}

// list finds or makes a list.
func (l *collection) list(k Key) *List {
	list, made := l.List(k)
	if made {
		l.filling, l.next = true, ""
	}
	return list
}

// refresh reads a thing again.
func (l *collection) refresh(name string, changed bool) {
	switch e, text, ok := l.read(name); {
	case !ok:
		l.Remove(name)
	case changed:
		l.Set(e, text)
	default:
		l.Offer(e, text)
	}
}

// step reads things until a time, and reports whether all lists are complete and current. With sweep
// it also reads things that have not changed, some more with each call.
func (l *collection) step(until time.Time, sweep bool) bool {
	n := 0
	late := func() bool {
		n++
		return n%64 == 0 && time.Now().After(until)
	}
	for name := range l.changed {
		delete(l.changed, name)
		if l.refresh(name, true); late() {
			return false
		}
	}
	if !l.filling && !sweep {
		return true
	}
	whole := true
	l.walk(l.next, func(name, next string) bool {
		l.refresh(name, false)
		l.next, whole = next, !late()
		return whole
	})
	if whole {
		l.filling, l.next = false, ""
		l.Complete()
	}
	return !l.filling
}

// step brings everything closer to the state, for a short time. It reports whether all lists are
// complete and current.
func (c *catalogue) step() bool {
	until := time.Now().Add(stepTime)
	if offset := time.Now().UnixMicro() - int64(c.m.Now()); offset-c.offset > 2_000_000 || c.offset-offset > 2_000_000 {
		c.offset = offset // small differences stay out, so that times do not flicker
	}
	sweep := time.Since(c.swept) >= tickEvery
	if sweep {
		c.swept = time.Now()
	}
	return c.elections.step(until, false) && c.locks.step(until, false) && c.sessions.step(until, sweep) && c.keyLocks.step(until, false)
}

// wall converts cluster time to Unix milliseconds.
func (c *catalogue) wall(t sessions.Time) int64 { return (int64(t) + c.offset) / 1000 }

func (c *catalogue) readLock(name string) (e Entry, text func() string, ok bool) {
	l := c.m.Locks().Get(locks.Name(name))
	if l == nil {
		return e, nil, false
	}
	e = Entry{Name: name, Waiting: l.Waiting()}
	if h := l.Holder(); h != nil {
		e.Host, e.Since = label(c.labelsOf(h), "host"), h.Since
	}
	if w := l.First(); w != nil {
		e.First = w.Queued
	}
	return e, func() string {
		t := searchText{}
		t.add(name)
		left := maxTexts
		each := func(claim *locks.Claim, _ locks.Item) bool {
			t.labels(c.labelsOf(claim))
			left--
			return left > 0
		}
		l.Holding(each)
		left = maxTexts
		l.Waiters(each)
		return t.String()
	}, true
}

func (c *catalogue) readElection(name string) (e Entry, text func() string, ok bool) {
	v, ok := c.m.Election(locks.Name(name), 0)
	if !ok {
		return e, nil, false
	}
	e = Entry{Name: name, Waiting: v.Waiting}
	if l := v.Record.Leader; l != nil {
		e.Host, e.Since = label(l.Labels, "host"), l.Since
	} else if !v.Record.Disposable(c.m.Now()) {
		e.Urgent = int64(v.Mod)
	}
	return e, func() string {
		t := searchText{}
		t.add(name)
		if l := v.Record.Leader; l != nil {
			t.labels(l.Labels)
		}
		if v, ok = c.m.Election(v.Name, maxTexts); ok {
			for _, s := range v.Standing {
				t.labels(s.Labels)
			}
		}
		return t.String()
	}, true
}

// walkSpace walks over the records of a space.
func (c *catalogue) walkSpace(space store.Space) func(string, func(name, next string) bool) {
	return func(from string, f func(name, next string) bool) {
		c.m.Store().Visit(store.Query{Space: space, Key: from, End: store.Everything}, func(rec store.Record) bool {
			return f(rec.Key, rec.Key+"\x00")
		})
	}
}

// SessionName is the name of a session in a ranking: younger ones come first.
func SessionName(id sessions.ID) string {
	return string(binary.BigEndian.AppendUint64(nil, ^uint64(id)))
}

// SessionOf is the session with a name in a ranking.
func SessionOf(name string) sessions.ID { return ^sessions.ID(binary.BigEndian.Uint64([]byte(name))) }

func (c *catalogue) readSession(name string) (e Entry, text func() string, ok bool) {
	s := c.m.Sessions().Get(SessionOf(name))
	if s == nil {
		return e, nil, false
	}
	return Entry{Name: name, Host: label(c.labelsOfSession(s), "host"), Urgent: c.ends(s)}, func() string {
		t := searchText{}
		t.add(sessionText(s.ID))
		t.labels(c.labelsOfSession(s))
		return t.String()
	}, true
}

// ends returns when a session ends, in Unix milliseconds, if it was not heard for more than half
// of its TTL; 0 if it was. Clients send three keep-alives in each TTL.
func (c *catalogue) ends(s *sessions.Session) int64 {
	if s == nil || s.Remaining(c.m.Now()) > s.TTL/2 {
		return 0
	}
	return c.wall(s.Deadline)
}

func (c *catalogue) walkSessions(from string, f func(name, next string) bool) {
	last := sessions.ID(0)
	if from != "" {
		last = SessionOf(from)
	}
	for {
		some := c.m.SessionsAfter(last, 256)
		for _, s := range some {
			name := SessionName(s.ID)
			if last = s.ID; !f(name, name) {
				return
			}
		}
		if len(some) == 0 {
			return
		}
	}
}

// searchText is what a search looks at: words in lower case, and labels as key=value.
type searchText struct{ strings.Builder }

func (t *searchText) add(s string) {
	t.WriteString(strings.ToLower(s))
	t.WriteByte('\n')
}

func (t *searchText) labels(list sessions.Labels) {
	for _, l := range list {
		t.add(l.Key + "=" + l.Value)
	}
}

func label(list sessions.Labels, key string) string {
	for _, l := range list {
		if l.Key == key {
			return l.Value
		}
	}
	return ""
}
