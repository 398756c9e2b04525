package zookeeper

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// maxQueuedChanges limits the changes that wait for one client. Beyond the limit the connection is closed, and the client
// reconnects and sets its watches again.
const maxQueuedChanges = 1 << 18

// znodeChange describes how one revision changed a znode. All connections share the value, so it is never modified.
type znodeChange struct {
	revision uint64
	path     string
	acl      znode.ACL // after the change, or before a deletion
	// A znode that is deleted and created in one revision has both flags.
	deleted, created, dataSet bool
	aclChanged                bool
}

// changeFromEvent converts a watch event from the cell. It returns nil if the key is not a znode.
func changeFromEvent(e *api.WatchEvent) *znodeChange {
	path, ok := znode.PathOf(string(e.GetKv().GetKey()))
	if !ok {
		return nil
	}
	x := &znodeChange{revision: e.GetKv().GetModRevision(), path: path, deleted: e.GetDeleted()}
	if x.deleted {
		x.acl = znode.Of(tree.RecordOf(e.GetPrev())).ACL
		return x
	}
	n := znode.Of(tree.RecordOf(e.GetKv()))
	x.acl, x.created = n.ACL, n.Czxid == x.revision
	x.deleted, x.dataSet = x.created && e.GetPrev() != nil, !x.created && n.Mzxid == x.revision
	x.aclChanged = !slices.Equal(n.ACL, znode.Of(tree.RecordOf(e.GetPrev())).ACL)
	return x
}

// watchKey identifies a watch within a connection.
type watchKey struct {
	path string
	mode watchMode
}

// watchNotifier passes changes of znodes to the connections whose watches they affect. The node has a single watch of the
// cell for all connections, so a watch costs one map entry, and a write wakes only the connections that need it.
type watchNotifier struct {
	mu          sync.Mutex  // also guards all feeds and inboxes
	currentFeed *changeFeed // nil: no connection has set a watch, or the last feed has failed
}

// changeFeed is the node's watch on all znodes in the cell, together with its subscribers.
type changeFeed struct {
	mu     *sync.Mutex // points to watchNotifier.mu
	cancel context.CancelFunc
	done   chan struct{} // closed when run has returned

	inboxes     map[*changeInbox]struct{}
	subscribers map[watchKey]map[*changeInbox]struct{}

	stream             *coordinator.LocalStream // nil until the cell has started the watch
	dispatchedRevision uint64                   // all changes up to this revision are in the inboxes
	awaitedRevision    uint64                   // the highest revision that a connection has waited for
	progressRequested  bool                     // a progress request to the cell is in flight
	advanced           chan struct{}            // closed when dispatchedRevision advances; nil if nobody is waiting
}

// changeInbox queues the znode changes for one connection, in revision order.
type changeInbox struct {
	feed      *changeFeed
	closeConn func(error)
	ready     chan struct{} // signalled when changes are added
	changes   []*znodeChange
}

// addInbox returns a new inbox. The first inbox starts the feed, which runs under the frontend's own identity.
func (n *watchNotifier) addInbox(own cellClient, fail func(error)) *changeInbox {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.currentFeed == nil {
		ctx, cancel := context.WithCancel(context.Background())
		f := &changeFeed{
			mu: &n.mu, cancel: cancel, done: make(chan struct{}), dispatchedRevision: own.local.NodeStatus().Revision,
			inboxes: map[*changeInbox]struct{}{}, subscribers: map[watchKey]map[*changeInbox]struct{}{},
		}
		n.currentFeed = f
		go func(from uint64) {
			defer close(f.done)
			n.abortFeed(f, f.run(ctx, own, from))
		}(f.dispatchedRevision + 1)
	}
	in := &changeInbox{feed: n.currentFeed, closeConn: fail, ready: make(chan struct{}, 1)}
	in.feed.inboxes[in] = struct{}{}
	return in
}

// removeInbox removes an inbox that has no subscriptions. The last inbox stops the feed.
func (n *watchNotifier) removeInbox(in *changeInbox) {
	f := in.feed
	n.mu.Lock()
	delete(f.inboxes, in)
	last := len(f.inboxes) == 0
	if last && n.currentFeed == f {
		n.currentFeed = nil
	}
	n.mu.Unlock()
	if last {
		f.cancel()
		<-f.done
	}
}

// abortFeed ends the connections of a feed that has stopped. Their clients reconnect and set their watches again.
func (n *watchNotifier) abortFeed(f *changeFeed, reason error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.currentFeed == f {
		n.currentFeed = nil
	}
	for in := range f.inboxes {
		in.closeConn(fmt.Errorf("the node's watch of znodes has ended: %w", reason))
	}
}

