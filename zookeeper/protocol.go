package zookeeper

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/zookeeper/jute"
	"github.com/conch-lock/conch/zookeeper/tree"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// opcode is the type of a request.
type opcode int32

const (
	opCreate          opcode = 1
	opDelete          opcode = 2
	opExists          opcode = 3
	opGetData         opcode = 4
	opSetData         opcode = 5
	opGetACL          opcode = 6
	opSetACL          opcode = 7
	opGetChildren     opcode = 8
	opSync            opcode = 9
	opPing            opcode = 11
	opGetChildren2    opcode = 12
	opCheck           opcode = 13 // within a multi
	opMulti           opcode = 14
	opCreate2         opcode = 15
	opReconfig        opcode = 16
	opCheckWatches    opcode = 17
	opRemoveWatches   opcode = 18
	opCreateContainer opcode = 19
	opCreateTTL       opcode = 21
	opMultiRead       opcode = 22
	opAuth            opcode = 100
	opSetWatches      opcode = 101
	opSASL            opcode = 102
	opGetEphemerals   opcode = 103
	opCountBelow      opcode = 104
	opSetWatches2     opcode = 105
	opAddWatch        opcode = 106
	opWhoAmI          opcode = 107
	opClose           opcode = -11
	opError           opcode = -1 // within the answer to a multi
)

// opNames has the requests that are served, as ZooKeeper names them.
var opNames = map[opcode]string{
	opCreate: "create", opDelete: "delete", opExists: "exists", opGetData: "getData", opSetData: "setData", opGetACL: "getACL",
	opSetACL: "setACL", opGetChildren: "getChildren", opSync: "sync", opPing: "ping", opGetChildren2: "getChildren2", opMulti: "multi",
	opCreate2: "create2", opCheckWatches: "checkWatches", opRemoveWatches: "removeWatches", opCreateContainer: "createContainer",
	opCreateTTL: "createTTL", opMultiRead: "multiRead", opAuth: "auth", opSetWatches: "setWatches", opGetEphemerals: "getEphemerals",
	opCountBelow: "getAllChildrenNumber", opSetWatches2: "setWatches2", opAddWatch: "addWatch", opWhoAmI: "whoAmI", opClose: "closeSession",
}

// Ids of messages that answer no numbered request.
const (
	eventXid = -1
	pingXid  = -2
)

// maxMulti is the most operations of a multi. Their compares and writes fit into a large transaction.
const maxMulti = 2000

var errMulti = fmt.Errorf("a multi has more than %d operations: split it", maxMulti)

// request is a message of a client after the first one.
type request struct {
	xid  int32
	op   opcode
	size int   // bytes
	err  error // why it cannot be read

	writes []write // of a write or a multi
	reads  []read  // of a read or a multiRead

	path    string
	kind    int32      // of a watch that is added, checked or removed
	scheme  string     // of auth
	secret  string     // of auth
	seen    uint64     // setWatches: the newest revision that the client knows
	watched [][]string // setWatches: the paths of data, exist, child, persistent and recursive watches
}

// write is an operation that changes the tree, and read one that looks at a node.
type (
	write struct {
		op opcode
		tree.Op
	}
	read struct {
		op    opcode
		path  string
		watch bool
	}
)

// parse reads a request. The data of its writes shares memory with the message.
func parse(message []byte) *request {
	r := jute.NewReader(message)
	q := &request{xid: r.Int(), op: opcode(r.Int()), size: len(message)}
	switch q.op {
	case opCreate, opCreate2, opCreateContainer, opCreateTTL, opDelete, opSetData, opSetACL:
		q.writes = []write{parseWrite(r, q.op)}
	case opExists, opGetData, opGetChildren, opGetChildren2:
		q.reads = []read{{q.op, r.Text(), r.Bool()}}
	case opGetACL:
		q.reads = []read{{op: q.op, path: r.Text()}}
	case opMulti, opMultiRead:
		q.parseMulti(r)
	case opSync, opGetEphemerals, opCountBelow:
		q.path = r.Text()
	case opAddWatch, opCheckWatches, opRemoveWatches:
		q.path, q.kind = r.Text(), r.Int()
	case opAuth:
		q.kind, q.scheme, q.secret = r.Int(), r.Text(), r.Text()
	case opSetWatches:
		q.seen, q.watched = uint64(r.Long()), [][]string{r.Texts(), r.Texts(), r.Texts()}
	case opSetWatches2:
		q.seen, q.watched = uint64(r.Long()), [][]string{r.Texts(), r.Texts(), r.Texts(), r.Texts(), r.Texts()}
	}
	q.err = r.Err()
	return q
}

