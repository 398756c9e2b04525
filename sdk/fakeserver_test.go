package sdk

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"storj.io/drpc/drpcerr"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/locks"
	table "github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/memcell"
)

// fakeCell is any number of fake nodes in front of one real in-memory cell. Faults are configured for each node.
type fakeCell struct {
	t  testing.TB
	wg sync.WaitGroup

	mu    sync.Mutex
	real  *memcell.Cell
	nodes map[string]*fakeNode

	credential       string // the credential that clients must present; empty accepts any
	credentialMillis uint64 // the credential's lifetime in milliseconds; 0 means no expiry
	expiresSoon      bool   // the credential is about to expire
	life             uint64 // the cell's incarnation, which hello responses report

	// awaitsHolders makes breakLock, breakLeadership and endSession wait for the holder's stop. Otherwise they are forced.
	awaitsHolders bool

	dropEvent      func(*api.WatchEvent) bool // selects events to drop from watches
	eventsPerPart  int                        // the most events in one watch response; 0 sends whole revisions
	breakAfterPart bool                       // breaks the connection once, after the first part of a revision

	// The following fields record the requests that have reached the cell.
	renewals int             // the number of credential renewals
	nonces   map[string]bool // the nonces of opened sessions
	used     map[uint64]*sessionUse
	ranges   []*api.RangeRequest
	applied  map[string]int // request counts by kind, without retries
}

// sessionUse records what clients have sent for a session.
type sessionUse struct {
	number   uint64 // the number of the newest keep-alive
	acked    uint64
	requests map[uint64]*api.Request // keyed by sequence number
}

type fakeNode struct {
	cell     *fakeCell
	endpoint string

	// Guarded by cell.mu.
	down              bool          // rejects connections
	dropsTraffic      bool          // drops all traffic
	cutOff            bool          // responds only to requests that need no leader, and sends no events
	full              bool          // ends streams with an error
	ignoresKeepAlives bool          // receives keep-alives, but does not acknowledge any
	responseDelay     time.Duration // the delay of every response
	hook              func(*api.Request) fault
	hint              *api.LeaderHint
	streams           map[*fakeStream]bool
	accepted          int
	frameSizes        []int // the number of requests in each received frame
	keepAliveSizes    []int // the number of sessions in each received KeepAlive
}

// fault is what a hook does to a request. The zero value passes the request to the cell.
type fault struct {
	refuse    *api.Error    // respond with this error instead of executing the request
	lose      bool          // drop the request
	loseReply bool          // execute the request, and drop the response
	kill      bool          // break the connection afterwards
	delay     time.Duration // the delay of the response
}

type fakeStream struct {
	node    *fakeNode
	conn    *faultConn          // the client's end
	sendNow func(*api.Response) // sends a response without delay
	delayed []*api.Response     // a slow node's responses in flight, oldest first

	real    *memcell.Stream
	request *api.Request // the request that the cell is currently executing
	fault   fault        // the fault for that request's response
}

func newFakeCell(t testing.TB, endpoints ...string) *fakeCell {
	f := &fakeCell{t: t, nodes: map[string]*fakeNode{}, applied: map[string]int{}}
	f.withLock(f.replaceCell)
	for _, e := range endpoints {
		f.nodes[e] = &fakeNode{cell: f, endpoint: e, streams: map[*fakeStream]bool{}}
	}
	return f
}

// faultConn is the client's end of a connection.
type faultConn struct {
	net.Conn
	node *fakeNode
}

func (c *faultConn) dropsTraffic() bool {
	c.node.cell.mu.Lock()
	defer c.node.cell.mu.Unlock()
	return c.node.dropsTraffic
}

func (c *faultConn) Write(p []byte) (int, error) {
	if c.dropsTraffic() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *faultConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || !c.dropsTraffic() {
			return n, err
		}
	}
}

func (f *fakeCell) dial(ctx context.Context, endpoint string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.nodes[endpoint]
	if n == nil || n.down {
		return nil, errors.New("connection refused")
	}
	n.accepted++
	near, far := net.Pipe()
	fc := &faultConn{Conn: near, node: n}
	f.wg.Go(func() { n.serveConn(far, fc) })
	return fc, nil
}

// disconnectAll disconnects all clients from all nodes, and returns when the clients have noticed.
func (f *fakeCell) disconnectAll() {
	f.withLock(func() {
		for _, n := range f.nodes {
			n.down = true
		}
	})
	for e := range f.nodes {
		f.breakConnections(e)
	}
	synctest.Wait()
}

