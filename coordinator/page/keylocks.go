package page

import (
	"strings"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

const (
	// KeyLocks is the view, below that of locks, of those that clients of etcd and ZooKeeper make of keys.
	KeyLocks = "keylocks"
	// maxKeyLocks is how many the page shows.
	maxKeyLocks = 100
	// maxPlaces is how many keys of a queue are looked at. The holder of a longer one is not known,
	// as its key may be any of them.
	maxPlaces = 1000
)

// keyLockRow is a lock that clients of etcd or ZooKeeper made of keys.
type keyLockRow struct {
	Name    string `json:"name"`
	Session id     `json:"session,omitempty"` // of the holder; none: there are more than maxPlaces keys
	Value   string `json:"value,omitempty"`   // of its key
	Waiting int    `json:"waiting,omitempty"`
}

// keyLocks is the list of them beside that of locks: those that match the search.
func (q *Request) keyLocks() use {
	return use{ofKeyLocks, Key{Order: ByWaiting, Search: q.search()}}
}

// Changed tells the page of changes of keys. It must be called within Do.
func (p *Page) Changed(events []store.Event) {
	if p.catalogue == nil {
		return
	}
	for i := range events {
		e := &events[i]
		owner := e.Record.Session
		if e.Deleted {
			owner = e.Prev.Session
		}
		if e.Space != store.Keys || owner == 0 {
			continue
		}
		if name, ok := queueOf(e.Record.Key, sessions.ID(owner)); ok {
			p.catalogue.keyLocks.note(name)
		}
	}
}

// queueOf returns the name of the lock that a session waits for with a key.
func queueOf(key string, id sessions.ID) (name string, ok bool) {
	if name, ok = locks.OfNodeKey(key); ok {
		return name, true
	}
	return locks.OfPlaceKey(key, id)
}

// keyLockRow reads a lock. A queue whose first key is not that of a session is none.
func (c *catalogue) keyLockRow(name string) (r keyLockRow, ok bool) {
	var first, firstNode store.Record
	var nodes locks.NodeQueue
	keys := 0
	c.m.Store().Visit(store.Query{Space: store.Keys, Key: name + "/", End: store.PrefixEnd(name + "/")}, func(rec store.Record) bool {
		if keys++; keys == 1 || rec.Create < first.Create {
			first = rec
		}
		if nodes.Add(rec.Key, rec.Session) {
			firstNode = rec
		}
		return keys <= maxPlaces
	})
	r = keyLockRow{Name: name, Waiting: keys - 1}
	if keys > maxPlaces {
		return r, true
	}
	if waiting, ok := nodes.Waiting(); ok && strings.HasSuffix(name, "/") {
		return keyLockRow{Name: name, Session: id(firstNode.Session), Value: valueText(locks.NodeData(firstNode.Value)), Waiting: waiting}, true
	}
	r.Session, r.Value = id(first.Session), valueText(first.Value)
	return r, keys > 0 && first.Key == locks.PlaceKey(name, sessions.ID(first.Session))
}

func (c *catalogue) readKeyLock(name string) (e Entry, text func() string, ok bool) {
	r, ok := c.keyLockRow(name)
	if !ok {
		delete(c.keyLockRows, name)
		return e, nil, false
	}
	if len(c.keyLockRows) < maxRanked {
		c.keyLockRows[name] = r
	}
	return Entry{Name: name, Waiting: r.Waiting}, func() string {
		t := searchText{}
		t.add(name)
		t.add(r.Value)
		return t.String()
	}, true
}

// walkKeyLocks walks over the first keys of each session, and stops between two sessions.
func (c *catalogue) walkKeyLocks(from string, f func(name, next string) bool) {
	c.walkSessions(from, func(session, next string) bool {
		id, more := SessionOf(session), true
		for _, key := range c.m.Store().Owned(uint64(id), maxPlaces) {
			if name, ok := queueOf(key, id); ok {
				more = f(name, next)
			}
		}
		return more
	})
}
