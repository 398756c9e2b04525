package zookeeper

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// addWatch serves an addWatch request, which sets a persistent or a persistent recursive watch.
func (ws *connWatches) addWatch(q *request) error {
	if !znode.Valid(q.path) || (q.watchType != 0 && q.watchType != 1) {
		return tree.BadArguments
	}
	list := []watchKey{{q.path, persistentWatch + watchMode(q.watchType)}}
	ws.subscribe(list)
	defer ws.unsubscribeUnused(list)
	view, err := ws.readWatchedNodes(list)
	if err == nil {
		err = ws.add(list[0], view.Revision, ws.denyingACL(view.Get(q.path)))
	}
	if err == nil {
		err = ws.deliverUpTo(view.Revision)
	}
	if err == nil {
		ws.conn.respond(q.xid, tree.OK, func(e *responseEncoder) { e.Int(0) })
	}
	return err
}

// readWatchedNodes authorizes watches, and reads their znodes.
func (ws *connWatches) readWatchedNodes(list []watchKey) (*tree.View, error) {
	if err := ws.authorize(list...); err != nil {
		return nil, err
	}
	var wants tree.Wants
	for _, k := range list {
		if k.mode == childWatch {
			wants.Add(k.path, tree.WantCounter)
		} else {
			wants.Add(k.path, tree.WantNode)
		}
	}
	return ws.conn.readView(ws.conn.ctx, &wants, readOptions{allowPaging: true})
}

// denyingACL returns the ACL of a znode if it keeps the client from reading the znode, and otherwise nil.
func (ws *connWatches) denyingACL(e *tree.Entry) znode.ACL {
	if e.Node == nil || e.Node.ACL.Allows(ws.conn.digests, znode.Read) {
		return nil
	}
	return e.Node.ACL
}

// watcherTypes maps ZooKeeper's WatcherType numbers to the watch modes that they select.
var watcherTypes = map[int32][]watchMode{
	1: {childWatch}, 2: {dataWatch}, 3: {dataWatch, childWatch, persistentWatch, recursiveWatch}, 4: {persistentWatch}, 5: {recursiveWatch},
}

// removeWatches serves checkWatches and removeWatches. Both report whether the path has a watch of the given type, and
// removeWatches also removes the watch.
func (ws *connWatches) removeWatches(q *request) error {
	if watcherTypes[q.watchType] == nil {
		return tree.BadArguments
	}
	if err := ws.deliverUpTo(max(ws.conn.zxid, ws.conn.local.NodeStatus().Revision)); err != nil {
		return err
	}
	code := tree.NoWatcher
	for _, m := range watcherTypes[q.watchType] {
		if k := (watchKey{q.path, m}); ws.has(k) {
			code = tree.OK
			if q.op == opRemoveWatches {
				ws.remove(k)
			}
		}
	}
	ws.conn.respond(q.xid, code, nil)
	return nil
}

// Indexes of the path lists in a setWatches request.
const (
	dataList = iota
	existList
	childList
	persistentList
	recursiveList
)

// setWatches restores the watches that a client had on its previous connection. A one-time watch fires immediately if the client
// has missed its event.
func (ws *connWatches) setWatches(q *request) error {
	for list, paths := range q.watchedPaths {
		m := [...]watchMode{
			dataList:       dataWatch,
			existList:      dataWatch,
			childList:      childWatch,
			persistentList: persistentWatch,
			recursiveList:  recursiveWatch,
		}[list]
		var keys []watchKey
		for _, path := range paths {
			if znode.Valid(path) {
				keys = append(keys, watchKey{path, m})
			}
		}
		if err := ws.restoreWatches(list, keys, q.lastSeenZxid); err != nil {
			return err
		}
	}
	ws.conn.respond(q.xid, tree.OK, nil)
	return nil
}

