package tree

import (
	"slices"
	"strconv"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// Want is how much of a znode must be read.
type Want uint8

// Levels of detail for reading a znode. Each level includes the previous levels.
const (
	WantNode    Want = iota + 1
	WantCounter      // the number of children ever created
	WantCount        // the current number of children, which completes the Stat
	WantNames        // the names of the children
)

// Wants is a set of znodes to read. The zero value is empty.
type Wants struct {
	pathsInOrder []string
	byPath       map[string]Want
}

// Add adds a znode to the set. It ignores invalid paths and system znodes, which have no key.
func (w *Wants) Add(path string, want Want) {
	if !znode.Valid(path) || znode.InSystem(path) {
		return
	}
	if w.byPath == nil {
		w.byPath = map[string]Want{}
	}
	if w.byPath[path] == 0 {
		w.pathsInOrder = append(w.pathsInOrder, path)
	}
	w.byPath[path] = max(w.byPath[path], want)
}

// Ranges returns the ranges that must be read at one revision.
func (w *Wants) Ranges() (list []*api.RangeRequest) {
	for _, path := range w.pathsInOrder {
		list = append(list, &api.RangeRequest{Key: []byte(znode.Key(path))})
		if want := w.byPath[path]; want >= WantCounter {
			children := znode.Children(path)
			list = append(list, &api.RangeRequest{Key: []byte(children)})
			if want >= WantCount {
				list = append(list, &api.RangeRequest{
					Key:       []byte(children),
					RangeEnd:  []byte(znode.End(children)),
					CountOnly: want == WantCount,
					KeysOnly:  true,
					NoCount:   want == WantNames,
				})
			}
		}
	}
	return list
}

// View is a snapshot of some znodes at one revision.
type View struct {
	Revision uint64
	entries  map[string]*Entry
}

// Entry is the state of one path in a view.
type Entry struct {
	Node     *znode.Node // nil if the znode does not exist
	Names    []string    // the names of the children
	Children int
	Created  uint64 // how many children were ever created
	Pzxid    uint64 // the revision that last changed the children; 0 stands for the pending transaction

	record          znode.Record
	counterRevision uint64 // the revision that last wrote the child counter; 0 if there is no counter
}

// RecordOf converts a key-value pair from the API. nil becomes the zero Record, which stands for a missing key.
func RecordOf(kv *api.KeyValue) znode.Record {
	return znode.Record{
		Value:   kv.GetValue(),
		Create:  kv.GetCreateRevision(),
		Mod:     kv.GetModRevision(),
		Version: kv.GetVersion(),
		Session: kv.GetSession(),
	}
}

// View builds a view from the responses to the requests that Ranges returned.
func (w *Wants) View(revision uint64, responses []*api.RangeResponse) *View {
	v := &View{Revision: revision, entries: make(map[string]*Entry, len(w.pathsInOrder))}
	next := func() (r *api.RangeResponse) {
		r, responses = responses[0], responses[1:]
		return r
	}
	for _, path := range w.pathsInOrder {
		e := &Entry{}
		if kvs := next().GetKvs(); len(kvs) > 0 {
			e.record = RecordOf(kvs[0])
			e.Node = znode.Of(e.record)
		} else if path == znode.Root {
			e.Node = builtInNode(znode.Open())
		}
		if w.byPath[path] >= WantCounter {
			e.readCounter(next())
		}
		if w.byPath[path] >= WantCount {
			e.readChildren(path, next(), w.byPath[path] == WantNames)
		}
		v.entries[path] = e
	}
	return v
}

func (e *Entry) readCounter(r *api.RangeResponse) {
	for _, kv := range r.GetKvs() {
		e.counterRevision = kv.GetModRevision()
		e.Created, _ = strconv.ParseUint(string(kv.GetValue()), 10, 64) // the store rejects increments of a counter that is not a number
	}
	if e.Node != nil {
		e.Pzxid = max(e.counterRevision, e.Node.Czxid)
	}
}

func (e *Entry) readChildren(path string, r *api.RangeResponse, names bool) {
	if names {
		prefix := len(znode.Children(path))
		for _, kv := range r.GetKvs() {
			if name := kv.GetKey()[prefix:]; len(name) > 0 && !slices.Contains(name, '/') {
				e.Names = append(e.Names, string(name))
			}
		}
		e.Children = len(e.Names)
	} else {
		e.Children = int(r.GetCount())
		if e.counterRevision != 0 {
			e.Children--
		}
	}
	if path == znode.Root {
		e.Names, e.Children = append(e.Names, znode.System[1:]), e.Children+1
	}
}

// builtInNode returns a znode that exists in every tree from revision 1, such as the root.
func builtInNode(acl znode.ACL) *znode.Node {
	return &znode.Node{Data: []byte{}, ACL: acl, Czxid: 1, Mzxid: 1}
}

// Get returns the entry for a path. A path that was not read is reported as missing.
func (v *View) Get(path string) *Entry {
	if e := v.entries[path]; e != nil {
		return e
	}
	readable := znode.ACL{{Perms: znode.Read, Scheme: znode.World, ID: "anyone"}}
	switch path {
	case znode.System:
		return &Entry{Node: builtInNode(readable), Names: []string{"config", "quota"}, Children: 2, Pzxid: 1}
	case znode.Config, znode.Quota:
		return &Entry{Node: builtInNode(readable), Pzxid: 1}
	}
	return &Entry{}
}

// Stat is ZooKeeper's metadata of a znode.
type Stat struct {
	Czxid, Mzxid, Pzxid         uint64
	Ctime, Mtime                int64
	Version, Cversion, Aversion int32
	Owner                       uint64
	Length, Children            int32
}

// Stat returns the znode's metadata. The znode must exist, and the view must have read its number of children ([WantCount] or
// [WantNames]).
func (e *Entry) Stat() Stat {
	n := e.Node
	return Stat{
		Czxid: n.Czxid, Mzxid: n.Mzxid, Pzxid: e.Pzxid, Ctime: n.Created, Mtime: n.Changed, Version: n.Version, Aversion: n.ACLVersion,
		// A deleted child counts twice: its creation and its deletion. Computing Cversion this way covers children deleted by
		// session expiry, which does not write the counter.
		Cversion: int32(2*e.Created) - int32(e.Children),
		Owner:    n.Owner, Length: int32(len(n.Data)), Children: int32(e.Children),
	}
}

// Due reports whether a container or TTL znode has expired at time now, in Unix milliseconds.
func (e *Entry) Due(now int64) bool {
	n := e.Node
	return n != nil && e.Children == 0 && ((n.Container && e.Created > 0) || (n.TTL > 0 && now-n.Changed > n.TTL))
}
