package webui

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

const (
	// maxIndexedEntries limits how many objects of one kind are listed.
	maxIndexedEntries = 1_000_000
	// indexedEntryBytes is the memory of one listed object, with a margin for long names.
	indexedEntryBytes = 320
	// maxDirtyEntries limits how many changed objects wait to be reread. Beyond the limit, the whole collection is rebuilt.
	maxDirtyEntries = 200_000
	// maxSearchedClaims is how many holders, and how many waiters, of a lock a search examines.
	maxSearchedClaims = 100
	// maxStepDuration is how long one refresh step may block the event loop.
	maxStepDuration = 4 * time.Millisecond
)

// catalog keeps a cell's locks, elections and sessions sorted in the orders that open tabs show. The cell's event loop owns it.
type catalog struct {
	m         *machine.Machine
	locks     collection
	elections collection
	sessions  collection
	keyLocks  collection

	keyLockRows map[string]keyLockRow // cached rows, by lock name

	workerSemaphores map[string]struct{} // names of the locks whose holders are the workers of sharded elections

	typicalHolds map[grantKey]int64 // cached results of typicalHoldMillis

	disconnected         []sessions.ID // cached result of [warnings.DisconnectedSessions]
	nextDisconnectedScan sessions.Time

	lastSessionSweep time.Time // when sessions were last checked for missing keep-alives
	wallOffsetMicros int64     // wall time minus cluster time
}

// collection indexes the objects of one kind, such as locks.
type collection struct {
	*sortedIndex
	maxEntries int
	dirty      map[string]struct{} // names of the objects that must be reread
	scanning   bool                // a full scan is populating new lists
	scanCursor string              // where the full scan resumes

	// read returns the current index entry of an object and its searchable text. ok is false if the object does not exist.
	read func(name string) (e Entry, text func() string, ok bool)
	// walk calls f for each object after the cursor from, with the object's name and the cursor that follows it.
	walk func(from string, f func(name, next string) bool)
}

// newCatalog returns a catalog that subscribes to the changes of m. Its lists of locks fit into spareBytes, because a listed lock needs
// as much memory again as the lock itself.
func newCatalog(m *machine.Machine, spareBytes int) *catalog {
	c := &catalog{m: m, typicalHolds: map[grantKey]int64{}, keyLockRows: map[string]keyLockRow{}}
	c.workerSemaphores = map[string]struct{}{}
	c.locks = collection{read: c.readLock, walk: c.walkSpace(store.Locks), maxEntries: spareBytes / indexedEntryBytes}
	c.elections = collection{read: c.readElection, walk: c.walkSpace(store.Elections)}
	c.sessions = collection{read: c.readSession, walk: c.walkSessions}
	c.keyLocks = collection{read: c.readKeyLock, walk: c.walkKeyLocks}
	for _, l := range []*collection{&c.locks, &c.elections, &c.sessions, &c.keyLocks} {
		l.maxEntries = min(cmp.Or(l.maxEntries, maxIndexedEntries), maxIndexedEntries)
		l.reset()
	}
	m.Watch(machine.Watcher{
		Lock:     func(n locks.Name) { c.locks.markDirty(string(n)) },
		Election: func(n locks.Name) { c.elections.markDirty(string(n)) },
		Session:  func(id sessions.ID) { c.sessions.markDirty(SessionName(id)) },
	})
	return c
}

// close unsubscribes from the state machine's changes.
func (c *catalog) close() { c.m.Watch(machine.Watcher{}) }

func (l *collection) reset() {
	l.sortedIndex, l.dirty, l.scanning, l.scanCursor = newSortedIndex(l.maxEntries), map[string]struct{}{}, false, ""
}

// markDirty schedules an object to be reread.
func (l *collection) markDirty(name string) {
	l.dirty[name] = struct{}{}
	if len(l.dirty) > maxDirtyEntries {
		l.reset()
	}
}

// list returns the list for a key, and starts a full scan if the list is new.
func (l *collection) list(k Key) *List {
	list, made := l.List(k)
	if made {
		l.scanning, l.scanCursor = true, ""
	}
	return list
}

// refresh rereads an object and updates its position in all lists.
func (l *collection) refresh(name string, changed bool) {
	switch e, text, ok := l.read(name); {
	case !ok:
		l.Remove(name)
	case changed:
		l.Set(e, text)
	default:
		l.UpdateSortKey(e, text)
	}
}

// refreshUntil rereads changed objects until the deadline, and reports whether all lists are complete and current. If sweep is
// true, it also continues a scan of unchanged objects.
func (l *collection) refreshUntil(until time.Time, sweep bool) bool {
	n := 0
	late := func() bool {
		n++
		return n%64 == 0 && time.Now().After(until)
	}
	for name := range l.dirty {
		delete(l.dirty, name)
		l.refresh(name, true)
		if late() {
			return false
		}
	}
	if !l.scanning && !sweep {
		return true
	}
	complete := true
	l.walk(l.scanCursor, func(name, next string) bool {
		l.refresh(name, false)
		l.scanCursor, complete = next, !late()
		return complete
	})
	if complete {
		l.scanning, l.scanCursor = false, ""
		l.Complete()
	}
	return !l.scanning
}

