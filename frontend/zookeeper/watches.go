package zookeeper

import (
	"fmt"
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// Limits on the number of watches, and on the total bytes of their paths.
const (
	maxWatches, maxWatchBytes         = 250_000, 128 << 20   // per connection
	maxNodeWatches, maxNodeWatchBytes = 2_000_000, 512 << 20 // for all connections of a node together
)

// limitError ends a connection in place of an error response. Caches such as Curator's TreeCache skip a znode whose
// read fails, and then report that they are complete. Every client reports a lost connection.
type limitError string

func (e limitError) Error() string { return string(e) }

// watchUsage counts watches against the limits.
type watchUsage struct{ count, bytes atomic.Int64 }

// add adjusts the usage for an added (sign 1) or removed (sign -1) watch, and reports whether the usage is within the limits.
func (u *watchUsage) add(path string, sign, maxCount, maxBytes int64) bool {
	count, bytes := u.count.Add(sign), u.bytes.Add(sign*int64(len(path)))
	return count <= maxCount && bytes <= maxBytes
}

// watchMode is a kind of watch.
type watchMode int

const (
	dataWatch       watchMode = iota // fires once, when the znode is created, set or deleted
	childWatch                       // fires once, when a child is created or deleted, or the znode is deleted
	persistentWatch                  // fires for data and child events, until it is removed
	recursiveWatch                   // fires for data events of the znode and all its descendants, until it is removed
	numWatchModes
)

// pathWatches holds one connection's watches on one path, indexed by watchMode.
type pathWatches struct {
	// A watch fires for changes after afterRevision; 0 means that the watch is not set. A client may set a one-time watch again
	// before an earlier change has been delivered. The watch then stays set for changes after renewedAtRevision.
	afterRevision, renewedAtRevision [numWatchModes]uint64
	authorizedEpoch                  [numWatchModes]uint64 // the permission epoch in which the client was last allowed to have the watch

	denyingACL  znode.ACL // the znode's ACL if it did not let the client read the children; otherwise nil
	aclRevision uint64    // the revision at which hiddenBy was determined
}

// connWatches holds the watches of one connection. A watch is set in three steps, so that it misses no change:
//
//  1. subscribe starts collecting the changes of its path.
//  2. The caller reads the znode, which also checks the client's permission.
//  3. add sets the watch for the changes after the revision of that read, or unsubscribeUnused undoes step 1.
type connWatches struct {
	conn            *conn
	inbox           *changeInbox // nil until the first watch
	paths           map[string]*pathWatches
	usage           watchUsage
	identityChanges uint64 // how often the connection has changed its identity
	permissionEpoch uint64 // rises whenever the client may have lost a permission; see updateEpoch
	lastConfig      string // the data of znode.Config as the client last read it
}

func newWatches(c *conn) *connWatches { return &connWatches{conn: c, paths: map[string]*pathWatches{}} }

// ready returns a channel that is signalled when changes are waiting for deliverAll.
func (ws *connWatches) ready() <-chan struct{} {
	if ws.inbox == nil {
		return nil
	}
	return ws.inbox.ready
}

// updateEpoch reads the current permission epoch. It must precede the request that checks a permission.
func (ws *connWatches) updateEpoch() {
	at := ws.conn.local.NodeStatus()
	ws.permissionEpoch = at.PermissionChanges + at.Restrictions + ws.identityChanges
}

// subscribe starts collecting changes for watches that may be added.
func (ws *connWatches) subscribe(list []watchKey) {
	if len(list) == 0 {
		return
	}
	if ws.inbox == nil {
		ws.inbox = ws.conn.notifier.addInbox(ws.conn.systemClient(), ws.conn.cancel)
	}
	ws.updateEpoch()
	for _, k := range list {
		ws.inbox.subscribe(k)
	}
}

// unsubscribeUnused undoes subscribe for the watches that were not added.
func (ws *connWatches) unsubscribeUnused(list []watchKey) {
	for _, k := range list {
		if !ws.has(k) {
			ws.inbox.unsubscribe(k)
		}
	}
}

func (ws *connWatches) has(k watchKey) bool {
	w := ws.paths[k.path]
	return w != nil && w.afterRevision[k.mode] != 0
}

// add sets a subscribed watch for the changes after a revision. Its error ends the connection.
func (ws *connWatches) add(k watchKey, after uint64, hiddenBy znode.ACL) error {
	w := ws.paths[k.path]
	if w == nil {
		w = &pathWatches{}
		ws.paths[k.path] = w
	}
	w.denyingACL, w.aclRevision = hiddenBy, after
	w.renewedAtRevision[k.mode], w.authorizedEpoch[k.mode] = after, ws.permissionEpoch
	if w.afterRevision[k.mode] != 0 {
		return nil
	}
	w.afterRevision[k.mode] = after
	return ws.updateUsage(k.path, 1)
}

// updateUsage accounts for an added (sign 1) or removed (sign -1) watch, and returns an error if a watch limit is exceeded.
func (ws *connWatches) updateUsage(path string, sign int64) error {
	const advice = "use a recursive watch, or watch fewer znodes"
	connOK := ws.usage.add(path, sign, maxWatches, maxWatchBytes)
	nodeOK := ws.conn.watchUsage.add(path, sign, maxNodeWatches, maxNodeWatchBytes)
	switch {
	case !connOK:
		return limitError(fmt.Sprintf("the connection has too many watches (limit %d, with %d MiB of paths): %s",
			maxWatches, maxWatchBytes>>20, advice))
	case !nodeOK:
		return limitError(fmt.Sprintf("this node has too many watches (limit %d, with %d MiB of paths): %s",
			maxNodeWatches, maxNodeWatchBytes>>20, advice))
	}
	return nil
}

// remove removes a watch that exists.
func (ws *connWatches) remove(k watchKey) {
	w := ws.paths[k.path]
	w.afterRevision[k.mode] = 0
	if w.afterRevision == [numWatchModes]uint64{} {
		delete(ws.paths, k.path)
	}
	ws.inbox.unsubscribe(k)
	_ = ws.updateUsage(k.path, -1) // an exceeded limit was already reported when the watch was added
}

// close removes all watches.
func (ws *connWatches) close() {
	for path, w := range ws.paths {
		for m := range numWatchModes {
			if w.afterRevision[m] != 0 {
				ws.remove(watchKey{path, m})
			}
		}
	}
	if ws.inbox != nil {
		ws.conn.notifier.removeInbox(ws.inbox)
	}
}

// authorize returns an error unless the client may read all keys whose changes the watches reveal.
func (ws *connWatches) authorize(list ...watchKey) error {
	q := &api.TxnRequest{Cell: ws.conn.cell, Serializable: true}
	read := func(key, end string) {
		r := &api.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Limit: 1, KeysOnly: true, NoCount: true}
		q.Success = append(q.Success, &api.Op{Op: &api.Op_Range{Range: r}})
	}
	for _, k := range list {
		if znode.InSystem(k.path) {
			continue
		}
		read(znode.Key(k.path), "")
		if k.mode == recursiveWatch {
			read(znode.Below(k.path), znode.End(znode.Below(k.path)))
		} else if k.mode != dataWatch {
			read(znode.Children(k.path), znode.End(znode.Children(k.path)))
		}
	}
	q.Large = len(q.Success) > store.MaxOps
	_, err := callCell[*api.TxnResponse](ws.conn.ctx, ws.conn.cellClient, q)
	return err
}

