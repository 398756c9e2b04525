package zookeeper

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/jute"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestMain(m *testing.M) {
	testenv.Reset()
	os.Exit(m.Run())
}

func startNode(t testing.TB) *frontendtest.Node { return frontendtest.Start(t, Frontend("default")) }

// rawClient is a raw protocol client. It exposes every message, and can send requests that a client library would not.
type rawClient struct {
	t    testing.TB
	conn net.Conn
	connectRequest
	xid    int32
	zxid   uint64
	events []string // events received before the responses so far, such as "created /a"
}

// dialRaw opens a connection without sending anything.
func dialRaw(t testing.TB, n *frontendtest.Node) *rawClient {
	t.Helper()
	conn, err := testnet.Dial(t, n.ClientAddress())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testenv.Timeout))
	return &rawClient{t: t, conn: conn}
}

// openSession opens a session with a timeout of one minute.
func openSession(t testing.TB, n *frontendtest.Node) *rawClient {
	return sendConnect(t, n, connectRequest{timeoutMillis: 60_000})
}

// sendConnect sends a connect request, and stores the response.
func sendConnect(t testing.TB, n *frontendtest.Node, h connectRequest) *rawClient {
	t.Helper()
	p := dialRaw(t, n)
	p.writeBytes(encodeMessage(int32(0), int64(0), h.timeoutMillis, int64(h.session), h.password, false))
	r := p.readFrame()
	r.Int()
	p.connectRequest = connectRequest{timeoutMillis: r.Int(), session: uint64(r.Long()), password: r.Bytes(), hasReadOnlyFlag: r.Len() == 1}
	return p
}

// encodeMessage encodes the fields with a length prefix.
func encodeMessage(fields ...any) []byte {
	var e responseEncoder
	e.Begin()
	encodeFields(&e, fields)
	e.End()
	return e.Buffer
}

func encodeFields(e *responseEncoder, fields []any) {
	for _, f := range fields {
		switch f := f.(type) {
		case []any:
			encodeFields(e, f)
		case opcode:
			e.Int(int32(f))
		case tree.Mode:
			e.Int(int32(f))
		case int:
			e.Int(int32(f))
		case int32:
			e.Int(f)
		case int64:
			e.Long(f)
		case bool:
			e.Bool(f)
		case string:
			e.Text(f)
		case []byte:
			e.Bytes(f)
		case []string:
			e.Texts(f)
		case znode.ACL:
			e.writeACL(f)
		default:
			panic(f)
		}
	}
}

// The following functions build requests, each as an opcode followed by the fields.
func createOp(path string, m tree.Mode) []any          { return []any{opCreate, path, "", znode.Open(), m} }
func setDataOp(path, data string, version int) []any   { return []any{opSetData, path, data, version} }
func deleteOp(path string) []any                       { return []any{opDelete, path, -1} }
func authOp(shown string) []any                        { return []any{opAuth, 0, "digest", shown} }
func readPathOp(op opcode, path string, on bool) []any { return []any{op, path, on} }

func multiOp(op opcode, parts ...[]any) []any {
	all := []any{op}
	for _, p := range parts {
		all = append(all, p[0], false, -1, p[1:])
	}
	return append(all, -1, true, -1)
}

func (p *rawClient) writeBytes(b []byte) {
	p.t.Helper()
	if _, err := p.conn.Write(b); err != nil {
		p.t.Fatal(err)
	}
}

// sendRequests sends several requests without waiting for the responses.
func (p *rawClient) sendRequests(requests ...[]any) {
	p.t.Helper()
	var all []byte
	for _, q := range requests {
		p.xid++
		all = append(all, encodeMessage(p.xid, q)...)
	}
	p.writeBytes(all)
}

func (p *rawClient) readFrame() *jute.Reader {
	p.t.Helper()
	var length [4]byte
	_, err := io.ReadFull(p.conn, length[:])
	b := make([]byte, binary.BigEndian.Uint32(length[:]))
	if err == nil {
		_, err = io.ReadFull(p.conn, b)
	}
	if err != nil {
		p.t.Fatalf("reading the next message: %v", err)
	}
	return jute.NewReader(b)
}

// receiveMessage reads a message. If the message is a watch event, receiveMessage records the event and returns a nil
// reader.
func (p *rawClient) receiveMessage() (tree.Code, *jute.Reader) {
	p.t.Helper()
	r := p.readFrame()
	xid, zxid, code := r.Int(), r.Long(), tree.Code(r.Int())
	if xid != eventXid {
		p.zxid = uint64(zxid)
		return code, r
	}
	kind, _ := r.Int(), r.Int()
	p.events = append(p.events, []string{1: "created ", "deleted ", "set ", "children "}[kind]+r.Text())
	return code, nil
}

// expectResponse reads the next response, which must have the given code.
func (p *rawClient) expectResponse(want tree.Code) *jute.Reader {
	p.t.Helper()
	for {
		if code, r := p.receiveMessage(); r != nil && code != want {
			p.t.Fatalf("the response has the ZooKeeper error code %d, want %d (0 means OK)", code, want)
		} else if r != nil {
			return r
		}
	}
}

// mustSucceed sends requests one at a time, requires them to succeed, and returns the last response.
func (p *rawClient) mustSucceed(requests ...[]any) (r *jute.Reader) {
	p.t.Helper()
	for _, q := range requests {
		p.sendRequests(q)
		r = p.expectResponse(tree.OK)
	}
	return r
}

func (p *rawClient) expectRejected(q []any, want tree.Code) {
	p.t.Helper()
	p.sendRequests(q)
	p.expectResponse(want)
}

func decodeStat(r *jute.Reader) tree.Stat {
	return tree.Stat{
		Czxid:    uint64(r.Long()),
		Mzxid:    uint64(r.Long()),
		Ctime:    r.Long(),
		Mtime:    r.Long(),
		Version:  r.Int(),
		Cversion: r.Int(),
		Aversion: r.Int(),
		Owner:    uint64(r.Long()),
		Length:   r.Int(),
		Children: r.Int(),
		Pzxid:    uint64(r.Long()),
	}
}

func (p *rawClient) statZnode(path string) tree.Stat {
	p.t.Helper()
	return decodeStat(p.mustSucceed(readPathOp(opExists, path, false)))
}

func (p *rawClient) znodeExists(path string) bool {
	p.sendRequests(readPathOp(opExists, path, false))
	for {
		if code, r := p.receiveMessage(); r != nil {
			return code == tree.OK
		}
	}
}

// expectEvents checks the events for all writes that have been acknowledged so far, to any client.
func (p *rawClient) expectEvents(want ...string) {
	p.t.Helper()
	p.mustSucceed([]any{opSync, "/"})
	if !slices.Equal(p.events, want) {
		p.t.Fatalf("the watch events are %q, want %q", p.events, want)
	}
	p.events = nil
}

// readUntilClosed waits until the node closes the connection, and returns the data that the node sent until then.
func (p *rawClient) readUntilClosed() string {
	p.t.Helper()
	b, err := io.ReadAll(p.conn)
	if os.IsTimeout(err) {
		p.t.Fatal("the connection is still open at the deadline, want the node to close it")
	}
	return string(b)
}