// refreshStep updates the lists for at most maxStepDuration, and reports whether all lists are complete and current.
func (c *catalog) refreshStep() bool {
	until := time.Now().Add(maxStepDuration)
	if offset := time.Now().UnixMicro() - int64(c.m.Now()); offset-c.wallOffsetMicros > 2_000_000 || c.wallOffsetMicros-offset > 2_000_000 {
		c.wallOffsetMicros = offset // small differences are ignored, so that displayed times do not flicker
	}
	sweep := time.Since(c.lastSessionSweep) >= updateInterval
	if sweep {
		c.lastSessionSweep = time.Now()
	}
	return c.elections.refreshUntil(until, false) && c.locks.refreshUntil(until, false) &&
		c.sessions.refreshUntil(until, sweep) && c.keyLocks.refreshUntil(until, false)
}

// wallMillis converts cluster time to Unix milliseconds.
func (c *catalog) wallMillis(t sessions.Time) int64 { return (int64(t) + c.wallOffsetMicros) / 1000 }

func (c *catalog) readLock(name string) (e Entry, text func() string, ok bool) {
	c.trackWorkerSemaphore(name)
	l := c.m.Locks().Get(locks.Name(name))
	if l == nil {
		return e, nil, false
	}
	e = Entry{Name: name, Waiting: l.WaitingCount()}
	if h := l.Holder(); h != nil {
		e.Host, e.Since = labelValue(c.labelsOf(h), "host"), h.Since
	}
	if w := l.First(); w != nil {
		e.First = w.Queued
	}
	return e, func() string {
		t := searchText{}
		t.add(name)
		left := maxSearchedClaims
		each := func(claim *locks.Claim, _ locks.Item) bool {
			t.addLabels(c.labelsOf(claim))
			left--
			return left > 0
		}
		l.Holding(each)
		left = maxSearchedClaims
		l.Waiters(each)
		t.addStopping(l.Lost())
		return t.String()
	}, true
}

func (c *catalog) readElection(name string) (e Entry, text func() string, ok bool) {
	v, ok := c.m.Election(locks.Name(name), 0)
	if !ok || v.Record.Removed() {
		return e, nil, false
	}
	e = Entry{Name: name, Waiting: v.Waiting}
	if l := v.Record.Leader; l != nil {
		e.Host, e.Since = labelValue(l.Labels, "host"), l.Since
	} else if c.hasLostLeader(&v.Record) {
		e.Urgent = math.MaxInt64 - int64(v.Mod) // the newest loss first
	}
	return e, func() string {
		t := searchText{}
		t.add(name)
		if l := v.Record.Leader; l != nil {
			t.addLabels(l.Labels)
		}
		t.addStopping(c.lostLeaders(name))
		v, ok = c.m.Election(v.Name, maxSearchedClaims)
		if ok {
			for _, s := range v.Candidates {
				t.addLabels(s.Labels)
			}
		}
		return t.String()
	}, true
}

// walkSpace returns a function that iterates over the keys of a store space.
func (c *catalog) walkSpace(space store.Space) func(string, func(name, next string) bool) {
	return func(from string, f func(name, next string) bool) {
		c.m.Store().Visit(store.Query{Space: space, Key: from, End: store.Everything}, func(rec store.Record) bool {
			next := rec.Key + "\x00"
			return f(next[:len(rec.Key)], next) // the lists keep the name, and rec.Key would pin a block of the store
		})
	}
}

// SessionName encodes a session ID as a name for sorted lists. Newer sessions sort first.
func SessionName(id sessions.ID) string {
	return string(binary.BigEndian.AppendUint64(nil, ^uint64(id)))
}

// SessionOf decodes a name that [SessionName] returned.
func SessionOf(name string) sessions.ID { return ^sessions.ID(binary.BigEndian.Uint64([]byte(name))) }

func (c *catalog) readSession(name string) (e Entry, text func() string, ok bool) {
	s := c.m.Sessions().Get(SessionOf(name))
	if s == nil {
		return e, nil, false
	}
	return Entry{Name: name, Host: labelValue(c.labelsOfSession(s), "host"), Urgent: c.expiryIfSilent(s)}, func() string {
		t := searchText{}
		t.add(sessionText(s.ID))
		t.addLabels(c.labelsOfSession(s))
		return t.String()
	}, true
}

// expiryIfSilent returns a session's deadline in Unix milliseconds if its keep-alive is overdue, and 0 otherwise.
func (c *catalog) expiryIfSilent(s *sessions.Session) int64 {
	if s == nil || !s.IsOverdue(c.m.Now()) {
		return 0
	}
	return c.wallMillis(s.Deadline)
}

func (c *catalog) walkSessions(from string, f func(name, next string) bool) {
	last := sessions.ID(0)
	if from != "" {
		last = SessionOf(from)
	}
	for {
		some := c.m.SessionsAfter(last, 256)
		for _, s := range some {
			name := SessionName(s.ID)
			last = s.ID
			if !f(name, name) {
				return
			}
		}
		if len(some) == 0 {
			return
		}
	}
}

func labelValue(list sessions.Labels, key string) string {
	for _, l := range list {
		if l.Key == key {
			return l.Value
		}
	}
	return ""
}
