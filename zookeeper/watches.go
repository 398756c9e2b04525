package zookeeper

import (
	"errors"
	"maps"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// mode is a kind of watch.
type mode int

const (
	onData     mode = iota // once: the node is created, set or deleted
	onChildren             // once: a child is created or deleted, or the node is deleted
	persistent             // both of these, until it is removed
	recursive              // as onData, for the node and all below it, until it is removed
	modes
)

// watched is a path with watches.
type watched struct {
	// Each watch is about the changes after a revision; 0: there is none. One that fires once may have been set again
	// after a change that the client has not been told yet, and then stays for the changes after that revision.
	after, again [modes]uint64
	hidden       bool // the node's ACL does not let the client read its children

	node, children, below *feed // nil: no watch needs it
}

// setting asks for a watch.
type setting struct {
	path   string
	mode   mode
	after  uint64
	hidden bool
}

// watches are those of a connection.
type watches struct {
	feeds
	paths  map[string]*watched
	config string // what the client has read of znode.Config last
}

func newWatches(c *conn) *watches {
	return &watches{feeds: feeds{c: c, byID: map[uint64]*feed{}}, paths: map[string]*watched{}}
}

// set sets watches, all or none, and sends the events up to a revision.
func (ws *watches) set(list []setting, revision uint64) error {
	if len(list) == 0 {
		return ws.deliver(revision)
	}
	var added []setting
	for _, s := range list {
		if ws.add(s) {
			added = append(added, s)
		}
	}
	failed, err := ws.connect(added)
	if err != nil {
		return err
	}
	if len(failed) == 0 {
		return ws.deliver(revision)
	}
	for _, s := range added {
		if err := ws.remove(s.path, s.mode); err != nil {
			return err
		}
	}
	return refusal{failed[0].why}
}

// add notes a watch, and reports whether it is new.
func (ws *watches) add(s setting) (isNew bool) {
	w := ws.paths[s.path]
	if w == nil {
		w = &watched{}
		ws.paths[s.path] = w
	}
	w.hidden, w.again[s.mode] = s.hidden, s.after
	if w.after[s.mode] != 0 {
		return false
	}
	w.after[s.mode] = s.after
	return true
}

// failure is a watch for which the cell has refused a feed.
type failure struct {
	setting
	why *api.Error
}

// connect starts the feeds that watches lack, and returns the watches for which that is refused.
func (ws *watches) connect(list []setting) (failed []failure, err error) {
	for len(list) > 0 {
		for _, s := range list {
			if err := ws.feed(s); err != nil {
				return nil, err
			}
		}
		if err := ws.settle(0); err != nil {
			return nil, err
		}
		var again []setting
		var busy *api.Error
		for _, s := range list {
			switch e := ws.refusalOf(s); e.GetCode() {
			case api.Code_OK:
			case api.Code_OVERLOADED:
				again, busy = append(again, s), e
			default:
				failed = append(failed, failure{s, e})
			}
		}
		if list = again; busy != nil {
			if err := ws.c.retryAfter(ws.c.ctx, busy); err != nil {
				return nil, err
			}
		}
	}
	return failed, nil
}

// needs returns where the feeds of a watch are kept. The nodes of the system have no keys.
func (ws *watches) needs(s setting) []**feed {
	switch w := ws.paths[s.path]; {
	case znode.InSystem(s.path):
		return nil
	case s.mode == onData:
		return []**feed{&w.node}
	case s.mode == recursive:
		return []**feed{&w.node, &w.below}
	default:
		return []**feed{&w.node, &w.children}
	}
}

// feed asks for the feeds that a watch lacks.
func (ws *watches) feed(s setting) error {
	w := ws.paths[s.path]
	for _, at := range ws.needs(s) {
		if *at != nil && (*at).refusal == nil {
			continue
		}
		f := &feed{key: znode.Key(s.path), after: s.after}
		switch at {
		case &w.children:
			f.key = znode.Children(s.path)
			f.end = znode.End(f.key)
		case &w.below:
			f.key = znode.Below(s.path)
			f.end = znode.End(f.key)
		}
		*at = f
		if err := ws.start(f); err != nil {
			return err
		}
	}
	return nil
}

// refusalOf returns why a feed of a watch has not started; nil: all have.
func (ws *watches) refusalOf(s setting) *api.Error {
	for _, at := range ws.needs(s) {
		if e := (*at).refusal; e != nil {
			return e
		}
	}
	return nil
}

// remove removes a watch, with the feeds that no other one needs.
func (ws *watches) remove(path string, m mode) (err error) {
	w := ws.paths[path]
	if w == nil {
		return nil
	}
	w.after[m] = 0
	drop := func(at **feed, unused bool) {
		if unused && *at != nil {
			err = errors.Join(err, ws.stop(*at))
			*at = nil
		}
	}
	none := w.after == [modes]uint64{}
	drop(&w.node, none)
	drop(&w.children, w.after[onChildren] == 0 && w.after[persistent] == 0)
	drop(&w.below, w.after[recursive] == 0)
	if none {
		delete(ws.paths, path)
	}
	return err
}

// restart starts all feeds on a new stream, from what the client has been sent.
func (ws *watches) restart() error {
	ws.feeds = feeds{c: ws.c, byID: map[uint64]*feed{}}
	var all []setting
	for _, path := range slices.Sorted(maps.Keys(ws.paths)) {
		w := ws.paths[path]
		w.node, w.children, w.below = nil, nil, nil
		for m := range modes {
			if w.after[m] != 0 {
				all = append(all, setting{path: path, mode: m, after: ws.c.zxid})
			}
		}
	}
	return ws.connectOrFire(all)
}

// connectOrFire is connect for watches that the client believes to have. One that is refused fires, so that the client
// reads its node again.
func (ws *watches) connectOrFire(list []setting) error {
	failed, err := ws.connect(list)
	for _, f := range failed {
		if f.why.GetCode() != api.Code_COMPACTED {
			ws.c.warn(refusal{f.why}, "lost a watch of a ZooKeeper client")
		}
		ws.fireBlindly(f.setting)
		err = errors.Join(err, ws.remove(f.path, f.mode))
	}
	return err
}

// fireBlindly tells the client of a change that may have happened.
func (ws *watches) fireBlindly(s setting) {
	if s.mode == onChildren {
		ws.send(childrenChanged, s.path, noRevision)
	} else {
		ws.send(dataChanged, s.path, noRevision)
	}
}

func (ws *watches) send(t eventType, path string, revision uint64) {
	ws.c.out.event(t, path, revision)
	ws.c.traffic.sent.Add(1)
}

// deliverAll sends the events of all changes that have come.
func (ws *watches) deliverAll() error {
	if revision := ws.newest(); revision != 0 {
		return ws.deliver(revision)
	}
	return nil
}

// deliver sends the events up to a revision that this node has, and none after it.
func (ws *watches) deliver(revision uint64) error {
	if err := ws.settle(revision); err != nil {
		return err
	}
	if len(ws.changes) > 0 {
		for _, x := range ws.take(revision) {
			if err := ws.trigger(x); err != nil {
				return err
			}
		}
	}
	ws.c.zxid = max(ws.c.zxid, revision)
	return nil
}

// trigger fires the watches that a change is for.
func (ws *watches) trigger(x change) (err error) {
	if w := ws.paths[x.path]; w != nil {
		w.hidden = !x.readable
	}
	fire := func(t eventType, path string, readable bool, once ...mode) {
		hit, failed := ws.hit(path, x.revision, t != childrenChanged, once)
		if err = errors.Join(err, failed); hit && readable {
			ws.send(t, path, x.revision)
		}
	}
	inParent := func() {
		if parent, _ := znode.Split(x.path); x.path != znode.Root && ws.paths[parent] != nil {
			fire(childrenChanged, parent, !ws.paths[parent].hidden, onChildren)
		}
	}
	if x.deleted {
		fire(nodeDeleted, x.path, x.readable, onData, onChildren)
		inParent()
	}
	if x.created {
		fire(nodeCreated, x.path, x.readable, onData)
		inParent()
	}
	if x.set {
		fire(dataChanged, x.path, x.readable, onData)
	}
	return err
}

// hit reports whether a watch is for an event at a path, and uses up those that fire once. Recursive watches of the
// path and above it count if the event is about the node itself.
func (ws *watches) hit(path string, revision uint64, itself bool, once []mode) (hit bool, err error) {
	due := func(w *watched, m mode) bool { return w != nil && w.after[m] != 0 && w.after[m] < revision }
	w := ws.paths[path]
	hit = due(w, persistent)
	for _, m := range once {
		if !due(w, m) {
			continue
		}
		if hit = true; w.again[m] >= revision {
			w.after[m] = w.again[m]
		} else {
			err = errors.Join(err, ws.remove(path, m))
		}
	}
	for above := path; itself && !hit; above, _ = znode.Split(above) {
		if hit = due(ws.paths[above], recursive); above == znode.Root {
			break
		}
	}
	return hit, err
}

// readConfig returns the data of znode.Config.
func (ws *watches) readConfig() string {
	if text, err := ws.c.members(ws.c.ctx); err == nil {
		ws.config = text
	}
	return ws.config
}

// checkConfig fires the watches of znode.Config if the members have changed, which is in no revision.
func (ws *watches) checkConfig() error {
	if was := ws.config; ws.paths[znode.Config] == nil || ws.readConfig() == was {
		return nil
	}
	hit, err := ws.hit(znode.Config, noRevision, true, []mode{onData})
	if hit {
		ws.send(dataChanged, znode.Config, noRevision)
	}
	return err
}
