package coordinator

import (
	"context"
	"crypto/rand"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

// testClient is a client with one stream. Responses are kept until the test asks for them.
type testClient struct {
	t      *testing.T
	conn   *drpcconn.Conn
	stream api.DRPCConch_StreamClient
	hello  *api.HelloResponse

	mu        sync.Mutex
	id        uint64
	responses map[uint64][]*api.Response
	pushed    []*api.Response
	err       error
	changed   chan struct{} // closed and replaced at every change
}

// waitTimeout is how long a test waits for something that must happen.
const waitTimeout = testenv.Timeout

func dialDRPC(t testing.TB, address string) *drpcconn.Conn {
	t.Helper()
	raw, err := testnet.Dial(t, address)
	if err != nil {
		t.Fatalf("dial %s: %v", address, err)
	}
	conn := drpcconn.New(drpcmigrate.NewHeaderConn(raw, drpcmigrate.DRPCHeader))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// connectClient opens a stream and sends the hello.
func connectClient(t *testing.T, address string) *testClient {
	t.Helper()
	return sendHello(t, dialDRPC(t, address))
}

func sendHello(t *testing.T, conn *drpcconn.Conn) *testClient {
	t.Helper()
	return sendHelloWith(t, conn, &api.Hello{Client: "test"})
}

func sendHelloWith(t *testing.T, conn *drpcconn.Conn, hello *api.Hello) *testClient {
	t.Helper()
	c := &testClient{t: t, conn: conn, responses: map[uint64][]*api.Response{}, changed: make(chan struct{})}
	var err error
	c.stream, err = api.NewDRPCConchClient(c.conn).Stream(context.Background())
	if err != nil {
		t.Fatalf("open a stream: %v", err)
	}
	go c.readLoop() // The goroutine ends when the connection is closed.
	c.hello = c.mustCall(&api.Request{Op: &api.Request_Hello{Hello: hello}}).GetHello()
	return c
}

func (c *testClient) readLoop() {
	for {
		frames, err := c.stream.Recv()
		c.mu.Lock()
		for _, r := range frames.GetResponses() {
			if r.GetId() == 0 {
				c.pushed = append(c.pushed, r)
			} else {
				c.responses[r.GetId()] = append(c.responses[r.GetId()], r)
			}
		}
		if err != nil {
			c.err = err
		}
		close(c.changed)
		c.changed = make(chan struct{})
		c.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// waitUntil waits until f returns true. f is called with the lock held.
func (c *testClient) waitUntil(what string, f func() bool) {
	c.t.Helper()
	timeout := time.After(waitTimeout)
	for {
		c.mu.Lock()
		ok, err, changed := f(), c.err, c.changed
		c.mu.Unlock()
		if ok {
			return
		}
		if err != nil {
			c.t.Fatalf("waiting for %s: the stream ended: %v", what, err)
		}
		select {
		case <-changed:
		case <-timeout:
			c.t.Fatalf("timed out after %v waiting for %s", waitTimeout, what)
		}
	}
}

// sendRequest sends a request and returns the request's ID.
func (c *testClient) sendRequest(req *api.Request) uint64 {
	c.t.Helper()
	id, err := c.trySendRequest(req)
	if err != nil {
		c.t.Fatalf("send %T: %v", req.GetOp(), err)
	}
	return id
}

// trySendRequest is like sendRequest, but returns the error of the stream.
func (c *testClient) trySendRequest(req *api.Request) (uint64, error) {
	c.mu.Lock()
	c.id++
	req.Id = c.id
	c.mu.Unlock()
	return req.Id, c.stream.Send(&api.ClientFrames{Requests: []*api.Request{req}})
}

// awaitResponse waits for the next response to a request.
func (c *testClient) awaitResponse(id uint64) (r *api.Response) {
	c.t.Helper()
	c.waitUntil("a response", func() bool {
		if list := c.responses[id]; len(list) > 0 {
			r, c.responses[id] = list[0], list[1:]
		}
		return r != nil
	})
	return r
}

func (c *testClient) callAndWait(req *api.Request) *api.Response {
	c.t.Helper()
	return c.awaitResponse(c.sendRequest(req))
}

// mustCall is like callAndWait, but fails the test if the request is rejected.
func (c *testClient) mustCall(req *api.Request) *api.Response {
	c.t.Helper()
	r := c.callAndWait(req)
	if r.GetError() != nil {
		c.t.Fatalf("%T was rejected with %v, want no error", req.GetOp(), r.GetError())
	}
	return r
}

// awaitEvent waits for the first pushed response that f accepts, and removes that response.
func (c *testClient) awaitEvent(what string, f func(*api.Response) bool) (found *api.Response) {
	c.t.Helper()
	c.waitUntil(what, func() bool {
		for i, r := range c.pushed {
			if f(r) {
				found = r
				c.pushed = append(c.pushed[:i:i], c.pushed[i+1:]...)
				return true
			}
		}
		return false
	})
	return found
}

// awaitStreamEnd waits for the end of the stream.
func (c *testClient) awaitStreamEnd() error {
	c.t.Helper()
	timeout := time.After(waitTimeout)
	for {
		c.mu.Lock()
		err, changed := c.err, c.changed
		c.mu.Unlock()
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-timeout:
			c.t.Fatalf("the stream is still open after %v, want it to end", waitTimeout)
		}
	}
}

// checkRejection checks that e is a definite rejection with the given code, and that its message contains text.
func checkRejection(t *testing.T, what string, e *api.Error, code api.Code, text string) {
	t.Helper()
	if e.GetCode() != code {
		t.Errorf("%s: got the error {%v}, want the code %v", what, e, code)
	}
	if !e.GetDefinite() {
		t.Errorf("%s: got the error {%v}, want an error with definite = true", what, e)
	}
	if !strings.Contains(e.GetMessage(), text) {
		t.Errorf("%s: got the error message %q, want it to contain %q", what, e.GetMessage(), text)
	}
}

// checkRetryableRejection checks that e is a definite rejection with the given code and a retry delay.
func checkRetryableRejection(t *testing.T, what string, e *api.Error, code api.Code) {
	t.Helper()
	checkRejection(t, what, e, code, "")
	if e.GetRetryAfterMs() == 0 {
		t.Errorf("%s: got the error {%v}, want an error with retry_after_ms above 0", what, e)
	}
}

func (c *testClient) openSession(ttl time.Duration) uint64 {
	c.t.Helper()
	return c.openNonce(newNonce(), ttl)
}

func newNonce() []byte {
	nonce := make([]byte, 16)
	_, _ = rand.Read(nonce) // Read never fails.
	return nonce
}

func (c *testClient) openNonce(nonce []byte, ttl time.Duration) uint64 {
	c.t.Helper()
	return c.mustCall(&api.Request{Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{
		Nonce: nonce, TtlMs: uint64(ttl.Milliseconds()), Labels: map[string]string{"who": "test"},
	}}}).GetOpenSession().GetSession()
}

func acquireRequest(session, sequence uint64, names ...string) *api.AcquireRequest {
	q := &api.AcquireRequest{Session: session, Sequence: sequence}
	for _, n := range names {
		q.Items = append(q.Items, &api.ClaimItem{Name: n})
	}
	return q
}

func (c *testClient) callAcquire(q *api.AcquireRequest) *api.Response {
	c.t.Helper()
	return c.callAndWait(&api.Request{Op: &api.Request_Acquire{Acquire: q}})
}

// mustAcquire acquires locks, and fails the test unless the grant is immediate.
func (c *testClient) mustAcquire(session, sequence uint64, names ...string) *api.AcquireResponse {
	c.t.Helper()
	response := c.callAcquire(acquireRequest(session, sequence, names...))
	r := response.GetAcquire()
	if r.GetState() != api.ClaimState_CLAIM_GRANTED {
		c.t.Fatalf("acquiring the locks %v got {%v}, want CLAIM_GRANTED", names, response)
	}
	return r
}

func (c *testClient) callRelease(session, sequence uint64, name string, token uint64) *api.Response {
	c.t.Helper()
	return c.callAndWait(&api.Request{Op: &api.Request_Release{Release: &api.ReleaseRequest{
		Session: session, Sequence: sequence, Name: name, Token: token,
	}}})
}

func (c *testClient) sendKeepAlive(session, number uint64) {
	c.t.Helper()
	err := c.stream.Send(&api.ClientFrames{Requests: []*api.Request{{Op: &api.Request_KeepAlive{KeepAlive: &api.KeepAliveRequest{
		Sessions: []*api.KeepAlive{{Session: session, Number: number}},
	}}}}})
	if err != nil {
		c.t.Fatalf("sending a keep-alive failed: %v", err)
	}
}

func (c *testClient) claimEvent(session, sequence uint64) *api.ClaimEvent {
	c.t.Helper()
	return c.awaitEvent("the event of a lock request", func(r *api.Response) bool {
		return r.GetClaim().GetSession() == session && r.GetClaim().GetSequence() == sequence
	}).GetClaim()
}

func (c *testClient) mustPut(key, value string) uint64 {
	c.t.Helper()
	return c.mustCall(putRequest(key, value)).GetTxn().GetRevision()
}

func putRequest(key, value string) *api.Request {
	return &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{
		Put: &api.PutOp{Key: []byte(key), Value: []byte(value)},
	}}}}}}
}

// gatedConn is a connection whose reads block while shut is set.
type gatedConn struct {
	net.Conn
	shut atomic.Bool
	open chan struct{} // closed when reads may continue
}

func (g *gatedConn) Read(p []byte) (int, error) {
	if g.shut.Load() {
		<-g.open
	}
	return g.Conn.Read(p)
}
