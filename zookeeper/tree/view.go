package tree

import (
	"slices"
	"strconv"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// Want is what is read of a node.
type Want uint8

// What can be read. Each includes those before it.
const (
	WantNode    Want = iota + 1
	WantCounter      // how many children were created
	WantCount        // how many there are, which completes its Stat
	WantNames        // of the children
)

// Wants is what is to be read. The zero value is empty.
type Wants struct {
	paths []string
	of    map[string]Want
}

// Add adds a node. No key has one with an invalid path, or one of the system.
func (w *Wants) Add(path string, want Want) {
	if !znode.Valid(path) || znode.InSystem(path) {
		return
	}
	if w.of == nil {
		w.of = map[string]Want{}
	}
	if w.of[path] == 0 {
		w.paths = append(w.paths, path)
	}
	w.of[path] = max(w.of[path], want)
}

// Ranges returns the ranges that must be read at one revision.
func (w *Wants) Ranges() (list []*api.RangeRequest) {
	for _, path := range w.paths {
		list = append(list, &api.RangeRequest{Key: []byte(znode.Key(path))})
		if want := w.of[path]; want >= WantCounter {
			children := znode.Children(path)
			list = append(list, &api.RangeRequest{Key: []byte(children)})
			if want >= WantCount {
				list = append(list, &api.RangeRequest{
					Key: []byte(children), RangeEnd: []byte(znode.End(children)), CountOnly: want == WantCount, KeysOnly: true, NoCount: want == WantNames,
				})
			}
		}
	}
	return list
}

// View is some nodes at one revision.
type View struct {
	Revision uint64
	entries  map[string]*Entry
}

// Entry is what a view has of a path.
type Entry struct {
	Node     *znode.Node // nil: there is none
	Names    []string    // of the children
	Children int
	Created  uint64 // how many children were ever created
	Pzxid    uint64 // the revision that changed the children last; 0: the one that is about to

	record  znode.Record
	counted uint64 // the revision that wrote the counter last; 0: there is no counter
}

// RecordOf converts a record of the contract; nil is an absent one.
func RecordOf(kv *api.KeyValue) znode.Record {
	return znode.Record{Value: kv.GetValue(), Create: kv.GetCreateRevision(), Mod: kv.GetModRevision(), Version: kv.GetVersion(), Session: kv.GetSession()}
}

// View makes a view of the answers to Ranges.
func (w *Wants) View(revision uint64, answers []*api.RangeResponse) *View {
	v := &View{Revision: revision, entries: make(map[string]*Entry, len(w.paths))}
	next := func() (r *api.RangeResponse) {
		r, answers = answers[0], answers[1:]
		return r
	}
	for _, path := range w.paths {
		e := &Entry{}
		if kvs := next().GetKvs(); len(kvs) > 0 {
			e.record = RecordOf(kvs[0])
			e.Node = znode.Of(e.record)
		} else if path == znode.Root {
			e.Node = given(znode.Open())
		}
		if w.of[path] >= WantCounter {
			e.readCounter(next())
		}
		if w.of[path] >= WantCount {
			e.readChildren(path, next(), w.of[path] == WantNames)
		}
		v.entries[path] = e
	}
	return v
}

func (e *Entry) readCounter(r *api.RangeResponse) {
	for _, kv := range r.GetKvs() {
		e.counted = kv.GetModRevision()
		e.Created, _ = strconv.ParseUint(string(kv.GetValue()), 10, 64) // the store refuses to count with another value
	}
	if e.Node != nil {
		e.Pzxid = max(e.counted, e.Node.Czxid)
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
	} else if e.Children = int(r.GetCount()); e.counted != 0 {
		e.Children--
	}
	if path == znode.Root {
		e.Names, e.Children = append(e.Names, znode.System[1:]), e.Children+1
	}
}

// given returns a node that a tree has from its first revision on.
func given(acl znode.ACL) *znode.Node {
	return &znode.Node{Data: []byte{}, ACL: acl, Czxid: 1, Mzxid: 1}
}

// Get returns what the view has of a path. One that was not read is absent.
func (v *View) Get(path string) *Entry {
	if e := v.entries[path]; e != nil {
		return e
	}
	readable := znode.ACL{{Perms: znode.Read, Scheme: znode.World, ID: "anyone"}}
	switch path {
	case znode.System:
		return &Entry{Node: given(readable), Names: []string{"config", "quota"}, Children: 2, Pzxid: 1}
	case znode.Config, znode.Quota:
		return &Entry{Node: given(readable), Pzxid: 1}
	}
	return &Entry{}
}

// Stat is what ZooKeeper tells of a node beside its data.
type Stat struct {
	Czxid, Mzxid, Pzxid         uint64
	Ctime, Mtime                int64
	Version, Cversion, Aversion int32
	Owner                       uint64
	Length, Children            int32
}

// Stat returns that of a node that exists and whose children were counted.
func (e *Entry) Stat() Stat {
	n := e.Node
	return Stat{
		Czxid: n.Czxid, Mzxid: n.Mzxid, Pzxid: e.Pzxid, Ctime: n.Created, Mtime: n.Changed, Version: n.Version, Aversion: n.ACLVersion,
		// Each child that is gone has made two changes. So the end of a session counts, although it writes no counter.
		Cversion: int32(2*e.Created) - int32(e.Children),
		Owner:    n.Owner, Length: int32(len(n.Data)), Children: int32(e.Children),
	}
}

// Due reports whether a container or a node with a TTL is to be deleted at a time, in Unix milliseconds.
func (e *Entry) Due(now int64) bool {
	n := e.Node
	return n != nil && e.Children == 0 && (n.Container && e.Created > 0 || n.TTL > 0 && now-n.Changed > n.TTL)
}