func (q *request) parseMulti(r *jute.Reader) {
	for n := 0; ; n++ {
		op, done, _ := opcode(r.Int()), r.Bool(), r.Int()
		switch {
		case done || r.Err() != nil:
			return
		case n == maxMulti:
			r.Fail(errMulti)
		case q.op == opMultiRead && (op == opGetData || op == opGetChildren):
			q.reads = append(q.reads, read{op, r.Text(), r.Bool()})
		case q.op == opMulti && op != opSetACL:
			q.writes = append(q.writes, parseWrite(r, op))
		default:
			r.Fail(errOperation)
		}
	}
}

var errOperation = errors.New("an operation is not valid in this kind of multi")

func parseWrite(r *jute.Reader, op opcode) write {
	w := write{op, tree.Op{Path: r.Text(), TTL: tree.NoTTL}}
	switch op {
	case opCreate, opCreate2, opCreateContainer:
		w.Verb, w.Data, w.ACL, w.Mode = tree.Create, r.Bytes(), parseACL(r), tree.Mode(r.Int())
	case opCreateTTL:
		w.Verb, w.Data, w.ACL, w.Mode, w.TTL = tree.Create, r.Bytes(), parseACL(r), tree.Mode(r.Int()), r.Long()
	case opDelete:
		w.Verb, w.Version = tree.Delete, r.Int()
	case opSetData:
		w.Verb, w.Data, w.Version = tree.SetData, r.Bytes(), r.Int()
	case opSetACL:
		w.Verb, w.ACL, w.Version = tree.SetACL, parseACL(r), r.Int()
	case opCheck:
		w.Verb, w.Version = tree.Check, r.Int()
	default:
		r.Fail(errOperation)
	}
	return w
}

func parseACL(r *jute.Reader) (acl znode.ACL) {
	for range r.Count(12) {
		acl = append(acl, znode.Entry{Perms: znode.Perms(r.Int()), Scheme: r.Text(), ID: r.Text()})
	}
	return acl
}

// hello is the first message of a client.
type hello struct {
	timeout  int32 // milliseconds
	session  uint64
	password []byte
	flagged  bool // it says whether a read-only server will do, and expects that flag in the answer
}

func parseHello(message []byte) (hello, error) {
	r := jute.NewReader(message)
	r.Int()  // the version of the protocol, which has always been 0
	r.Long() // the newest revision that it knows: a connection begins with a linearizable step, whatever that is
	h := hello{timeout: r.Int(), session: uint64(r.Long()), password: r.Bytes()}
	h.flagged = r.Len() > 0
	return h, r.Err()
}

// encoder writes what a client is sent.
type encoder struct{ jute.Writer }

// welcome answers a hello. The zero hello tells the client that its session has expired.
func (e *encoder) welcome(h hello) {
	e.Begin()
	e.Int(0)
	e.Int(h.timeout)
	e.Long(int64(h.session))
	e.Bytes(h.password)
	if h.flagged {
		e.Bool(false)
	}
	e.End()
}

// header begins an answer.
func (e *encoder) header(xid int32, zxid uint64, code tree.Code) {
	e.Begin()
	e.Int(xid)
	e.Long(int64(zxid))
	e.Int(int32(code))
}

func (e *encoder) stat(s tree.Stat) {
	e.Long(int64(s.Czxid))
	e.Long(int64(s.Mzxid))
	e.Long(s.Ctime)
	e.Long(s.Mtime)
	e.Int(s.Version)
	e.Int(s.Cversion)
	e.Int(s.Aversion)
	e.Long(int64(s.Owner))
	e.Int(s.Length)
	e.Int(s.Children)
	e.Long(int64(s.Pzxid))
}

func (e *encoder) acl(acl znode.ACL) {
	e.Int(int32(len(acl)))
	for _, x := range acl {
		e.Int(int32(x.Perms))
		e.Text(x.Scheme)
		e.Text(x.ID)
	}
}

// part begins the result of an operation of a multi.
func (e *encoder) part(op opcode) {
	e.Int(int32(op))
	e.Bool(false)
	e.Int(0)
}

// failedPart is the result of an operation that had no effect.
func (e *encoder) failedPart(code tree.Code) {
	e.Int(int32(opError))
	e.Bool(false)
	e.Int(int32(code))
	e.Int(int32(code))
}

// lastPart ends the results of a multi.
func (e *encoder) lastPart() {
	e.Int(-1)
	e.Bool(true)
	e.Int(-1)
}

// eventType is what a watch tells of a node.
type eventType int32

const (
	nodeCreated eventType = iota + 1
	nodeDeleted
	dataChanged
	childrenChanged
)

// event writes a notification. One without a revision has noRevision.
func (e *encoder) event(t eventType, path string, revision uint64) {
	const connected = 3
	e.header(eventXid, revision, tree.OK)
	e.Int(int32(t))
	e.Int(connected)
	e.Text(path)
	e.End()
}

// noRevision is -1 on the wire.
const noRevision = ^uint64(0)
