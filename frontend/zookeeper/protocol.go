package zookeeper

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/frontend/zookeeper/jute"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// opcode is the type of a request.
type opcode int32

const (
	opCreate               opcode = 1
	opDelete               opcode = 2
	opExists               opcode = 3
	opGetData              opcode = 4
	opSetData              opcode = 5
	opGetACL               opcode = 6
	opSetACL               opcode = 7
	opGetChildren          opcode = 8
	opSync                 opcode = 9
	opPing                 opcode = 11
	opGetChildren2         opcode = 12
	opCheck                opcode = 13 // within a multi
	opMulti                opcode = 14
	opCreate2              opcode = 15
	opReconfig             opcode = 16
	opCheckWatches         opcode = 17
	opRemoveWatches        opcode = 18
	opCreateContainer      opcode = 19
	opCreateTTL            opcode = 21
	opMultiRead            opcode = 22
	opAuth                 opcode = 100
	opSetWatches           opcode = 101
	opSASL                 opcode = 102
	opGetEphemerals        opcode = 103
	opGetAllChildrenNumber opcode = 104
	opSetWatches2          opcode = 105
	opAddWatch             opcode = 106
	opWhoAmI               opcode = 107
	opClose                opcode = -11
	opError                opcode = -1 // marks a failed operation in the response to a multi
)

// opNames maps the supported request types to ZooKeeper's names for them.
var opNames = map[opcode]string{
	opCreate:               "create",
	opDelete:               "delete",
	opExists:               "exists",
	opGetData:              "getData",
	opSetData:              "setData",
	opGetACL:               "getACL",
	opSetACL:               "setACL",
	opGetChildren:          "getChildren",
	opSync:                 "sync",
	opPing:                 "ping",
	opGetChildren2:         "getChildren2",
	opMulti:                "multi",
	opCreate2:              "create2",
	opCheckWatches:         "checkWatches",
	opRemoveWatches:        "removeWatches",
	opCreateContainer:      "createContainer",
	opCreateTTL:            "createTTL",
	opMultiRead:            "multiRead",
	opAuth:                 "auth",
	opSetWatches:           "setWatches",
	opGetEphemerals:        "getEphemerals",
	opGetAllChildrenNumber: "getAllChildrenNumber",
	opSetWatches2:          "setWatches2",
	opAddWatch:             "addWatch",
	opWhoAmI:               "whoAmI",
	opClose:                "closeSession",
}

// Reserved xids for messages that do not respond to a numbered request.
const (
	eventXid = -1
	pingXid  = -2
)

// maxMultiOps limits the operations in a multi request, so that their comparisons and writes fit into one large transaction.
const maxMultiOps = 2000

var errMultiTooLarge = fmt.Errorf("a multi has more than %d operations: split it", maxMultiOps)

// request is a parsed client message, other than the initial connect request.
type request struct {
	xid      int32
	op       opcode
	size     int // bytes
	parseErr error

	writes []writeOp // set for a write or a multi
	reads  []readOp  // set for a read or a multiRead

	path         string
	watchType    int32      // set for addWatch, checkWatches and removeWatches
	scheme       string     // set for addauth
	authData     string     // set for addauth
	lastSeenZxid uint64     // setWatches: the latest revision that the client has seen
	watchedPaths [][]string // setWatches: the paths of data, exist, child, persistent and recursive watches
}

// writeOp is an operation that changes the tree. readOp is an operation that reads one znode.
type (
	writeOp struct {
		op opcode
		tree.Op
	}
	readOp struct {
		op    opcode
		path  string
		watch bool
	}
)

// parseRequest decodes a request. The data of its writes shares memory with message.
func parseRequest(message []byte) *request {
	r := jute.NewReader(message)
	q := &request{xid: r.Int(), op: opcode(r.Int()), size: len(message)}
	switch q.op {
	case opCreate, opCreate2, opCreateContainer, opCreateTTL, opDelete, opSetData, opSetACL:
		q.writes = []writeOp{parseWrite(r, q.op)}
	case opExists, opGetData, opGetChildren, opGetChildren2:
		q.reads = []readOp{{q.op, r.Text(), r.Bool()}}
	case opGetACL:
		q.reads = []readOp{{op: q.op, path: r.Text()}}
	case opMulti, opMultiRead:
		q.parseMulti(r)
	case opSync, opGetEphemerals, opGetAllChildrenNumber:
		q.path = r.Text()
	case opAddWatch, opCheckWatches, opRemoveWatches:
		q.path, q.watchType = r.Text(), r.Int()
	case opAuth:
		q.watchType, q.scheme, q.authData = r.Int(), r.Text(), r.Text()
	case opSetWatches:
		q.lastSeenZxid, q.watchedPaths = uint64(r.Long()), [][]string{r.Texts(), r.Texts(), r.Texts()}
	case opSetWatches2:
		q.lastSeenZxid, q.watchedPaths = uint64(r.Long()), [][]string{r.Texts(), r.Texts(), r.Texts(), r.Texts(), r.Texts()}
	}
	q.parseErr = r.Err()
	return q
}

