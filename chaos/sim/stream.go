package sim

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/service"
)

var (
	streamEnded = coverage.Register("stream ended by its node")
	readLate    = coverage.Register("request read from a stream that its client had replaced at the same node")
)

// maxUnreadResponses is how many responses may be in flight to a client before its watches fall behind.
const maxUnreadResponses = 8

// stream is both ends of a connection from a client to a node. As with TCP, messages stay in order, and a lost message breaks the
// connection. The node learns of the break late.
type stream struct {
	service.Stream
	c    *client
	n    *node
	run  int                 // the number of the node's process
	take func(*api.Response) // receives pushed messages

	// The client's end.
	over    bool             // it is broken, ended or given up
	greeted bool             // hello was answered
	early   []*call          // the calls that wait for the response to hello
	calls   map[uint64]*call // without an answer
	sent    time.Duration    // when the newest request arrives

	// The node's end.
	at      *server // nil: it has not arrived
	queue   []*api.Response
	unread  int
	latest  time.Duration // when the newest response arrives
	ended   bool
	full    bool             // watches wait for room
	watches map[uint64]*call // the requested watches
	running map[uint64]bool  // watches that have started and not ended
	lag     lagCheck
	newer   bool // its client has opened another one for its session at this node

	endedByNode bool
}

// dial opens a stream to a node.
func (c *client) dial(n *node, take func(*api.Response)) *stream {
	st := &stream{c: c, n: n, run: n.run, take: take, calls: map[uint64]*call{}, watches: map[uint64]*call{}, running: map[uint64]bool{}}
	st.Caller, st.Out = &c.caller, st
	st.transmit(c.newCall("hello", &api.Hello{}, func(r *api.Response) {
		if r.Error != nil {
			st.close()
			return
		}
		st.greeted = true
		for _, x := range st.early {
			st.transmit(x)
		}
		st.early = nil
	}))
	return st
}

// send sends a call once the node has responded to the hello message. A process that has exited never responds.
func (st *stream) send(x *call) {
	switch {
	case st.greeted:
		st.transmit(x)
	case st.run != st.n.run:
		st.close()
	default:
		st.early = append(st.early, x)
	}
}

func (st *stream) transmit(x *call) {
	x.Stream, x.stream = &st.Stream, st
	if x.then != nil {
		st.calls[x.ID] = x
	}
	st.toNode(func() {
		if st.newer {
			st.c.w.cover(readLate)
		}
		st.at.acceptCall(x)
	})
}

// toNode calls do at the node after all that was sent before.
func (st *stream) toNode(do func()) {
	w, n := st.c.w, st.n
	st.sent = max(st.sent, w.now+w.net.randomDelay())
	w.after(st.sent-w.now, func() {
		if n.run != st.run || !n.up || st.c.isCut(n.id) || len(n.server.inbox) > maxQueuedMessages {
			st.close()
			st.ended = true
		}
		if st.ended {
			return
		}
		if st.at == nil {
			st.at = n.server
			st.at.opened++
			st.Number = st.at.opened
		}
		do()
	})
}

// close abandons the stream. Messages that the client has already sent still arrive, and the node notices up to 2 s later.
func (st *stream) close() { st.closeAfter(2 * time.Second) }

// closeAfter is like close, and the node notices within the given time after the last message.
func (st *stream) closeAfter(maxDelay time.Duration) {
	if st.over {
		return
	}
	st.over, st.early, st.calls = true, nil, map[uint64]*call{}
	w := st.c.w
	w.after(max(st.sent-w.now, 0)+randomDuration(w.net.rng, 0, maxDelay), st.detachFromService)
}

// detachFromService makes the service forget the stream.
func (st *stream) detachFromService() {
	st.ended = true
	if st.at != nil && st.at.isRunning() {
		st.at.Submit(service.Item{Run: func() {
			st.ClosedByClient = !st.endedByNode
			st.at.service.Leave(&st.Stream)
		}})
	}
}

// Push implements [service.ResponseQueue].
func (st *stream) Push(r *api.Response) {
	if !st.ended && st.at.isRunning() {
		st.checkPush(r)
		if st.running[r.Id] && r.Error.GetCode() == api.Code_NO_LEADER {
			st.c.w.cover(watcherEvicted)
		}
		st.trackWatches(nil, r)
		st.queue = append(st.queue, r)
	}
}

// Write implements [service.ResponseQueue].
func (st *stream) Write(bool) {
	w, n, list := st.c.w, st.n, st.queue
	if len(list) == 0 || !st.at.isRunning() {
		return
	}
	st.queue = nil
	st.unread += len(list)
	st.latest = max(st.latest, w.now+n.lag+n.work+w.net.randomDelay())
	w.after(st.latest-w.now, func() {
		if st.c.isCut(n.id) || st.run != n.run {
			st.close()
			return
		}
		st.c.receive(func() { st.deliverResponses(list) })
	})
}

