package webui

import (
	"strings"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

const (
	// KeyLocks names the table of locks that etcd and ZooKeeper clients build from keys. It appears in the view of locks.
	KeyLocks = "keylocks"
	// maxKeyLocks is how many key locks the web UI shows.
	maxKeyLocks = 100
	// maxQueueKeys is how many keys of a key lock's queue are examined. The holder of a longer queue is unknown, because any key
	// may be the oldest.
	maxQueueKeys = 1000
)

// keyLockRow is a lock that etcd or ZooKeeper clients build from keys.
type keyLockRow struct {
	Name    string `json:"name"`
	Session jsonID `json:"session,omitempty"` // the holder's session; 0 if the queue has more than maxQueueKeys keys
	Value   string `json:"value,omitempty"`   // the value of the holder's key
	Waiting int    `json:"waiting,omitempty"`
}

// keyLockList returns the list of key locks that match the request's search.
func (q *Request) keyLockList() listRef {
	return listRef{kindKeyLocks, Key{Order: ByWaiting, Search: q.search()}}
}

// Changed reports changed keys to the web UI. It must be called within Do.
func (p *UI) Changed(events []store.Event) {
	if p.catalog == nil {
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
		if name, ok := lockNameOfKey(e.Record.Key, sessions.ID(owner)); ok {
			p.catalog.keyLocks.markDirty(strings.Clone(name))
		}
	}
}

// lockNameOfKey returns the name of the key lock whose queue contains a session's key. ok is false for other keys.
func lockNameOfKey(key string, id sessions.ID) (name string, ok bool) {
	name, ok = locks.ParseZnodeLockKey(key)
	if ok {
		return name, true
	}
	return locks.ParseEtcdLockKey(key, id)
}

// keyLockRow reads a key lock. ok is false if the oldest key under the name is not a session's queue key.
func (c *catalog) keyLockRow(name string) (r keyLockRow, ok bool) {
	var first, firstNode store.Record
	var nodes locks.NodeQueue
	keys := 0
	c.m.Store().Visit(store.Query{Space: store.Keys, Key: name + "/", End: store.PrefixEnd(name + "/")}, func(rec store.Record) bool {
		keys++
		if keys == 1 || rec.Create < first.Create {
			first = rec
		}
		if nodes.Add(rec.Key, rec.Session) {
			firstNode = rec
		}
		return keys <= maxQueueKeys
	})
	r = keyLockRow{Name: name, Waiting: keys - 1}
	if keys > maxQueueKeys {
		return r, true
	}
	if waiting, ok := nodes.Waiting(); ok && strings.HasSuffix(name, "/") {
		return keyLockRow{
			Name:    name,
			Session: jsonID(firstNode.Session),
			Value:   valueText(locks.NodeData(firstNode.Value)),
			Waiting: waiting,
		}, true
	}
	r.Session, r.Value = jsonID(first.Session), valueText(first.Value)
	return r, keys > 0 && first.Key == locks.EtcdLockKey(name, sessions.ID(first.Session))
}

func (c *catalog) readKeyLock(name string) (e Entry, text func() string, ok bool) {
	r, ok := c.keyLockRow(name)
	if !ok {
		delete(c.keyLockRows, name)
		return e, nil, false
	}
	if len(c.keyLockRows) < maxIndexedEntries {
		r.Value = strings.Clone(r.Value) // would pin a block of the store
		c.keyLockRows[name] = r
	}
	return Entry{Name: name, Waiting: r.Waiting}, func() string {
		t := searchText{}
		t.add(name + " " + r.Value)
		return t.String()
	}, true
}

// walkKeyLocks iterates over the key locks of each session's first maxQueueKeys keys. It pauses only between sessions.
func (c *catalog) walkKeyLocks(from string, f func(name, next string) bool) {
	c.walkSessions(from, func(session, next string) bool {
		id, more := SessionOf(session), true
		for _, key := range c.m.Store().Owned(uint64(id), maxQueueKeys) {
			if name, ok := lockNameOfKey(key, id); ok {
				more = f(name, next)
			}
		}
		return more
	})
}