func (q *request) parseMulti(r *jute.Reader) {
	for n := 0; ; n++ {
		op, done, _ := opcode(r.Int()), r.Bool(), r.Int()
		switch {
		case done || r.Err() != nil:
			return
		case n == maxMultiOps:
			r.Fail(errMultiTooLarge)
		case q.op == opMultiRead && (op == opGetData || op == opGetChildren):
			q.reads = append(q.reads, readOp{op, r.Text(), r.Bool()})
		case q.op == opMulti && op != opSetACL:
			q.writes = append(q.writes, parseWrite(r, op))
		default:
			r.Fail(errInvalidMultiOp)
		}
	}
}

var errInvalidMultiOp = errors.New("an operation is not valid in this kind of multi")

func parseWrite(r *jute.Reader, op opcode) writeOp {
	w := writeOp{op, tree.Op{Path: r.Text(), TTL: tree.NoTTL}}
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
		r.Fail(errInvalidMultiOp)
	}
	return w
}

func parseACL(r *jute.Reader) (acl znode.ACL) {
	for range r.Count(12) {
		acl = append(acl, znode.Entry{Perms: znode.Perms(r.Int()), Scheme: r.Text(), ID: r.Text()})
	}
	return acl
}

// connectRequest is the first message that a client sends on a connection.
type connectRequest struct {
	timeoutMillis   int32
	session         uint64
	password        []byte
	hasReadOnlyFlag bool // the request has the optional read-only flag, so the response must have it too
}

func parseConnectRequest(message []byte) (connectRequest, error) {
	r := jute.NewReader(message)
	r.Int()  // the protocol version, which has always been 0
	r.Long() // the client's last seen zxid; not needed, because every connection starts with a linearizable read
	h := connectRequest{timeoutMillis: r.Int(), session: uint64(r.Long()), password: r.Bytes()}
	h.hasReadOnlyFlag = r.Len() > 0
	return h, r.Err()
}

// responseEncoder encodes the messages that are sent to a client.
type responseEncoder struct{ jute.Writer }

// writeConnectResponse writes the response to a connect request. A zero timeout and session ID tell the client that its session
// has expired.
func (e *responseEncoder) writeConnectResponse(h connectRequest) {
	e.Begin()
	e.Int(0)
	e.Int(h.timeoutMillis)
	e.Long(int64(h.session))
	e.Bytes(h.password)
	if h.hasReadOnlyFlag {
		e.Bool(false)
	}
	e.End()
}

// writeHeader starts a response by writing its header.
func (e *responseEncoder) writeHeader(xid int32, zxid uint64, code tree.Code) {
	e.Begin()
	e.Int(xid)
	e.Long(int64(zxid))
	e.Int(int32(code))
}

func (e *responseEncoder) writeStat(s tree.Stat) {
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

func (e *responseEncoder) writeACL(acl znode.ACL) {
	e.Int(int32(len(acl)))
	for _, x := range acl {
		e.Int(int32(x.Perms))
		e.Text(x.Scheme)
		e.Text(x.ID)
	}
}

// writeMultiHeader writes the header that precedes each result in a multi response.
func (e *responseEncoder) writeMultiHeader(op opcode) {
	e.Int(int32(op))
	e.Bool(false)
	e.Int(0)
}

// writeMultiError writes the result of an operation in a multi that had no effect.
func (e *responseEncoder) writeMultiError(code tree.Code) {
	e.Int(int32(opError))
	e.Bool(false)
	e.Int(int32(code))
	e.Int(int32(code))
}

// writeMultiEnd writes the marker that ends a multi response.
func (e *responseEncoder) writeMultiEnd() {
	e.Int(-1)
	e.Bool(true)
	e.Int(-1)
}

// eventType is the type of a ZooKeeper watch event.
type eventType int32

const (
	nodeCreated eventType = iota + 1
	nodeDeleted
	dataChanged
	childrenChanged
)

// writeEvent writes a watch event. revision is noRevision if the event does not belong to a known revision.
func (e *responseEncoder) writeEvent(t eventType, path string, revision uint64) {
	const connected = 3
	e.writeHeader(eventXid, revision, tree.OK)
	e.Int(int32(t))
	e.Int(connected)
	e.Text(path)
	e.End()
}

// noRevision is the zxid of an event without a known revision. It is encoded as -1.
const noRevision = ^uint64(0)