// deliverResponses passes the arrived responses to the client, which frees buffer space at the node.
func (st *stream) deliverResponses(list []*api.Response) {
	for _, r := range list {
		switch x := st.calls[r.Id]; {
		case st.over:
			return
		case x != nil:
			delete(st.calls, r.Id)
			x.deliverResponse()
		case r.Id == 0 && r.Error != nil:
			st.close()
		default:
			st.take(r)
		}
	}
	st.unread -= len(list)
	if st.full && st.at.isRunning() {
		st.full = false
		st.at.Submit(service.Item{Run: st.CatchUp})
	}
}

// End implements [service.ResponseQueue].
func (st *stream) End(e *api.Error) {
	if st.ended || !st.at.isRunning() {
		return
	}
	st.c.w.cover(streamEnded)
	st.endedByNode = true
	if len(st.running) > 0 && e.Code == api.Code_UNAVAILABLE && e.RetryAfterMs != 0 {
		st.c.w.cover(watcherEvicted)
	}
	if e.Code == api.Code_UNAUTHENTICATED {
		st.at.checkBlocked(st.c)
	}
	st.queue = append(st.queue, &api.Response{Error: e})
	st.Write(true)
	st.detachFromService()
}

// CanQueue implements [service.ResponseQueue].
func (st *stream) CanQueue(int) bool {
	room := st.unread+len(st.queue) < maxUnreadResponses
	st.full = st.full || !room
	return room
}

// Unwritten implements [service.ResponseQueue].
func (st *stream) Unwritten() int { return 0 }

// SendFirst implements [service.ResponseQueue].
func (st *stream) SendFirst(uint64) {}

// SetHasState implements [service.ResponseQueue].
func (st *stream) SetHasState(bool) {}

// requestKinds maps the name of each kind of request to its description.
var requestKinds = func() map[string]*service.Kind {
	byName := map[string]*service.Kind{}
	for _, k := range service.Kinds() {
		byName[k.Name] = k
	}
	return byName
}()

// call is one request, from when it is sent until its response arrives.
type call struct {
	service.Call
	of      *client
	request any
	op      machine.Op          // that the request stands for; nil: it is no command
	verify  func(*api.Response) // is called at the node with an answer that is no refusal; may be nil
	then    func(*api.Response) // is called at the client; may be nil
	stream  *stream             // nil: it is unary

	// At the node.
	at       *server
	allowed  bool   // by what the node knew when the call arrived
	acked    uint64 // the permission change that the response must respect; 0 for a stale read
	over     bool
	answer   *api.Response
	revision uint64 // of the node when it answered
	lag      lagCheck
}

func (c *client) newCall(kind string, request any, then func(*api.Response)) *call {
	c.calls++
	return &call{Kind: requestKinds[kind], ID: c.calls, of: c, request: request, then: then}
}

// sendUnary sends a call to a node over a separate connection.
func (c *client) sendUnary(n *node, x *call) {
	c.sendToNode(n, func(n *node) { n.server.acceptCall(x) })
}

// deliverResponse passes the response to the client.
func (c *call) deliverResponse() {
	if c.then != nil {
		c.then(c.answer)
	}
}

// Deliver implements [service.Client].
func (c *call) Deliver(r *api.Response) {
	if !c.Finish(0) || !c.at.isRunning() || (c.stream != nil && c.stream.ended) {
		return
	}
	r.Id = c.ID
	c.answer, c.revision = r, c.at.n.cell.Machine().Store().Revision()
	c.checkResponse(r)
	if c.stream == nil {
		c.at.answers = append(c.at.answers, c)
	} else {
		c.stream.trackWatches(c.request, r)
		c.stream.queue = append(c.stream.queue, r)
	}
}

// Respond implements [service.Client].
func (c *call) Respond(r *api.Response) {
	c.Deliver(r)
	if c.stream != nil {
		c.stream.Write(true)
	}
}

// Finish implements [service.Client].
func (c *call) Finish(api.Code) (open bool) {
	open, c.over = !c.over, true
	return open
}

// IsFinished implements [service.Client].
func (c *call) IsFinished() bool { return c.over }

// ReserveResponse implements [service.Client].
func (c *call) ReserveResponse(int, func()) bool { return true }

// Charge implements [service.Client].
func (c *call) Charge(int) {}

// Tenant implements [service.Client].
func (c *call) Tenant() string { return c.of.identity() }