// fireUnconditionally sends a watch's event when it is unknown whether the znode has changed.
func (ws *connWatches) fireUnconditionally(k watchKey) {
	if k.mode == childWatch {
		ws.sendEvent(childrenChanged, k.path, noRevision)
	} else {
		ws.sendEvent(dataChanged, k.path, noRevision)
	}
}

func (ws *connWatches) sendEvent(t eventType, path string, revision uint64) {
	ws.conn.out.writeEvent(t, path, revision)
	ws.conn.stats.sent.Add(1)
}

// deliverAll sends the watch events for all queued changes.
func (ws *connWatches) deliverAll() error {
	if ws.inbox == nil {
		return nil
	}
	if revision := ws.inbox.lastQueuedRevision(); revision != 0 {
		return ws.deliverUpTo(revision)
	}
	return nil
}

// deliverUpTo sends all watch events up to revision, and none after it. This node must already have applied the revision. An
// error closes the connection.
func (ws *connWatches) deliverUpTo(revision uint64) error {
	if len(ws.paths) > 0 || (ws.inbox != nil && ws.inbox.lastQueuedRevision() != 0) {
		list, err := ws.inbox.takeUpTo(ws.conn.ctx, revision)
		if err != nil {
			return err
		}
		if len(list) > 0 {
			ws.updateEpoch()
		}
		for _, x := range list {
			if err := ws.trigger(x); err != nil {
				return err
			}
		}
	}
	ws.conn.zxid = max(ws.conn.zxid, revision)
	return nil
}

