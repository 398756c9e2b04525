package zookeeper

import (
	bin "encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/frontend/zookeeper/jute"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// Opcodes of the ZooKeeper protocol.
const (
	opError           = -1
	opClose           = -11
	opCreate          = 1
	opDelete          = 2
	opExists          = 3
	opGetData         = 4
	opSetData         = 5
	opGetACL          = 6
	opSetACL          = 7
	opGetChildren     = 8
	opSync            = 9
	opGetChildren2    = 12
	opCheck           = 13
	opMulti           = 14
	opCreate2         = 15
	opRemoveWatches   = 18
	opMultiRead       = 22
	opAuth            = 100
	opSetWatches      = 101
	opGetEphemerals   = 103
	opCountBelow      = 104
	opAddWatch        = 106
	eventXid, authXid = -1, -4
)

// request is an opcode followed by the fields of the request.
type request []any

// rawSession is a client that returns responses and events as text, without the values that differ between two
// correct servers: zxids, times, session ids and the order of children.
type rawSession struct {
	t        testing.TB
	address  string
	conn     net.Conn
	id       int64
	password []byte
	xid      int
	zxid     int64    // The zxid of the last response.
	events   []string // Events that have arrived since the last call of takeEvents.
}

// connect opens a connection. It resumes the session if there is one.
func (s *rawSession) connect() {
	s.conn = must[net.Conn](s.t)(net.Dial("tcp", s.address))
	s.sendMessages([]any{0, s.zxid, 40_000, s.id, append(s.password, make([]byte, 16-len(s.password))...), false})
	r := s.readMessage()
	if _, timeout := r.Int(), r.Int(); timeout != 40_000 {
		s.t.Fatalf("%s granted a session timeout of %d ms, want 40000", s.address, timeout)
	}
	s.id, s.password = r.Long(), r.Bytes()
}

// sendMessages sends several messages in a single write.
func (s *rawSession) sendMessages(messages ...[]any) {
	var w jute.Writer
	for _, fields := range messages {
		w.Begin()
		encodeFields(&w, fields)
		w.End()
	}
	check(s.t, s.conn.SetDeadline(time.Now().Add(stepTimeout)))
	must[int](s.t)(s.conn.Write(w.Buffer))
}

func encodeFields(w *jute.Writer, fields []any) {
	for _, field := range fields {
		switch f := field.(type) {
		case request:
			encodeFields(w, f)
		case int:
			w.Int(int32(f))
		case int64:
			w.Long(f)
		case bool:
			w.Bool(f)
		case string:
			w.Text(f)
		case []byte:
			w.Bytes(f)
		case []string:
			w.Texts(f)
		case znode.ACL:
			w.Int(int32(len(f)))
			for _, e := range f {
				encodeFields(w, []any{int(e.Perms), e.Scheme, e.ID})
			}
		default:
			panic(fmt.Sprintf("cannot encode a %T", f))
		}
	}
}

func (s *rawSession) readMessage() *jute.Reader {
	var length [4]byte
	must[int](s.t)(io.ReadFull(s.conn, length[:]))
	message := make([]byte, bin.BigEndian.Uint32(length[:]))
	must[int](s.t)(io.ReadFull(s.conn, message))
	return jute.NewReader(message)
}

// roundTrip pipelines requests, and returns their responses.
func (s *rawSession) roundTrip(requests ...request) (responses []string) {
	var messages [][]any
	for _, q := range requests {
		s.xid++
		if q[0] == opAuth {
			messages = append(messages, []any{authXid, q})
		} else {
			messages = append(messages, []any{s.xid, q})
		}
	}
	s.sendMessages(messages...)
	for len(responses) < len(requests) {
		r := s.readMessage()
		xid, zxid, code := r.Int(), r.Long(), r.Int()
		switch {
		case xid == eventXid:
			kind, _ := r.Int(), r.Int()
			s.events = append(s.events, []string{1: "created ", "deleted ", "set ", "children "}[kind]+r.Text())
			continue
		case code != 0:
			responses = append(responses, fmt.Sprint("error ", code))
		default:
			responses = append(responses, s.decodeResult(requests[len(responses)][0].(int), r))
		}
		check(s.t, r.Err())
		s.zxid = max(s.zxid, zxid)
	}
	return responses
}

// decodeResult decodes the body of a successful response.
func (s *rawSession) decodeResult(op int, r *jute.Reader) string {
	switch op {
	case opCreate, opSync:
		return r.Text()
	case opCreate2:
		return r.Text() + s.decodeStat(r)
	case opExists, opSetData, opSetACL:
		return s.decodeStat(r)
	case opGetData:
		data := r.Bytes()
		return fmt.Sprintf("%q null=%t", data, data == nil) + s.decodeStat(r)
	case opGetChildren, opGetEphemerals:
		return fmt.Sprint(slices.Sorted(slices.Values(r.Texts())))
	case opGetChildren2:
		return s.decodeResult(opGetChildren, r) + s.decodeStat(r)
	case opGetACL:
		text := ""
		for range r.Int() {
			text += fmt.Sprintf("%d:%s:%s ", r.Int(), r.Text(), r.Text())
		}
		return text + s.decodeStat(r)
	case opCountBelow, opError:
		return fmt.Sprint(r.Int())
	case opMulti, opMultiRead:
		for text := ""; ; {
			part, done, _ := int(r.Int()), r.Bool(), r.Int()
			if done || r.Err() != nil {
				return text
			}
			text += fmt.Sprintf("(%d: %s)", part, s.decodeResult(part, r))
		}
	}
	return "ok"
}

func (s *rawSession) decodeStat(r *jute.Reader) string {
	czxid, mzxid, _, _ := r.Long(), r.Long(), r.Long(), r.Long()
	version, cversion, aversion, owner, length, children, pzxid := r.Int(), r.Int(), r.Int(), r.Long(), r.Int(), r.Int(), r.Long()
	return fmt.Sprintf(" {version=%d cversion=%d aversion=%d ephemeral=%t own=%t length=%d children=%d ordered=%t}",
		version, cversion, aversion, owner != 0, owner == s.id, length, children, czxid <= mzxid && czxid <= pzxid)
}

// takeEvents returns the events of all writes that were acknowledged so far, to any client.
func (s *rawSession) takeEvents() (events []string) {
	s.roundTrip(request{opSync, "/"})
	events, s.events = s.events, nil
	return events
}