// run dispatches znode changes starting at revision from, until ctx is cancelled or the watch fails.
func (f *changeFeed) run(ctx context.Context, own cellClient, from uint64) error {
	q := &api.WatchRequest{Key: []byte(znode.Keys), RangeEnd: []byte(znode.End(znode.Keys)), FromRevision: from, Prev: true}
	return own.runWatch(ctx, q, func(stream *coordinator.LocalStream, r *api.Response) (done bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, e := range r.GetWatch().GetEvents() {
			if x := changeFromEvent(e); x != nil {
				f.dispatch(x)
			}
		}
		if revision := r.GetWatch().GetRevision(); revision > f.dispatchedRevision {
			f.dispatchedRevision = revision
			if f.advanced != nil {
				close(f.advanced)
				f.advanced = nil
			}
		}
		f.stream, f.progressRequested = stream, f.progressRequested && r.GetId() != 0
		f.requestProgress()
		return false
	})
}

// requestProgress asks the cell for the watch's progress if a connection is waiting for a later revision. That revision may have
// changed no znode, in which case no event would report it.
func (f *changeFeed) requestProgress() {
	if f.stream != nil && !f.progressRequested && f.awaitedRevision > f.dispatchedRevision {
		f.progressRequested = true
		f.stream.RequestProgress()
	}
}

// dispatch adds a change to the inboxes whose watches it can fire. Child watches also get changes to their znode's ACL, because
// the ACL decides whether the client may see their events.
func (f *changeFeed) dispatch(x *znodeChange) {
	notify := func(path string, modes ...watchMode) {
		for _, m := range modes {
			for in := range f.subscribers[watchKey{path, m}] {
				in.add(x)
			}
		}
	}
	structural := x.created || x.deleted
	if structural || x.aclChanged {
		notify(x.path, childWatch, persistentWatch)
	}
	if parent, _ := znode.Split(x.path); structural && x.path != znode.Root {
		notify(parent, childWatch, persistentWatch)
	}
	if structural || x.dataSet {
		notify(x.path, dataWatch, persistentWatch, recursiveWatch)
		for above := x.path; above != znode.Root; {
			above, _ = znode.Split(above)
			notify(above, recursiveWatch)
		}
	}
}

// add queues a change once, however many watches of the connection it affects. The caller holds the lock.
func (in *changeInbox) add(x *znodeChange) {
	switch n := len(in.changes); {
	case n > 0 && in.changes[n-1] == x:
	case n >= maxQueuedChanges:
		in.closeConn(errTooManyChanges)
	default:
		in.changes = append(in.changes, x)
		select {
		case in.ready <- struct{}{}:
		default:
		}
	}
}

var errTooManyChanges = limitError(fmt.Sprintf("the client reads its watch events too slowly: more than %d are queued", maxQueuedChanges))

// subscribe starts delivering the changes for a watch to the inbox. The inbox gets every change that is not visible to a read
// started after this call.
func (in *changeInbox) subscribe(k watchKey) {
	f := in.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.subscribers[k] == nil {
		f.subscribers[k] = map[*changeInbox]struct{}{}
	}
	f.subscribers[k][in] = struct{}{}
}

// unsubscribe undoes subscribe. Changes that are queued stay.
func (in *changeInbox) unsubscribe(k watchKey) {
	f := in.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers[k], in)
	if len(f.subscribers[k]) == 0 {
		delete(f.subscribers, k)
	}
}

// lastQueuedRevision returns the revision of the last queued change, or 0 if there is none.
func (in *changeInbox) lastQueuedRevision() uint64 {
	in.feed.mu.Lock()
	defer in.feed.mu.Unlock()
	if len(in.changes) == 0 {
		return 0
	}
	return in.changes[len(in.changes)-1].revision
}

// takeUpTo waits until the inbox has all changes up to revision, and removes and returns them. This node must already have
// applied the revision.
func (in *changeInbox) takeUpTo(ctx context.Context, revision uint64) ([]*znodeChange, error) {
	f := in.feed
	f.mu.Lock()
	for f.dispatchedRevision < revision {
		if f.advanced == nil {
			f.advanced = make(chan struct{})
		}
		advanced := f.advanced
		f.awaitedRevision = max(f.awaitedRevision, revision)
		f.requestProgress()
		f.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		f.mu.Lock()
	}
	defer f.mu.Unlock()
	if ctx.Err() != nil { // the inbox may have overflowed
		return nil, context.Cause(ctx)
	}
	n := sort.Search(len(in.changes), func(i int) bool { return in.changes[i].revision > revision })
	list := in.changes[:n:n]
	in.changes = in.changes[n:]
	if len(in.changes) == 0 {
		in.changes = nil
	}
	return list, nil
}
