package zookeeper

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/zookeeper/tree"
	"github.com/conch-lock/conch/zookeeper/znode"
)

const (
	// maxStarting is how many feeds are asked for before their answers are awaited.
	maxStarting = 128
	// maxChanges is how many changes may wait for a client. Then its connection ends, and it sets its watches anew.
	maxChanges = 1 << 18
)

// feed is a watch of the cell, on the key of a node or on the keys under a prefix.
type feed struct {
	id       uint64
	key, end string
	after    uint64 // it has the changes after this revision
	started  bool
	refusal  *api.Error // why it has not started
}

// change is what has happened to a node.
type change struct {
	revision uint64
	path     string
	feed     uint64 // the id of one that has brought it
	// A change of the ACL has none of these. A node that is deleted and created in one revision has both.
	deleted, created, set bool
	readable              bool // the node's ACL lets the client read it
}

// feeds bring the changes that the watches of a connection need, in the order of their revisions. The cell keeps that
// order only within each feed.
type feeds struct {
	c      *conn
	byID   map[uint64]*feed
	lastID uint64

	starting   int  // feeds that the cell has not answered yet
	confirming bool // the cell is asked how far the feeds are
	complete   uint64
	changes    []change // that have not been taken, of which there are all up to complete
}

// start asks for a feed. Whether that worked is known after settle.
func (fs *feeds) start(f *feed) error {
	if fs.starting >= maxStarting {
		if err := fs.c.await(func() bool { return fs.starting == 0 }); err != nil {
			return err
		}
	}
	fs.lastID = max(fs.lastID, attachID) + 1
	f.id, f.started, f.refusal = fs.lastID, false, nil
	fs.byID[f.id] = f
	fs.starting++
	q := &api.WatchRequest{Cell: fs.c.cell, Key: []byte(f.key), RangeEnd: []byte(f.end), FromRevision: f.after + 1, Prev: true}
	return fs.c.stream.Send(fs.c.ctx, &api.Request{Id: f.id, Op: &api.Request_Watch{Watch: q}})
}

// stop ends a feed that has been answered.
func (fs *feeds) stop(f *feed) error {
	delete(fs.byID, f.id)
	if !f.started {
		return nil
	}
	return fs.c.stream.Send(fs.c.ctx, &api.Request{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{Watch: f.id}}})
}

// receive takes a response of the stream.
func (fs *feeds) receive(r *api.Response) error {
	w, f := r.GetWatch(), fs.byID[r.GetId()]
	switch {
	case r.GetId() == 0 && w != nil:
		fs.confirming, fs.complete = false, w.GetRevision()
		return nil
	case f == nil:
		return nil
	case r.GetError() != nil && f.started:
		return errors.New("a watch has ended: " + r.GetError().GetMessage())
	case r.GetError() != nil:
		fs.starting--
		f.refusal = r.GetError()
		delete(fs.byID, f.id)
		return nil
	case w.GetStarted():
		fs.starting--
		f.started, fs.complete = true, min(fs.complete, f.after)
	}
	for _, e := range w.GetEvents() {
		fs.note(f, e)
	}
	if len(fs.byID) == 1 { // what one feed says of itself is true of all
		fs.complete = max(fs.complete, w.GetRevision())
	}
	if len(fs.changes) > maxChanges {
		return fmt.Errorf("more than %d changes are queued for the client", maxChanges)
	}
	return nil
}

// note adds the change of a key, if it is that of a node.
func (fs *feeds) note(f *feed, e *api.WatchEvent) {
	path, ok := znode.PathOf(string(e.GetKv().GetKey()))
	if !ok {
		return
	}
	x := change{revision: e.GetKv().GetModRevision(), path: path, feed: f.id, deleted: e.GetDeleted()}
	var n *znode.Node
	if x.deleted {
		n = znode.Of(tree.RecordOf(e.GetPrev()))
	} else {
		n = znode.Of(tree.RecordOf(e.GetKv()))
		x.created = n.Czxid == x.revision
		x.deleted, x.set = x.created && e.GetPrev() != nil, !x.created && n.Mzxid == x.revision
	}
	x.readable = n.ACL.Allows(fs.c.digests, znode.Read)
	fs.changes = append(fs.changes, x)
}

// settle waits until all feeds are answered, and have all changes up to a revision that this node has.
func (fs *feeds) settle(revision uint64) error {
	for fs.starting > 0 || len(fs.byID) > 0 && fs.complete < revision {
		if fs.starting == 0 {
			fs.confirming = true
			fs.c.stream.Confirm()
		}
		if err := fs.c.await(func() bool { return fs.starting == 0 && !fs.confirming }); err != nil {
			return err
		}
	}
	return nil
}

// take returns the changes up to a revision that has been settled, in order and each once.
func (fs *feeds) take(revision uint64) (list []change) {
	slices.SortStableFunc(fs.changes, func(a, b change) int { return cmp.Compare(a.revision, b.revision) })
	type id struct {
		revision uint64
		path     string
	}
	seen, n := map[id]bool{}, 0
	for ; n < len(fs.changes) && fs.changes[n].revision <= revision; n++ {
		if x := fs.changes[n]; !seen[id{x.revision, x.path}] {
			seen[id{x.revision, x.path}], list = true, append(list, x)
		}
	}
	fs.changes = slices.Clone(fs.changes[n:])
	for rest := list; len(rest) > 0; rest = rest[n:] {
		mixed := false
		for n = 1; n < len(rest) && rest[n].revision == rest[0].revision; n++ {
			mixed = mixed || rest[n].feed != rest[0].feed
		}
		if mixed {
			turns := fs.turns(rest[0].revision)
			slices.SortStableFunc(rest[:n], func(a, b change) int { return cmp.Compare(turns[znode.Key(a.path)], turns[znode.Key(b.path)]) })
		}
	}
	return list
}

// turns returns the order in which a revision has changed its keys. Writes that a client has sent ahead share a
// revision, and only a feed of all keys shows their order. It is empty if the history is gone.
func (fs *feeds) turns(revision uint64) map[string]int {
	c, turns := fs.c, map[string]int{}
	all := c.local.Stream(c.own)
	defer all.Close()
	q := &api.WatchRequest{Cell: c.cell, Key: []byte(znode.Keys), RangeEnd: []byte(znode.End(znode.Keys)), FromRevision: revision}
	for over := all.Send(c.ctx, &api.Request{Id: 1, Op: &api.Request_Watch{Watch: q}}) != nil; !over; {
		list, ended := all.Receive(c.ctx)
		over = ended != nil
		for _, r := range list {
			for _, e := range r.GetWatch().GetEvents() {
				if e.GetKv().GetModRevision() == revision {
					turns[string(e.GetKv().GetKey())] = len(turns)
				}
			}
			over = over || r.GetError() != nil || r.GetWatch().GetRevision() >= revision
		}
	}
	return turns
}

// newest returns the highest revision of the changes that wait; 0: none does.
func (fs *feeds) newest() (revision uint64) {
	for _, x := range fs.changes {
		revision = max(revision, x.revision)
	}
	return revision
}
