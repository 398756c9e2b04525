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
	"github.com/conch-lock/conch/internal/testing/memcell"
	"github.com/conch-lock/conch/locks"
	table "github.com/conch-lock/conch/sessions"
)

// fakeCell is any number of nodes in front of one real cell in memory. Each node has its own way of failing.
type fakeCell struct {
	t  testing.TB
	wg sync.WaitGroup

	mu    sync.Mutex
	real  *memcell.Cell
	nodes map[string]*fakeNode

	credential string // that clients have to show; empty: any
	lasts      uint64 // milliseconds for which it is valid; 0: for ever
	soon       bool   // it expires soon
	life       uint64 // sent in greetings
	released   bool   // it compares no nonces, knows neither Keep nor Or, and ignores for how long claims are held

	skip           func(*api.WatchEvent) bool // events that watches do not get
	partsOf        int                        // a revision is delivered so many events at a time; 0: as a whole
	breakAfterPart bool                       // once: the connection breaks after a first part

	// What has reached the cell.
	renewals int             // credentials that were shown again
	nonces   map[string]bool // of sessions
	used     map[uint64]*sessionUse
	ranges   []*api.RangeRequest
	applied  map[string]int // requests by their kind, without repetitions
}

// sessionUse is what clients have sent for a session.
type sessionUse struct {
	number   uint64 // of the newest keep-alive
	acked    uint64
	requests map[uint64]*api.Request // by sequence
}

type fakeNode struct {
	cell     *fakeCell
	endpoint string

	// Guarded by cell.mu.
	down     bool          // refuses connections
	mute     bool          // swallows everything
	cutOff   bool          // answers only requests that need no leader, and sends no events
	full     bool          // ends streams with an error
	deaf     bool          // hears keep-alives and acknowledges none
	slow     time.Duration // all of its answers come so late
	hook     func(*api.Request) fault
	hint     *api.LeaderHint
	streams  map[*fakeStream]bool
	accepted int
	frames   []int // requests of each frame received
	beats    []int // sessions of each KeepAlive received
}

// fault is what a hook does to a request. The zero value lets it pass.
type fault struct {
	refuse    *api.Error    // answer this and do nothing
	lose      bool          // do nothing and do not answer
	loseReply bool          // do it and do not answer
	kill      bool          // then break the connection
	delay     time.Duration // of the answer
}

type fakeStream struct {
	node *fakeNode
	conn *faultConn          // the client's end
	put  func(*api.Response) // sends it now
	late []*api.Response     // responses of a slow node that are under way, oldest first

	real    *memcell.Stream
	request *api.Request // that the cell is given just now
	fault   fault        // for its answer
}