// restoreNodes lets all nodes accept connections again.
func (f *fakeCell) restoreNodes() {
	f.withLock(func() {
		for _, n := range f.nodes {
			n.down = false
		}
	})
}

// serveConn serves one connection. far is the server's end, and near is the client's end.
func (n *fakeNode) serveConn(far net.Conn, near *faultConn) {
	f := n.cell
	memcell.Serve(f.t, far, func(put func(*api.Response)) (memcell.Handler, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if n.full {
			return nil, drpcerr.WithCode(errors.New("this node is stopping"), uint64(api.Code_UNAVAILABLE))
		}
		st := &fakeStream{node: n, conn: near, sendNow: put}
		n.streams[st] = true
		st.real = f.real.Open(st.forwardResponse)
		return st, nil
	})
}

func (st *fakeStream) Take(requests []*api.Request) {
	st.node.cell.withLock(func() {
		st.node.frameSizes = append(st.node.frameSizes, len(requests))
		for _, r := range requests {
			st.handleRequest(r)
		}
	})
}

func (st *fakeStream) Close() {
	st.node.cell.withLock(func() {
		delete(st.node.streams, st)
		st.real.Close()
	})
}

func (st *fakeStream) breakConn() { _ = st.conn.Conn.Close() }

// sendResponse sends a response, after the node's delay. The caller must hold mu.
func (st *fakeStream) sendResponse(r *api.Response) {
	if q := st.request; st.node.cutOff && (q == nil || r.GetId() != q.GetId() || len(r.GetWatch().GetEvents()) > 0) {
		return
	}
	if late := st.node.responseDelay; late > 0 {
		st.delayed = append(st.delayed, r)
		time.AfterFunc(late, func() { // Timers that fire at the same time run in any order.
			st.node.cell.withLock(func() {
				st.sendNow(st.delayed[0])
				st.delayed = st.delayed[1:]
			})
		})
		return
	}
	st.sendNow(r)
}

// handleRequest applies the node's hook to a request, and passes the request to the cell. The caller must hold mu.
func (st *fakeStream) handleRequest(r *api.Request) {
	var ft fault
	if st.node.hook != nil && r.GetHello() == nil {
		ft = st.node.hook(r)
	}
	ft.lose = ft.lose || (st.node.cutOff && r.GetHello() == nil && r.GetCancelWatch() == nil && r.GetWatch().GetFromRevision() == 0)
	switch {
	case ft.refuse != nil:
		st.sendResponse(&api.Response{Id: r.GetId(), Error: ft.refuse})
	case !ft.lose:
		st.request, st.fault = r, ft
		if answer := st.localResponse(r); answer != nil {
			answer.Id = r.GetId()
			st.forwardResponse(answer)
		} else if st.node.recordRequest(r) {
			st.real.Take(st.node.cell.rewriteRequest(proto.CloneOf(r)))
		}
		st.request, st.fault = nil, fault{}
	}
	if ft.kill {
		st.breakConn()
	}
}

func errorResponse(code api.Code, format string) *api.Response {
	return &api.Response{Error: &api.Error{Code: code, Message: format, Definite: true}}
}

// localResponse returns the response that a node gives without the service, about the cell and credentials, or nil.
func (st *fakeStream) localResponse(r *api.Request) *api.Response {
	f := st.node.cell
	switch hello, again := r.GetHello(), r.GetAuthenticate(); {
	case hello != nil && hello.GetCell() != "default":
		return errorResponse(api.Code_CELL_NOT_FOUND, "no cell "+hello.GetCell())
	case hello != nil && f.credential != "" && hello.GetCredential() != f.credential:
		return errorResponse(api.Code_UNAUTHENTICATED, "the access token is wrong")
	case again != nil:
		f.renewals++
		if again.GetCredential() != f.credential {
			return errorResponse(api.Code_UNAUTHENTICATED, "the credential is wrong")
		}
		return &api.Response{Result: &api.Response_Authenticate{Authenticate: &api.AuthenticateResponse{ExpiresInMs: f.credentialMillis}}}
	}
	return nil
}

