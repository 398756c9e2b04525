package memcell

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

var requestKinds = service.Kinds()

// Stream is the cell's end of a client's stream.
type Stream struct {
	c      *Cell
	stream service.Stream
}

// Open opens a stream, whose first request must be a hello. send receives the responses, and must not call the cell.
func (c *Cell) Open(send func(*api.Response)) *Stream {
	c.opened++
	return &Stream{c, service.Stream{Number: c.opened, Caller: anonymousCaller{}, Out: directQueue(send)}}
}

// Take executes a request, and sends all responses that are then due.
func (st *Stream) Take(r *api.Request) {
	_, q := opOf(r)
	st.c.submitRequest(q, &st.stream, r.GetId(), st.stream.Out.Push)
}

// opOf returns the kind and the body of a request.
func opOf(r *api.Request) (protoreflect.Name, proto.Message) {
	m := r.ProtoReflect()
	op := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	return op.Name(), m.Get(op).Message().Interface()
}

// Close ends the stream.
func (st *Stream) Close() { st.c.service.Leave(&st.stream) }

// Ask executes a request, such as an *api.BreakLockRequest, as a unary call of another client. The test fails unless the
// request succeeds immediately.
func (c *Cell) Ask(request proto.Message) (answer *api.Response) {
	c.tb.Helper()
	c.submitRequest(request, nil, 0, func(r *api.Response) { answer = r })
	if answer == nil || answer.Error != nil {
		c.tb.Errorf("memcell: %T %v is answered %v", request, request, answer)
	}
	return answer
}

func (c *Cell) submitRequest(request proto.Message, st *service.Stream, id uint64, answer func(*api.Response)) {
	kind := requestKinds[slices.IndexFunc(requestKinds, func(k *service.Kind) bool { return k.Message == request.ProtoReflect().Type() })]
	call := &service.Call{Client: &unaryClient{id: id, answer: answer}, Kind: kind, Caller: anonymousCaller{}, Stream: st, ID: id}
	it, e := c.service.Prepare(call, request, c.Machine().PermissionTable(), int64(c.Machine().Now()))
	if e != nil {
		call.Reject(e)
		return
	}
	c.inbox = append(c.inbox, it)
	// The next log entry acknowledges a keep-alive, so a no-op command is proposed.
	if _, ok := request.(*api.KeepAliveRequest); ok {
		c.cell.Submit(c.now(), &machine.Cancel{Session: math.MaxInt64, Sequence: 2, Claim: 1},
			func(machine.Reply, error) {})
	}
	c.runTurns()
}

// unaryClient delivers the single response to a unary call.
type unaryClient struct {
	id     uint64
	answer func(*api.Response)
	over   bool
}

func (c *unaryClient) Respond(r *api.Response)          { c.Deliver(r) }
func (c *unaryClient) IsFinished() bool                 { return c.over }
func (c *unaryClient) ReserveResponse(int, func()) bool { return true }
func (c *unaryClient) Charge(int)                       {}
func (c *unaryClient) Tenant() string                   { return "" }

func (c *unaryClient) Deliver(r *api.Response) {
	if c.Finish(0) {
		r.Id = c.id
		c.answer(r)
	}
}

func (c *unaryClient) Finish(api.Code) (open bool) {
	open, c.over = !c.over, true
	return open
}

// directQueue sends responses immediately, and has no buffer limit.
type directQueue func(*api.Response)

func (o directQueue) Push(r *api.Response) { o(r) }
func (o directQueue) End(e *api.Error)     { o(&api.Response{Error: e}) }
func (directQueue) Write(bool)             {}
func (directQueue) CanQueue(int) bool      { return true }
func (directQueue) Unwritten() int         { return 0 }
func (directQueue) SendFirst(uint64)       {}
func (directQueue) SetHasState(bool)       {}

// anonymousCaller is a caller without a credential.
type anonymousCaller struct{}

func (anonymousCaller) Host() string                     { return "" }
func (anonymousCaller) CheckLocal() error                { return nil }
func (anonymousCaller) ReplaceCredential(service.Caller) {}

func (anonymousCaller) Authenticate(t *rbac.Table, _ int64) *service.AuthInfo {
	return &service.AuthInfo{Identity: rbac.Anonymous, Permissions: t.EffectivePermissions(rbac.Anonymous)}
}
