package memcell

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
)

// Node is the only node of a cell, with a fault injection layer between the clients and the cell. The methods are safe for
// concurrent use.
type Node struct {
	tb      testing.TB
	serving sync.WaitGroup

	mu       sync.Mutex
	cell     *Cell
	down     bool
	conns    []net.Conn
	hooks    map[protoreflect.Name]func(proto.Message) Fault // keyed by request kind
	requests []proto.Message
	streams  map[uint64]*Stream // the streams of Acquire and Campaign, by session
}

// Fault describes what happens to a request. The zero value passes the request to the cell.
type Fault struct {
	Delay   time.Duration   // delays the request before any other effect
	Lose    bool            // drops the request without an effect or a response
	Answers []proto.Message // replace the cell's response: an *api.Error, or results such as *api.StatusResponse
}

// Answer returns a fault that responds instead of the cell. A watch can receive several responses.
func Answer(answers ...proto.Message) Fault { return Fault{Answers: answers} }

// Reject returns a fault that rejects a request with a definite error.
func Reject(code api.Code, message string) Fault {
	return Answer(&api.Error{Code: code, Message: message, Definite: true})
}

// NewNode returns the node of an empty cell whose clock starts at the given time. The node is closed when the test ends.
func NewNode(tb testing.TB, at time.Time) *Node {
	n := &Node{tb: tb, hooks: map[protoreflect.Name]func(proto.Message) Fault{}, streams: map[uint64]*Stream{}}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cell = newCell(tb, &n.mu, at)
	tb.Cleanup(func() {
		n.Down(true)
		n.serving.Wait()
	})
	return n
}

// Dial connects to the node, and ignores the endpoint. Use Dial as a client's Config.Dial.
func (n *Node) Dial(context.Context, string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	n.conns = append(n.conns, far)
	n.serving.Go(func() {
		Serve(n.tb, far, func(send func(*api.Response)) (Handler, error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			return &faultHandler{n: n, stream: n.cell.Open(send), send: send}, nil
		})
	})
	return near, nil
}

// Down(true) closes all connections and rejects new connections, until Down(false). The cell's clock keeps running.
func (n *Node) Down(down bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = down
	if down {
		for _, c := range n.conns {
			_ = c.Close()
		}
		n.conns = nil
	}
}

// Freeze stops the cell's timer, so that only requests trigger a turn. Nothing expires then, and hours of virtual time are
// cheap.
func (n *Node) Freeze() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cell.frozen = true
}

// StopWallClock keeps the time of day at its start. A test that compares times of day needs this if it cannot use virtual
// time, for example because it starts processes.
func (n *Node) StopWallClock() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cell.stillWall = true
}

// On installs a hook that chooses the fault for each request of kind Q. The hook may change the request and call the node.
// Later requests of the same client wait while the hook runs.
func On[Q proto.Message](n *Node, hook func(Q) Fault) {
	var q Q
	n.setHook(fieldFor(new(api.Request), q).Name(), func(q proto.Message) Fault { return hook(q.(Q)) })
}

// Fail applies a fault to every request of kind Q.
func Fail[Q proto.Message](n *Node, f Fault) { On(n, func(Q) Fault { return f }) }

// FailAll applies a fault to every request, except for the hello and for request kinds that have their own hook.
func (n *Node) FailAll(f Fault) { n.setHook("", func(proto.Message) Fault { return f }) }

// Set makes each result, such as an *api.StatusResponse, the response to all requests of the matching kind.
func (n *Node) Set(results ...proto.Message) {
	for _, r := range results {
		n.setHook(fieldFor(new(api.Response), r).Name(), func(proto.Message) Fault { return Answer(r) })
	}
}

func (n *Node) setHook(kind protoreflect.Name, hook func(proto.Message) Fault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hooks[kind] = hook
}

// Asked returns the requests of kind Q that clients have sent, oldest first.
func Asked[Q proto.Message](n *Node) (list []Q) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.requests {
		if q, ok := m.(Q); ok {
			list = append(list, q)
		}
	}
	return list
}

// fieldFor finds the field of a request or response that has the type of m. A request and its result have the same field
// name.
func fieldFor(envelope, m proto.Message) protoreflect.FieldDescriptor {
	fields, want := envelope.ProtoReflect().Descriptor().Fields(), m.ProtoReflect().Descriptor()
	for i := range fields.Len() {
		if fields.Get(i).Message() == want {
			return fields.Get(i)
		}
	}
	panic("memcell: no request or response has a " + want.Name())
}

// wrapInEnvelope puts m into the matching field of a request or response.
func wrapInEnvelope[E proto.Message](envelope E, m proto.Message) E {
	envelope.ProtoReflect().Set(fieldFor(envelope, m), protoreflect.ValueOfMessage(proto.Clone(m).ProtoReflect()))
	return envelope
}

// faultHandler receives a client's requests, applies the faults, and forwards the remaining requests to the cell.
type faultHandler struct {
	n      *Node
	send   func(*api.Response)
	stream *Stream // nil once the stream has ended; guarded by n.mu
}

func (f *faultHandler) Take(requests []*api.Request) {
	for _, r := range requests {
		r = proto.CloneOf(r) // The request outlives its frame.
		kind, q := opOf(r)
		f.n.mu.Lock()
		if open := r.GetOpenSession(); open != nil {
			f.n.skipHookedClaim(open)
		}
		f.n.requests = append(f.n.requests, proto.Clone(q))
		hook := f.n.hooks[kind]
		if hook == nil && r.GetHello() == nil {
			hook = f.n.hooks[""]
		}
		f.n.mu.Unlock()
		var fault Fault
		if hook != nil {
			fault = hook(q)
		}
		if fault.Delay > 0 {
			time.AfterFunc(fault.Delay, func() { f.forwardRequest(r, fault) })
		} else {
			f.forwardRequest(r, fault)
		}
	}
}

// skipHookedClaim removes a session's first claim if the claim's request kind has a hook. The client then sends the claim
// separately, so that the hook sees the claim. The caller must hold mu.
func (n *Node) skipHookedClaim(q *api.OpenSessionRequest) {
	if n.hooks["acquire"] != nil {
		q.Acquire = nil
	}
	if n.hooks["campaign"] != nil {
		q.Campaign = nil
	}
}

func (f *faultHandler) forwardRequest(r *api.Request, fault Fault) {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	switch {
	case fault.Lose || f.stream == nil:
	case fault.Answers == nil:
		f.stream.Take(r)
	default:
		for _, answer := range fault.Answers {
			f.send(wrapInEnvelope(&api.Response{Id: r.GetId()}, answer))
		}
	}
}

func (f *faultHandler) Close() {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	f.stream.Close()
	f.stream = nil
}