// recordRequest counts a request and checks the request's sequence numbers. The result says whether the node forwards the
// request.
func (n *fakeNode) recordRequest(r *api.Request) bool {
	f, m := n.cell, r.ProtoReflect()
	op := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	kind := string(op.Name())
	switch q := m.Get(op).Message().Interface().(type) {
	case *api.OpenSessionRequest:
		f.nonces[string(q.GetNonce())] = true
		if q.GetAcquire() != nil {
			f.applied["first_lock"]++
		}
	case *api.RangeRequest:
		f.ranges = append(f.ranges, q)
	case *api.KeepAliveRequest:
		n.keepAliveSizes = append(n.keepAliveSizes, len(q.GetSessions()))
		if n.ignoresKeepAlives {
			return false
		}
		for _, k := range q.GetSessions() {
			s := f.sessionUseOf(k.GetSession())
			if k.GetNumber() <= s.number {
				f.t.Errorf("session %d sent keep-alive %d after %d, want increasing numbers", k.GetSession(), k.GetNumber(), s.number)
			}
			s.number = k.GetNumber()
		}
	case interface {
		GetSession() uint64
		GetSequence() uint64
		GetAcked() uint64
	}:
		if q.GetSequence() == 0 {
			break
		}
		if q.GetAcked() >= q.GetSequence() {
			f.t.Errorf("session %d: request %d acknowledges %d, want only earlier requests", q.GetSession(), q.GetSequence(), q.GetAcked())
		}
		s := f.sessionUseOf(q.GetSession())
		s.acked = max(s.acked, q.GetAcked())
		if s.requests[q.GetSequence()] != nil {
			return true // The request is a retry.
		}
		s.requests[q.GetSequence()] = r
	}
	f.applied[kind]++
	return true
}

// sessionUseOf returns the record of what clients have sent for a session.
func (f *fakeCell) sessionUseOf(session uint64) *sessionUse {
	if f.used[session] == nil {
		f.used[session] = &sessionUse{requests: map[uint64]*api.Request{}}
	}
	return f.used[session]
}

// countUnacked returns how many replies the cell has to remember for a session.
func (s *sessionUse) countUnacked() (n int) {
	for sequence := range s.requests {
		if sequence > s.acked {
			n++
		}
	}
	return n
}

// rewriteRequest reduces the page size of election lists.
func (f *fakeCell) rewriteRequest(r *api.Request) *api.Request {
	if q := r.GetRange(); q.GetSpace() == api.Space_ELECTIONS {
		q.Limit = 2
	}
	return r
}

// forwardResponse passes a response of the cell to the client, and applies any faults. The caller must hold mu.
func (st *fakeStream) forwardResponse(r *api.Response) {
	f := st.node.cell
	switch x := r.GetResult().(type) {
	case *api.Response_Hello:
		h := x.Hello
		h.Node, h.Leader, h.Life, h.CredentialExpiresInMs, h.CredentialExpiresSoon = st.node.endpoint,
			st.node.hint, f.life, f.credentialMillis, f.expiresSoon
	case *api.Response_Status:
		x.Status.Node = st.node.endpoint
	case *api.Response_Watch:
		st.sendInParts(r.GetId(), x.Watch)
		return
	}
	answers := (st.request != nil && r.GetId() == st.request.GetId() && r.GetId() != 0) ||
		(r.GetAlive() != nil && st.request.GetKeepAlive() != nil)
	switch {
	case answers && st.fault.loseReply:
	case answers && st.fault.delay > 0:
		time.AfterFunc(st.fault.delay, func() { st.sendNow(r) })
	default:
		st.sendResponse(r)
	}
}

// sendInParts sends a watch response, split as eventsPerPart says.
func (st *fakeStream) sendInParts(id uint64, w *api.WatchResponse) {
	f, events := st.node.cell, w.Events
	send := func(part *api.WatchResponse) {
		st.sendResponse(&api.Response{Id: id, Result: &api.Response_Watch{Watch: part}})
	}
	if f.dropEvent != nil {
		events = slices.DeleteFunc(slices.Clone(events), f.dropEvent)
	}
	for ; f.eventsPerPart > 0 && len(events) > f.eventsPerPart; events = events[f.eventsPerPart:] {
		send(&api.WatchResponse{Revision: events[f.eventsPerPart].GetKv().GetModRevision() - 1, Events: events[:f.eventsPerPart]})
		if f.breakAfterPart {
			f.breakAfterPart = false
			time.AfterFunc(time.Millisecond, st.breakConn)
			return
		}
	}
	w.Events = events
	send(w)
}