// restoreWatches restores the watches in one list of a setWatches request, for a client that has seen all changes up to revision
// seen.
func (ws *connWatches) restoreWatches(list int, keys []watchKey, seen uint64) error {
	ws.subscribe(keys)
	defer ws.unsubscribeUnused(keys)
	var newest uint64
	for part := range slices.Chunk(keys, maxBatchOps) {
		revision, err := ws.restoreWatchBatch(list, part, seen)
		if err != nil {
			return err
		}
		newest = max(newest, revision)
	}
	if list == childList && seen != newest {
		ws.fireForDeletedChildren(slices.DeleteFunc(slices.Clone(keys),
			func(k watchKey) bool { return !ws.has(k) || znode.InSystem(k.path) }), seen, newest)
	}
	return ws.deliverUpTo(newest)
}

// restoreWatchBatch sets or fires each watch according to the current state of its znode, and returns the revision of that
// state. A watch that the client has no permission for fires, so that the client rereads the znode and gets the error.
func (ws *connWatches) restoreWatchBatch(list int, keys []watchKey, seen uint64) (revision uint64, err error) {
	view, err := ws.readWatchedNodes(keys)
	if _, hasCode := toZooKeeperCode(err); hasCode && len(keys) == 1 {
		ws.fireUnconditionally(keys[0])
		return 0, nil
	} else if hasCode {
		for i := range keys {
			at, err := ws.restoreWatchBatch(list, keys[i:i+1], seen)
			if err != nil {
				return 0, err
			}
			revision = max(revision, at)
		}
		return revision, nil
	} else if err != nil {
		return 0, err
	}
	if seen > view.Revision { // the client's zxid comes from a different cluster
		seen = 0
	}
	for _, k := range keys {
		e := view.Get(k.path)
		if t := missedEvent(list, e, seen); t != 0 && !(znode.InSystem(k.path) && e.Node != nil) {
			ws.sendEvent(t, k.path, noRevision)
		} else if err := ws.add(k, view.Revision, ws.denyingACL(e)); err != nil {
			return 0, err
		}
	}
	return view.Revision, nil
}

// fireForDeletedChildren fires the child watches whose znodes lost a child after the revision seen, up to newest. Only
// the history shows children that were deleted with their session. If it cannot be read, all the watches fire.
func (ws *connWatches) fireForDeletedChildren(keys []watchKey, seen, newest uint64) {
	if len(keys) == 0 {
		return
	}
	first, last := znode.Children(keys[0].path), ""
	for _, k := range keys {
		first, last = min(first, znode.Children(k.path)), max(last, znode.End(znode.Children(k.path)))
	}
	parents := map[string]bool{}
	q := &api.WatchRequest{Key: []byte(first), RangeEnd: []byte(last), FromRevision: max(seen, 1) + 1, NoPut: true}
	err := ws.conn.systemClient().runWatch(ws.conn.ctx, q, func(stream *coordinator.LocalStream, r *api.Response) (done bool) {
		if r.GetWatch().GetStarted() {
			stream.RequestProgress()
		}
		for _, e := range r.GetWatch().GetEvents() {
			path, ok := znode.PathOf(string(e.GetKv().GetKey()))
			if !ok || e.GetKv().GetModRevision() > newest {
				continue
			}
			if parent, _ := znode.Split(path); ws.paths[parent] != nil {
				parents[parent] = true
			}
		}
		return r.GetWatch().GetRevision() >= newest
	})
	for _, k := range keys {
		if ws.has(k) && (err != nil || parents[k.path]) {
			ws.fireUnconditionally(k)
			ws.remove(k)
		}
	}
}

// missedEvent returns the event that a watch has missed since revision seen, based on the znode's current state, or 0 if it
// missed none.
func missedEvent(list int, e *tree.Entry, seen uint64) eventType {
	switch n := e.Node; {
	case list == existList && n != nil:
		return nodeCreated
	case (list == dataList || list == childList) && n == nil:
		return nodeDeleted
	case list == dataList && n.Mzxid > seen:
		return dataChanged
	case list == childList && e.Pzxid > seen:
		return childrenChanged
	}
	return 0
}
