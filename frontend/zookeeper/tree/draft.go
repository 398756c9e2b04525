package tree

import (
	"fmt"

	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// Verb is the type of a write operation.
type Verb uint8

// The types of write operations.
const (
	Create Verb = iota + 1
	Delete
	SetData
	SetACL
	Check
	Reap // deletes an expired container or TTL znode, ignoring ACLs
)

// Mode is the create mode of a znode, with ZooKeeper's numbers.
type Mode int32

// The create modes.
const (
	Persistent Mode = iota
	Ephemeral
	Sequential
	EphemeralSequential
	Container
	WithTTL
	SequentialWithTTL
)

const (
	// AnyVersion matches every version of a node.
	AnyVersion = -1
	// NoTTL is the TTL in a request that sets none. MaxTTL is the longest TTL, in milliseconds.
	NoTTL  = -1
	MaxTTL = 1<<40 - 1
)

// Op is a write operation on one znode.
type Op struct {
	Verb    Verb
	Path    string
	Data    []byte
	ACL     znode.ACL
	Mode    Mode
	TTL     int64 // milliseconds
	Version int32
}

// Numbered reports whether the operation creates a sequential znode. Path is then only the prefix, without the number.
func (o *Op) Numbered() bool {
	return o.Verb == Create && (o.Mode == Sequential || o.Mode == EphemeralSequential || o.Mode == SequentialWithTTL)
}

// AddReads adds the znodes that must be read before the operation can be applied.
func (w *Wants) AddReads(o *Op) {
	switch o.Verb {
	case Create, Delete, Reap:
		if len(o.Path) > 0 && o.Path[0] == '/' {
			parent, _ := znode.Split(o.Path)
			w.Add(parent, WantCounter)
		}
	}
	switch {
	case o.Numbered():
	case o.Verb == Create, o.Verb == Check:
		w.Add(o.Path, WantNode)
	default:
		w.Add(o.Path, WantCount)
	}
}

// Writer describes the client that makes the writes.
type Writer struct {
	Session uint64
	Digests []string // digest IDs from the client's addauth requests
	Now     int64    // Unix milliseconds
}

// Draft is a view with uncommitted writes applied to it. A draft must be discarded after a write has failed.
type Draft struct {
	view         *View
	writer       Writer
	nodes        map[string]*draftNode
	nodesInOrder []*draftNode // in order of first access
	writeCount   int          // counts creates, deletes and first updates, to assign writeOrder
	results      []*Result
}

// readDependency is how much of a key must be unchanged at commit for the draft to stay valid.
type readDependency uint8

const (
	dependsOnNothing  readDependency = iota
	dependsOnMetadata                // the same znode with the same ACL; its data may have changed
	dependsOnWholeValue
)

// draftNode is the state of one path in a draft.
type draftNode struct {
	Entry      // with the draft's writes applied
	path       string
	parent     *draftNode // set when the draft creates or deletes the znode
	dependency readDependency

	writeOrder         int // position of the znode's write in the transaction; 0 if it is not written
	createdInDraft     bool
	storeAssignsNumber bool // the znode is sequential, and the store may replace its predicted number
	pathPredicted      bool // the path was derived from the parent's counter as it was read

	counterPinned bool // the child counter must be unchanged at commit, and the draft writes the new value itself
	childDeleted  bool
	childCreated  bool
	counterReset  bool // the znode was deleted, along with its child counter
}

// Result is the result of one write operation. It is complete after [Commit.Done].
type Result struct {
	Path string
	Stat Stat
	node *draftNode
}

// Draft returns an empty draft for writes on top of the view.
func (v *View) Draft(by Writer) *Draft {
	return &Draft{view: v, writer: by, nodes: map[string]*draftNode{}}
}

// nodeAt returns the draft's state for a path, and raises its read dependency to at least the given level.
func (d *Draft) nodeAt(path string, dependency readDependency) *draftNode {
	p := d.nodes[path]
	if p == nil {
		p = &draftNode{Entry: *d.view.Get(path), path: path}
		if p.Node != nil {
			own := *p.Node
			p.Node = &own
		}
		d.nodes[path], d.nodesInOrder = p, append(d.nodesInOrder, p)
	}
	if p.storeAssignsNumber { // another write uses the predicted path, so the prediction must hold
		p.parent.counterPinned = true
	}
	p.dependency = max(p.dependency, dependency)
	return p
}

// Apply applies a write operation to the draft, and returns its result or an error code.
func (d *Draft) Apply(o *Op) (*Result, Code) {
	var p *draftNode
	code := BadArguments
	switch o.Verb {
	case Create:
		p, code = d.create(o)
	case Delete, Reap:
		p, code = d.delete(o)
	case SetData:
		p, code = d.setData(o)
	case SetACL:
		p, code = d.setACL(o)
	case Check:
		p, code = d.findPermitted(o.Path, znode.Read, dependencyOf(o))
		if code == OK && !versionMatches(o.Version, p.Node.Version) {
			code = BadVersion
		}
	}
	if code != OK {
		return nil, code
	}
	r := &Result{Path: p.path, node: p}
	if p.Node != nil {
		r.Stat = p.Stat()
	}
	d.results = append(d.results, r)
	return r, OK
}

// findPermitted returns a znode if it exists and its ACL grants the writer the needed permission, and otherwise an error code.
func (d *Draft) findPermitted(path string, need znode.Perms, dependency readDependency) (*draftNode, Code) {
	if !znode.Valid(path) {
		return nil, BadArguments
	}
	switch p := d.nodeAt(path, dependency); {
	case p.Node == nil:
		return nil, NoNode
	case need != 0 && !p.Node.ACL.Allows(d.writer.Digests, need):
		return nil, NoAuth
	default:
		return p, OK
	}
}

func versionMatches(wanted, version int32) bool { return wanted == AnyVersion || wanted == version }

// nextVersion increments a znode version. It skips -1, which is AnyVersion.
func nextVersion(version int32) int32 {
	if version+1 == AnyVersion {
		return 0
	}
	return version + 1
}

// dependencyOf returns the read dependency of a write. A write that checks the version depends on the whole value.
func dependencyOf(o *Op) readDependency {
	if o.Version == AnyVersion && o.Verb != Reap {
		return dependsOnMetadata
	}
	return dependsOnWholeValue
}

// markWritten gives a znode's write its position in the transaction, which is the order in which watchers see the changes. again
// moves an earlier write to the end.
func (d *Draft) markWritten(p *draftNode, again bool) {
	if p.writeOrder == 0 || again {
		d.writeCount++
		p.writeOrder = d.writeCount
	}
}

func (d *Draft) create(o *Op) (*draftNode, Code) {
	path, expires := o.Path, o.Mode == WithTTL || o.Mode == SequentialWithTTL
	if o.Numbered() {
		path += "0000000000"
	}
	if o.Mode < Persistent || o.Mode > SequentialWithTTL || !znode.Valid(path) || (expires && (o.TTL <= 0 || o.TTL > MaxTTL)) ||
		(!expires && o.TTL >= 0) {
		return nil, BadArguments
	}
	acl, ok := o.ACL.Resolve(d.writer.Digests)
	if !ok {
		return nil, InvalidACL
	}
	if (path == znode.Root || znode.InSystem(path)) && d.nodeAt(path, dependsOnNothing).Node != nil {
		return nil, NodeExists
	}
	above, _ := znode.Split(path)
	parent, code := d.findPermitted(above, znode.Create, dependsOnMetadata)
	if code != OK {
		return nil, code
	}
	if o.Numbered() {
		path = fmt.Sprintf("%s%010d", o.Path, parent.Created)
	}
	known := d.nodes[path] != nil
	p := d.nodeAt(path, dependsOnWholeValue)
	switch {
	case p.Node != nil:
		return nil, NodeExists
	case parent.Node.Owner != 0:
		return nil, NoChildrenForEphemerals
	}
	p.Node = &znode.Node{
		Data:      o.Data,
		ACL:       acl,
		Container: o.Mode == Container,
		TTL:       max(o.TTL, 0),
		Created:   d.writer.Now,
		Changed:   d.writer.Now,
	}
	if o.Mode == Ephemeral || o.Mode == EphemeralSequential {
		p.Node.Owner = d.writer.Session
	}
	p.parent, p.createdInDraft, p.storeAssignsNumber, p.pathPredicted, p.Pzxid = parent, true, o.Numbered(), o.Numbered(), 0
	parent.counterPinned = parent.counterPinned || (known && o.Numbered()) || p.counterReset
	parent.Created++
	parent.Children++
	parent.Pzxid, parent.childCreated = 0, true
	d.markWritten(p, true)
	return p, OK
}

func (d *Draft) delete(o *Op) (*draftNode, Code) {
	if !znode.Valid(o.Path) || o.Path == znode.Root || o.Path == znode.System || o.Path == znode.Config || o.Path == znode.Quota {
		return nil, BadArguments
	}
	need := znode.Delete
	if o.Verb == Reap {
		need = 0
	}
	above, _ := znode.Split(o.Path)
	parent, code := d.findPermitted(above, need, dependsOnMetadata)
	if code != OK {
		return nil, code
	}
	p, code := d.findPermitted(o.Path, 0, dependencyOf(o))
	switch {
	case code != OK:
		return nil, code
	case !versionMatches(o.Version, p.Node.Version), o.Verb == Reap && !p.Due(d.writer.Now):
		return nil, BadVersion
	case p.Children > 0:
		return nil, NotEmpty
	}
	// Pin the child counter to detect a concurrently created child. An ephemeral znode cannot have children.
	p.counterPinned = p.counterPinned || p.Node.Owner == 0
	// The create's put is dropped, so the draft must update the parent's counter itself.
	parent.counterPinned = parent.counterPinned || p.createdInDraft
	p.Node, p.parent, p.Created, p.counterReset, p.createdInDraft, p.storeAssignsNumber = nil, parent, 0, true, false, false
	parent.Children--
	parent.Pzxid, parent.childDeleted = 0, true
	d.markWritten(p, true)
	return p, OK
}

func (d *Draft) setData(o *Op) (*draftNode, Code) {
	p, code := d.findPermitted(o.Path, znode.Write, dependencyOf(o))
	if code != OK {
		return nil, code
	}
	n := p.Node
	if !versionMatches(o.Version, n.Version) {
		return nil, BadVersion
	}
	n.Data, n.Version, n.Changed, n.Mzxid = o.Data, nextVersion(n.Version), d.writer.Now, 0
	d.markWritten(p, false)
	return p, OK
}

func (d *Draft) setACL(o *Op) (*draftNode, Code) {
	acl, ok := o.ACL.Resolve(d.writer.Digests)
	if !ok && znode.Valid(o.Path) {
		return nil, InvalidACL
	}
	p, code := d.findPermitted(o.Path, znode.Admin, dependsOnWholeValue)
	if code != OK {
		return nil, code
	}
	n := p.Node
	if !versionMatches(o.Version, n.ACLVersion) {
		return nil, BadVersion
	}
	n.ACL, n.ACLVersion = acl, nextVersion(n.ACLVersion)
	d.markWritten(p, false)
	return p, OK
}

// Guesses returns the paths that the draft predicted for sequential znodes. If the transaction fails, the next view must include
// these paths, because an existing znode at one of them explains the failure.
func (d *Draft) Guesses() (paths []string) {
	for _, p := range d.nodesInOrder {
		if p.pathPredicted {
			paths = append(paths, p.path)
		}
	}
	return paths
}