// withLock runs do with the cell's lock held.
func (f *fakeCell) withLock(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// requestCount returns how many requests of a kind the cell has received.
func (f *fakeCell) requestCount(kind string) (n int) {
	f.withLock(func() { n = f.applied[kind] })
	return n
}

// breakConnections breaks every connection to a node.
func (f *fakeCell) breakConnections(endpoint string) {
	f.withLock(func() {
		for st := range f.nodes[endpoint].streams {
			st.breakConn()
		}
	})
}

// setHook sets the function that chooses a node's fault for each request. A nil hook removes the function.
func (f *fakeCell) setHook(endpoint string, h func(*api.Request) fault) {
	f.withLock(func() { f.nodes[endpoint].hook = h })
}

// queueSizes returns the numbers of holders and waiters of a lock. A name with the prefix "election " selects an election.
func (f *fakeCell) queueSizes(name string) (holders, waiters int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.real.Machine()
	if name, ok := strings.CutPrefix(name, "election "); ok {
		if e := m.Elections().Get(locks.Name(name)); e != nil && e.Leader() != nil {
			return 1, e.WaitingCount()
		}
	} else if l := m.Locks().Get(locks.Name(name)); l != nil {
		return l.Holders(), l.WaitingCount()
	}
	return 0, 0
}

// The remaining methods act as other clients and operators of the cell. The caller must hold mu.

// replaceCell starts a new cell, as if the data directories were empty. All counters start again.
func (f *fakeCell) replaceCell() {
	f.real, f.nonces, f.used = memcell.New(f.t, &f.mu), map[string]bool{}, map[uint64]*sessionUse{}
	f.life++
}

func (f *fakeCell) sessionCount() int    { return f.real.Machine().Sessions().Len() }
func (f *fakeCell) lastToken() uint64    { return uint64(f.real.Machine().LastToken()) }
func (f *fakeCell) lastRevision() uint64 { return f.real.Machine().Store().Revision() }

// claimCount returns how many claims and candidacies a session has.
func (f *fakeCell) claimCount(id SessionID) int {
	return len(f.real.Machine().Claims(table.ID(id))) + len(f.real.Machine().Candidacies(table.ID(id)))
}

// openOtherSession opens a session of another client.
func (f *fakeCell) openOtherSession() uint64 {
	nonce := make([]byte, len(table.Nonce{}))
	rand.Read(nonce)
	return f.real.Ask(&api.OpenSessionRequest{Nonce: nonce, TtlMs: uint64(time.Hour.Milliseconds())}).GetOpenSession().GetSession()
}

func (f *fakeCell) endSession(id SessionID) {
	f.real.Ask(&api.EndSessionRequest{Session: uint64(id), Reason: "a test", Force: !f.awaitsHolders})
}

// breakLock breaks the grant of a lock.
func (f *fakeCell) breakLock(name, reason string) {
	token := f.real.Ask(&api.ShowLockRequest{Name: name}).GetShowLock().GetLock().GetToken()
	q := &api.BreakLockRequest{Name: name, Token: token, Reason: reason}
	if !f.awaitsHolders {
		q.Token, q.ForceToken = 0, token
	}
	f.real.Ask(q)
}

func (f *fakeCell) leaderToken(name string) uint64 {
	return f.real.Ask(&api.ShowElectionRequest{Name: name}).GetShowElection().GetElection().GetLeader().GetToken()
}

// breakLeadership ends a leadership as an operator.
func (f *fakeCell) breakLeadership(name, reason string) {
	f.real.Ask(&api.ResignRequest{Name: name, Token: f.leaderToken(name), Reason: reason, Force: !f.awaitsHolders})
}

// handOver transfers a leadership to another client.
func (f *fakeCell) handOver(name, reason string) {
	to, st := f.openOtherSession(), f.real.Open(func(*api.Response) {})
	st.Take(&api.Request{Id: 1, Op: &api.Request_Campaign{Campaign: &api.CampaignRequest{Session: to, Sequence: 1, Name: name}}})
	f.real.Ask(&api.TransferRequest{Name: name, Token: f.leaderToken(name), To: to, Reason: reason})
}

// setLeaderValue has the leader set another value.
func (f *fakeCell) setLeaderValue(name, value string) {
	f.real.Ask(&api.ProclaimRequest{Name: name, Token: f.leaderToken(name), Value: []byte(value)})
}

// putKeys writes keys in one revision.
func (f *fakeCell) putKeys(value string, keys ...string) {
	q := &api.TxnRequest{}
	for _, k := range keys {
		q.Success = append(q.Success, &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(k), Value: []byte(value)}}})
	}
	f.real.Ask(q)
}

// writeAndCompact creates the given number of revisions, and compacts the history before the last revision.
func (f *fakeCell) writeAndCompact(revisions int) {
	for range revisions {
		f.putKeys("", "elsewhere")
	}
	f.real.Ask(&api.CompactRequest{Revision: f.lastRevision()})
}