// trigger fires the watches that match a znode change.
func (ws *connWatches) trigger(x *znodeChange) (err error) {
	readable := x.acl.Allows(ws.conn.digests, znode.Read)
	if w := ws.paths[x.path]; w != nil && x.revision > w.aclRevision { // an older change may have an outdated ACL
		w.denyingACL, w.aclRevision = nil, x.revision
		if !readable {
			w.denyingACL = x.acl
		}
	}
	fire := func(t eventType, path string, visible bool, once ...watchMode) {
		if err == nil {
			err = ws.fire(t, path, x.revision, visible, once...)
		}
	}
	inParent := func() {
		if parent, _ := znode.Split(x.path); x.path != znode.Root && ws.paths[parent] != nil {
			acl := ws.paths[parent].denyingACL // a later addauth may have satisfied it
			fire(childrenChanged, parent, acl == nil || acl.Allows(ws.conn.digests, znode.Read), childWatch)
		}
	}
	if x.deleted {
		fire(nodeDeleted, x.path, readable, dataWatch, childWatch)
		inParent()
	}
	if x.created {
		fire(nodeCreated, x.path, readable, dataWatch)
		inParent()
	}
	if x.dataSet {
		fire(dataChanged, x.path, readable, dataWatch)
	}
	return err
}

// fire sends an event if a watch is set for it, and uses up the one-time watches of the given modes. An event that the
// znode's ACL hides is not sent. If the client has lost the permission for a watch, fire returns an error.
func (ws *connWatches) fire(t eventType, path string, revision uint64, visible bool, once ...watchMode) error {
	due := make([]watchKey, 0, numWatchModes)
	consider := func(k watchKey) {
		if ws.has(k) && ws.paths[k.path].afterRevision[k.mode] < revision {
			due = append(due, k)
		}
	}
	consider(watchKey{path, persistentWatch})
	for _, m := range once {
		consider(watchKey{path, m})
	}
	for above := path; t != childrenChanged && len(due) == 0; above, _ = znode.Split(above) {
		consider(watchKey{above, recursiveWatch})
		if above == znode.Root {
			break
		}
	}
	for _, k := range due {
		w := ws.paths[k.path]
		if w.authorizedEpoch[k.mode] != ws.permissionEpoch {
			if err := ws.authorize(k); err != nil {
				// The error is not wrapped, so that it closes the connection and is not sent as a request's response.
				return fmt.Errorf("the watch of %q has ended: %v", k.path, err)
			}
			w.authorizedEpoch[k.mode] = ws.permissionEpoch
		}
		switch {
		case k.mode == persistentWatch || k.mode == recursiveWatch:
		case w.renewedAtRevision[k.mode] >= revision:
			w.afterRevision[k.mode] = w.renewedAtRevision[k.mode]
		default:
			ws.remove(k)
		}
	}
	if len(due) > 0 && visible {
		ws.sendEvent(t, path, revision)
	}
	return nil
}

// readConfig returns the data of znode.Config.
func (ws *connWatches) readConfig() string {
	if text, err := ws.conn.readMembership(ws.conn.ctx); err == nil {
		ws.lastConfig = text
	}
	return ws.lastConfig
}

// checkConfig fires the watches on znode.Config if the cluster membership has changed. It must poll, because membership changes
// have no revision.
func (ws *connWatches) checkConfig() error {
	if was := ws.lastConfig; ws.paths[znode.Config] == nil || ws.readConfig() == was {
		return nil
	}
	return ws.fire(dataChanged, znode.Config, noRevision, true, dataWatch)
}