func newFakeCell(t testing.TB, endpoints ...string) *fakeCell {
	f := &fakeCell{t: t, nodes: map[string]*fakeNode{}, applied: map[string]int{}}
	f.with(f.replace)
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

func (c *faultConn) muted() bool {
	c.node.cell.mu.Lock()
	defer c.node.cell.mu.Unlock()
	return c.node.mute
}

func (c *faultConn) Write(p []byte) (int, error) {
	if c.muted() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *faultConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || !c.muted() {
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
	f.wg.Go(func() { n.serve(far, fc) })
	return fc, nil
}

// unplug disconnects all clients from all nodes, and returns when they have noticed.
func (f *fakeCell) unplug() {
	f.with(func() {
		for _, n := range f.nodes {
			n.down = true
		}
	})
	for e := range f.nodes {
		f.cut(e)
	}
	synctest.Wait()
}

// plug ends that, and whatever else kept nodes from being reached.
func (f *fakeCell) plug() {
	f.with(func() {
		for _, n := range f.nodes {
			n.down = false
		}
	})
}

// serve serves one connection, of which near is the client's end.
func (n *fakeNode) serve(far net.Conn, near *faultConn) {
	f := n.cell
	memcell.Serve(f.t, far, func(put func(*api.Response)) (memcell.Handler, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if n.full {
			return nil, drpcerr.WithCode(errors.New("this node is stopping"), uint64(api.Code_UNAVAILABLE))
		}
		st := &fakeStream{node: n, conn: near, put: put}
		n.streams[st] = true
		st.real = f.real.Open(st.respond)
		return st, nil
	})
}

func (st *fakeStream) Take(requests []*api.Request) {
	st.node.cell.with(func() {
		st.node.frames = append(st.node.frames, len(requests))
		for _, r := range requests {
			st.handle(r)
		}
	})
}

func (st *fakeStream) Close() {
	st.node.cell.with(func() {
		delete(st.node.streams, st)
		st.real.Close()
	})
}

func (st *fakeStream) break_() { _ = st.conn.Conn.Close() }

// send answers. Needs mu.
func (st *fakeStream) send(r *api.Response) {
	if q := st.request; st.node.cutOff && (q == nil || r.GetId() != q.GetId() || len(r.GetWatch().GetEvents()) > 0) {
		return
	}
	if late := st.node.slow; late > 0 {
		st.late = append(st.late, r)
		time.AfterFunc(late, func() { // timers of the same moment run in any order
			st.node.cell.with(func() {
				st.put(st.late[0])
				st.late = st.late[1:]
			})
		})
		return
	}
	st.put(r)
}

// handle does to a request what its node's hook says, and passes it on to the cell. Needs mu.
func (st *fakeStream) handle(r *api.Request) {
	var ft fault
	if st.node.hook != nil && r.GetHello() == nil {
		ft = st.node.hook(r)
	}
	ft.lose = ft.lose || st.node.cutOff && r.GetHello() == nil && r.GetCancelWatch() == nil && r.GetWatch().GetFromRevision() == 0
	switch {
	case ft.refuse != nil:
		st.send(&api.Response{Id: r.GetId(), Error: ft.refuse})
	case !ft.lose:
		st.request, st.fault = r, ft
		if answer := st.ownAnswer(r); answer != nil {
			answer.Id = r.GetId()
			st.respond(answer)
		} else if st.node.note(r) {
			st.real.Take(st.node.cell.alter(proto.CloneOf(r)))
		}
		st.request, st.fault = nil, fault{}
	}
	if ft.kill {
		st.break_()
	}
}

func refusal(code api.Code, format string) *api.Response {
	return &api.Response{Error: &api.Error{Code: code, Message: format, Definite: true}}
}

// ownAnswer is the answer that a node gives without the service, about its cell and credentials; nil: there is none.
func (st *fakeStream) ownAnswer(r *api.Request) *api.Response {
	f := st.node.cell
	switch hello, again := r.GetHello(), r.GetAuthenticate(); {
	case hello != nil && hello.GetCell() != "default":
		return refusal(api.Code_CELL_NOT_FOUND, "no cell "+hello.GetCell())
	case hello != nil && f.credential != "" && hello.GetCredential() != f.credential:
		return refusal(api.Code_UNAUTHENTICATED, "the access token is wrong")
	case again != nil:
		if f.renewals++; again.GetCredential() != f.credential {
			return refusal(api.Code_UNAUTHENTICATED, "the credential is wrong")
		}
		return &api.Response{Result: &api.Response_Authenticate{Authenticate: &api.AuthenticateResponse{ExpiresInMs: f.lasts}}}
	}
	return nil
}

// note counts a request and checks its numbers. It reports whether the node passes it on.
func (n *fakeNode) note(r *api.Request) bool {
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
		if n.beats = append(n.beats, len(q.GetSessions())); n.deaf {
			return false
		}
		for _, k := range q.GetSessions() {
			s := f.use(k.GetSession())
			if k.GetNumber() <= s.number {
				f.t.Errorf("session %d: keep-alive %d after %d", k.GetSession(), k.GetNumber(), s.number)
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
			f.t.Errorf("session %d: request %d acknowledges %d", q.GetSession(), q.GetSequence(), q.GetAcked())
		}
		s := f.use(q.GetSession())
		s.acked = max(s.acked, q.GetAcked())
		if s.requests[q.GetSequence()] != nil {
			return true // a repetition
		}
		s.requests[q.GetSequence()] = r
	}
	f.applied[kind]++
	return true
}

// use is what clients have sent for a session.
func (f *fakeCell) use(session uint64) *sessionUse {
	if f.used[session] == nil {
		f.used[session] = &sessionUse{requests: map[uint64]*api.Request{}}
	}
	return f.used[session]
}

// unacked is how many replies the cell has to remember for a session.
func (s *sessionUse) unacked() (n int) {
	for sequence := range s.requests {
		if sequence > s.acked {
			n++
		}
	}
	return n
}

// alter makes the pages of elections small, and leaves out of a request what a released server does not read.
func (f *fakeCell) alter(r *api.Request) *api.Request {
	if q := r.GetRange(); q.GetSpace() == api.Space_ELECTIONS {
		q.Limit = 2
	}
	if !f.released {
		return r
	}
	switch q := r.GetOp().(type) {
	case *api.Request_AttachSession:
		q.AttachSession.Nonce = nil
	case *api.Request_Acquire:
		q.Acquire.AtLeastMs, q.Acquire.AtMostMs, q.Acquire.Keep, q.Acquire.Any = 0, 0, false, false
	case *api.Request_Campaign:
		q.Campaign.AtLeastMs, q.Campaign.AtMostMs = 0, 0
	}
	return r
}

// respond passes a response of the cell on to the client, with the faults that are due. Needs mu.
func (st *fakeStream) respond(r *api.Response) {
	f := st.node.cell
	switch x := r.GetResult().(type) {
	case *api.Response_Hello:
		h := x.Hello
		h.Node, h.Leader, h.Life, h.CredentialExpiresInMs, h.CredentialExpiresSoon = st.node.endpoint, st.node.hint, f.life, f.lasts, f.soon
	case *api.Response_Status:
		x.Status.Node = st.node.endpoint
	case *api.Response_Watch:
		st.inParts(r.GetId(), x.Watch)
		return
	}
	answers := st.request != nil && r.GetId() == st.request.GetId() && r.GetId() != 0 || r.GetAlive() != nil && st.request.GetKeepAlive() != nil
	switch {
	case answers && st.fault.loseReply:
	case answers && st.fault.delay > 0:
		time.AfterFunc(st.fault.delay, func() { st.put(r) })
	default:
		st.send(r)
	}
}

// inParts sends the response of a watch.
func (st *fakeStream) inParts(id uint64, w *api.WatchResponse) {
	f, events := st.node.cell, w.Events
	send := func(part *api.WatchResponse) {
		st.send(&api.Response{Id: id, Result: &api.Response_Watch{Watch: part}})
	}
	if f.skip != nil {
		events = slices.DeleteFunc(slices.Clone(events), f.skip)
	}
	for ; f.partsOf > 0 && len(events) > f.partsOf; events = events[f.partsOf:] {
		send(&api.WatchResponse{Revision: events[f.partsOf].GetKv().GetModRevision() - 1, Events: events[:f.partsOf]})
		if f.breakAfterPart {
			f.breakAfterPart = false
			time.AfterFunc(time.Millisecond, st.break_)
			return
		}
	}
	w.Events = events
	send(w)
}

// with runs f with the cell's lock.
func (f *fakeCell) with(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// count returns how many requests of a kind the cell has had.
func (f *fakeCell) count(kind string) (n int) {
	f.with(func() { n = f.applied[kind] })
	return n
}

// cut breaks every connection to a node.
func (f *fakeCell) cut(endpoint string) {
	f.with(func() {
		for st := range f.nodes[endpoint].streams {
			st.break_()
		}
	})
}

// hook sets what a node does to requests; nil: nothing.
func (f *fakeCell) hook(endpoint string, h func(*api.Request) fault) {
	f.with(func() { f.nodes[endpoint].hook = h })
}

// queue returns how many claims hold and await a lock, or an election whose name follows "election ".
func (f *fakeCell) queue(name string) (holders, waiters int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.real.Machine()
	if name, ok := strings.CutPrefix(name, "election "); ok {
		if e := m.Elections().Get(locks.Name(name)); e != nil && e.Leader() != nil {
			return 1, e.Waiting()
		}
	} else if l := m.Locks().Get(locks.Name(name)); l != nil {
		return l.Holders(), l.Waiting()
	}
	return 0, 0
}

// The rest is what other clients and operators do at the cell, and what they see there. All of it needs mu.

// replace begins the cell anew, as with empty directories: everything counts from the beginning again.
func (f *fakeCell) replace() {
	f.real, f.nonces, f.used = memcell.New(f.t, &f.mu), map[string]bool{}, map[uint64]*sessionUse{}
	f.life++
}

func (f *fakeCell) sessions() int    { return f.real.Machine().Sessions().Len() }
func (f *fakeCell) token() uint64    { return uint64(f.real.Machine().Token()) }
func (f *fakeCell) revision() uint64 { return f.real.Machine().Store().Revision() }

// claims is how many claims and candidacies a session has.
func (f *fakeCell) claims(id SessionID) int {
	return len(f.real.Machine().Claims(table.ID(id))) + len(f.real.Machine().Candidacies(table.ID(id)))
}

// stranger opens a session of another client.
func (f *fakeCell) stranger() uint64 {
	nonce := make([]byte, len(table.Nonce{}))
	rand.Read(nonce)
	return f.real.Ask(&api.OpenSessionRequest{Nonce: nonce, TtlMs: uint64(time.Hour.Milliseconds())}).GetOpenSession().GetSession()
}

func (f *fakeCell) end(id SessionID) {
	f.real.Ask(&api.EndSessionRequest{Session: uint64(id), Reason: "a test"})
}

// breakLock breaks the grant of a lock.
func (f *fakeCell) breakLock(name, reason string) {
	token := f.real.Ask(&api.ShowLockRequest{Name: name}).GetShowLock().GetLock().GetToken()
	f.real.Ask(&api.BreakLockRequest{Name: name, Token: token, Reason: reason})
}

func (f *fakeCell) leaderToken(name string) uint64 {
	return f.real.Ask(&api.ShowElectionRequest{Name: name}).GetShowElection().GetElection().GetLeader().GetToken()
}

// oust ends a leadership.
func (f *fakeCell) oust(name, reason string) {
	f.real.Ask(&api.ResignRequest{Name: name, Token: f.leaderToken(name), Reason: reason})
}

// handOver gives a leadership to another client.
func (f *fakeCell) handOver(name, reason string) {
	to, st := f.stranger(), f.real.Open(func(*api.Response) {})
	st.Take(&api.Request{Id: 1, Op: &api.Request_Campaign{Campaign: &api.CampaignRequest{Session: to, Sequence: 1, Name: name}}})
	f.real.Ask(&api.TransferRequest{Name: name, Token: f.leaderToken(name), To: to, Reason: reason})
}

// change has the leader proclaim another value.
func (f *fakeCell) change(name, value string) {
	f.real.Ask(&api.ProclaimRequest{Name: name, Token: f.leaderToken(name), Value: []byte(value)})
}

// put writes keys in one revision.
func (f *fakeCell) put(value string, keys ...string) {
	q := &api.TxnRequest{}
	for _, k := range keys {
		q.Success = append(q.Success, &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(k), Value: []byte(value)}}})
	}
	f.real.Ask(q)
}

// compact makes so many revisions, and drops the history before the last one.
func (f *fakeCell) compact(revisions int) {
	for range revisions {
		f.put("", "elsewhere")
	}
	f.real.Ask(&api.CompactRequest{Revision: f.revision()})
}
