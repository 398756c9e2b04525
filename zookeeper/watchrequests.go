package zookeeper

import (
	"slices"

	"github.com/conch-lock/conch/zookeeper/tree"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// addWatch sets a watch that stays.
func (ws *watches) addWatch(q *request) error {
	if !znode.Valid(q.path) || q.kind != 0 && q.kind != 1 {
		return tree.BadArguments
	}
	view, err := ws.lookAt([]string{q.path})
	if err != nil {
		return err
	}
	s := setting{path: q.path, mode: persistent + mode(q.kind), after: view.Revision, hidden: ws.hides(view.Get(q.path))}
	if err := ws.set([]setting{s}, view.Revision); err != nil {
		return err
	}
	ws.c.answer(q.xid, tree.OK, func(e *encoder) { e.Int(0) })
	return nil
}

func (ws *watches) lookAt(paths []string) (*tree.View, error) {
	var wants tree.Wants
	for _, path := range paths {
		wants.Add(path, tree.WantNode)
	}
	return ws.c.look(ws.c.ctx, &wants, lookOptions{paged: true})
}

// hides reports whether the ACL of a node keeps the client from reading it.
func (ws *watches) hides(e *tree.Entry) bool {
	return e.Node != nil && !e.Node.ACL.Allows(ws.c.digests, znode.Read)
}

// watcherTypes has the modes that a client means by each number.
var watcherTypes = map[int32][]mode{
	1: {onChildren}, 2: {onData}, 3: {onData, onChildren, persistent, recursive}, 4: {persistent}, 5: {recursive},
}

// removeWatches answers whether a path has a watch of a kind, and removes it unless the request only checks.
func (ws *watches) removeWatches(q *request) error {
	if watcherTypes[q.kind] == nil {
		return tree.BadArguments
	}
	if err := ws.deliver(max(ws.c.zxid, ws.c.local.Place().Revision)); err != nil {
		return err
	}
	code := tree.NoWatcher
	for _, m := range watcherTypes[q.kind] {
		if w := ws.paths[q.path]; w == nil || w.after[m] == 0 {
			continue
		}
		if code = tree.OK; q.op == opRemoveWatches {
			if err := ws.remove(q.path, m); err != nil {
				return err
			}
		}
	}
	ws.c.answer(q.xid, code, nil)
	return nil
}

// The lists of a setWatches, in their order.
const (
	dataList = iota
	existList
	childList
	persistentList
	recursiveList
)

// setWatches sets the watches that a client had on its last connection. Those that fire once do so now if the client
// has missed their event.
func (ws *watches) setWatches(q *request) error {
	for list, paths := range q.watched {
		paths = slices.DeleteFunc(paths, func(path string) bool { return !znode.Valid(path) })
		for part := range slices.Chunk(paths, maxTogether) {
			if err := ws.resume(list, part, q.seen); err != nil {
				return err
			}
		}
	}
	ws.c.answer(q.xid, tree.OK, nil)
	return nil
}

// resume sets some watches of a list, for a client that knows the tree up to a revision.
func (ws *watches) resume(list int, paths []string, seen uint64) error {
	m := [...]mode{dataList: onData, existList: onData, childList: onChildren, persistentList: persistent, recursiveList: recursive}[list]
	view, err := ws.lookAt(paths)
	if _, answerable := codeOf(err); answerable && len(paths) == 1 {
		ws.fireBlindly(setting{path: paths[0], mode: m})
		return nil
	} else if answerable {
		for i := range paths {
			if err := ws.resume(list, paths[i:i+1], seen); err != nil {
				return err
			}
		}
		return nil
	} else if err != nil {
		return err
	}
	if seen > view.Revision { // it is from another tree
		seen = 0
	}
	var set []setting
	for _, path := range paths {
		e := view.Get(path)
		if t := missed(list, e.Node, seen); t != 0 && !(znode.InSystem(path) && e.Node != nil) {
			ws.send(t, path, noRevision)
			continue
		}
		s := setting{path: path, mode: m, after: view.Revision, hidden: ws.hides(e)}
		if m == onChildren { // only the history shows the children that ended with their sessions
			s.after = max(seen, 1)
		}
		if ws.add(s) {
			set = append(set, s)
		}
	}
	if err := ws.connectOrFire(set); err != nil {
		return err
	}
	return ws.deliver(view.Revision)
}

// missed returns the event that the present state of a node shows a watch to have missed; 0: none.
func missed(list int, n *znode.Node, seen uint64) eventType {
	switch {
	case list == existList && n != nil:
		return nodeCreated
	case (list == dataList || list == childList) && n == nil:
		return nodeDeleted
	case list == dataList && n.Mzxid > seen:
		return dataChanged
	case list == childList && n.Czxid > seen:
		return childrenChanged
	}
	return 0
}
