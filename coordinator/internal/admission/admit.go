package admission

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// Controller admits the requests of one cell. Any goroutine may use it, unless a method says otherwise.
type Controller struct {
	load          *Load
	principal     func(service.Caller) service.Principal
	onRateLimited func(quota string, r rbac.Resource)
	// cellTenant is the tenant of the clients whose quotas give them none, so that the whole cell has one share of an overloaded
	// node. It is nil in `default`.
	cellTenant *tenant

	chains         atomic.Pointer[map[string]*quotaChain] // by the name of the narrowest quota; nil if the cell has no quotas
	probesRefilled time.Time                              // owned by the loop
}

// NewController returns the controller of a cell. principal returns the current principal of a caller, and onRateLimited is called
// for each request that a rate limit rejects.
func NewController(
	cell string, load *Load, principal func(service.Caller) service.Principal, onRateLimited func(quota string, r rbac.Resource),
) *Controller {
	c := &Controller{load: load, principal: principal, onRateLimited: onRateLimited}
	if cell != machine.DefaultCell {
		c.cellTenant = &tenant{name: "cell " + cell}
	}
	return c
}

// Request is a request that asks for admission.
type Request struct {
	Call    *service.Call
	Message any      // the decoded request, such as an [api.AcquireRequest]
	Size    int      // bytes of memory that the request counts for
	Stream  *Stream  // nil for a unary call
	Conn    net.Conn // nil if the connection is unknown
	Checks  Checks
}

// Checks are the steps of [Controller.Admit] that belong to other packages.
type Checks interface {
	// Authenticate verifies the client's credential and the cell that the message names. It may replace the caller of the call.
	Authenticate(ctx context.Context, message any) *api.Error
	// Prepare validates and authorizes the message, and returns the work for the loop.
	Prepare(message any) (service.Item, *api.Error)
}

// Step identifies the step of [Controller.Admit] that has rejected a request.
type Step uint8

// The steps, in the order in which they run.
const (
	StepLoad Step = iota + 1
	StepRequestID
	StepAuthenticate
	StepRate
	StepPrepare
	StepConnection
)

// Admit runs all checks of a request, and returns either the work for the loop, or an error and the step that has failed. It
// issues the request's ticket into t, which is part of the caller's own state so that a request costs no further allocation.
// The ticket must be released in both cases. Admit may block, and must not be called from the loop.
func (c *Controller) Admit(ctx context.Context, t *Ticket, r Request) (service.Item, Step, *api.Error) {
	call := r.Call
	t.load, t.stream, t.size, t.quotas = c.load, r.Stream, r.Size, c.quotasOf(call.Caller)
	t.tenant = c.inFlightTenant(t.quotas)
	if e := c.load.add(t, call.Kind.NeverShed); e != nil {
		return service.Item{}, StepLoad, e
	}
	if r.Stream != nil && call.ID == 0 && !call.Kind.Unnumbered {
		return service.Item{}, StepRequestID, apierror.Invalid("the request ID must be non-zero in a request of type %s", call.Kind.Name)
	}
	if e := r.Checks.Authenticate(ctx, r.Message); e != nil {
		return service.Item{}, StepAuthenticate, e
	}
	if e := c.checkRate(t.quotas, r); e != nil {
		return service.Item{}, StepRate, e
	}
	item, e := r.Checks.Prepare(r.Message)
	if e != nil {
		return service.Item{}, StepPrepare, e
	}
	if e := c.checkConnection(r); e != nil {
		return service.Item{}, StepConnection, e
	}
	return item, 0, nil
}
