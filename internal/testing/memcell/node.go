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

// Node is the only node of a cell, with a layer of faults between its clients and that cell. Any goroutine may call its
// methods.
type Node struct {
	tb      testing.TB
	serving sync.WaitGroup

	mu    sync.Mutex
	cell  *Cell
	down  bool
	conns []net.Conn
	hooks map[protoreflect.Name]func(proto.Message) Fault // by the kind of request
	asked []proto.Message
}

// Fault is what happens to a request. The zero value lets it pass.
type Fault struct {
	Delay   time.Duration   // before anything else is done with it
	Lose    bool            // it has no effect and no answer
	Answers []proto.Message // in place of the cell's: an *api.Error, or results such as *api.StatusResponse
}

// Answer is the fault that answers in place of the cell. A watch takes several answers.
func Answer(answers ...proto.Message) Fault { return Fault{Answers: answers} }

// Refuse is the fault that refuses a request for certain.
func Refuse(code api.Code, message string) Fault {
	return Answer(&api.Error{Code: code, Message: message, Definite: true})
}

// NewNode returns the node of an empty cell whose clock begins at a time. It ends with the test.
func NewNode(tb testing.TB, at time.Time) *Node {
	n := &Node{tb: tb, hooks: map[protoreflect.Name]func(proto.Message) Fault{}}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cell = newCell(tb, &n.mu, at)
	tb.Cleanup(func() {
		n.Down(true)
		n.serving.Wait()
	})
	return n
}

// Dial connects to the node, whatever the endpoint is. It is for Config.Dial of a client.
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
			return &front{n: n, stream: n.cell.Open(send), send: send}, nil
		})
	})
	return near, nil
}

// Down breaks all connections and refuses new ones, or ends that. The time of the cell goes on.
func (n *Node) Down(down bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down = down; down {
		for _, c := range n.conns {
			_ = c.Close()
		}
		n.conns = nil
	}
}

// Freeze has the cell take turns for requests alone. Nothing expires then, and hours of virtual time cost little.
func (n *Node) Freeze() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cell.frozen = true
}

// On has hook decide the fault of each request of one kind. It may change the request and call the node; later requests
// of that client wait meanwhile.
func On[Q proto.Message](n *Node, hook func(Q) Fault) {
	var q Q
	n.hook(fieldFor(new(api.Request), q).Name(), func(q proto.Message) Fault { return hook(q.(Q)) })
}

// Fail gives each request of one kind a fault.
func Fail[Q proto.Message](n *Node, f Fault) { On(n, func(Q) Fault { return f }) }

// FailAll gives a fault to all requests but the greeting, unless their kind has its own.
func (n *Node) FailAll(f Fault) { n.hook("", func(proto.Message) Fault { return f }) }

// Set makes each result, such as an *api.StatusResponse, the answer to all requests of its kind.
func (n *Node) Set(results ...proto.Message) {
	for _, r := range results {
		n.hook(fieldFor(new(api.Response), r).Name(), func(proto.Message) Fault { return Answer(r) })
	}
}

func (n *Node) hook(kind protoreflect.Name, hook func(proto.Message) Fault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hooks[kind] = hook
}

// Asked returns the requests of one kind that clients have sent, oldest first.
func Asked[Q proto.Message](n *Node) (list []Q) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.asked {
		if q, ok := m.(Q); ok {
			list = append(list, q)
		}
	}
	return list
}

// fieldFor finds the field of a request or response that has the type of m. A request and its result have the same name.
func fieldFor(envelope, m proto.Message) protoreflect.FieldDescriptor {
	fields, want := envelope.ProtoReflect().Descriptor().Fields(), m.ProtoReflect().Descriptor()
	for i := range fields.Len() {
		if fields.Get(i).Message() == want {
			return fields.Get(i)
		}
	}
	panic("memcell: no request or response has a " + want.Name())
}

// wrap puts m into its field of a request or response.
func wrap[E proto.Message](envelope E, m proto.Message) E {
	envelope.ProtoReflect().Set(fieldFor(envelope, m), protoreflect.ValueOfMessage(proto.Clone(m).ProtoReflect()))
	return envelope
}

// front is the stream of a client before the faults.
type front struct {
	n      *Node
	send   func(*api.Response)
	stream *Stream // nil: it has ended; guarded by n.mu
}

func (f *front) Take(requests []*api.Request) {
	for _, r := range requests {
		r = proto.CloneOf(r) // it outlives its frame
		kind, q := opOf(r)
		f.n.mu.Lock()
		if open := r.GetOpenSession(); open != nil {
			f.n.skipHookedClaim(open)
		}
		f.n.asked = append(f.n.asked, proto.Clone(q))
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
			time.AfterFunc(fault.Delay, func() { f.pass(r, fault) })
		} else {
			f.pass(r, fault)
		}
	}
}

// skipHookedClaim removes a session's first claim if requests of its kind have a hook. The client then sends the claim by itself,
// and the hook sees it. It needs mu.
func (n *Node) skipHookedClaim(q *api.OpenSessionRequest) {
	if n.hooks["acquire"] != nil {
		q.Acquire = nil
	}
	if n.hooks["campaign"] != nil {
		q.Campaign = nil
	}
}

func (f *front) pass(r *api.Request, fault Fault) {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	switch {
	case fault.Lose || f.stream == nil:
	case fault.Answers == nil:
		f.stream.Take(r)
	default:
		for _, answer := range fault.Answers {
			f.send(wrap(&api.Response{Id: r.GetId()}, answer))
		}
	}
}

func (f *front) Close() {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	f.stream.Close()
	f.stream = nil
}
