package coordinator

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/service"
)

// call is one request in flight on this node, with the destination of its response. It implements [service.Client] and
// [admission.Checks].
type call struct {
	service.Call
	server    *cellServer
	ticket    admission.Ticket
	startedAt time.Time

	stream *stream // the stream on which the request arrived; nil for a unary call

	// Only for a unary call.
	respond        func(*api.Response) // called at most once; does not block
	responseBudget *Reading            // counts the response until the client has read it; may be nil
	caughtUp       bool                // see package caughtup
}

// newCall returns a call that has not been admitted yet.
func (s *cellServer) newCall(k *service.Kind, who Caller, from *authn.Caller, began time.Time) *call {
	c := &call{server: s, startedAt: began}
	c.Call = service.Call{Client: c, Kind: k, Caller: from, Address: who.Address}
	return c
}

func (c *call) caller() *authn.Caller { return c.Caller.(*authn.Caller) }

// CaughtUp tells the service whether the call's reads are linearizable without a ReadIndex round.
func (c *call) CaughtUp() bool { return c.caughtUp }

// admit runs all checks of a request whose message has the given encoded size. The call must be finished even if admit fails.
func (c *call) admit(ctx context.Context, conn net.Conn, message any, size int) (service.Item, admission.Step, *api.Error) {
	r := admission.Request{Call: &c.Call, Message: message, Size: size + c.Kind.Weight(message), Conn: conn, Checks: c}
	if c.stream != nil {
		r.Stream = c.stream.inFlight
	}
	return c.server.admission.Admit(ctx, &c.ticket, r)
}

// Authenticate implements [admission.Checks]. A stream is authenticated once, by its hello.
func (c *call) Authenticate(ctx context.Context, message any) *api.Error {
	if c.stream == nil {
		if e := c.server.auth.Authenticate(ctx, c.caller()); e != nil {
			return e
		}
	} else if hello, ok := message.(*api.Hello); ok {
		return c.stream.handleHello(ctx, c, hello)
	}
	return c.server.checkCell(cellOf(message))
}

// Prepare implements [admission.Checks].
func (c *call) Prepare(message any) (service.Item, *api.Error) {
	t, now := c.server.auth.Table(), c.server.auth.Now()
	if q, ok := message.(*api.ChangeRightsRequest); ok {
		if e := cmp.Or(c.server.checkModeChange(q), checkIssuerKeys(q)); e != nil {
			return service.Item{}, e
		}
		if t.Open(now) {
			_ = c.Caller.CheckLocal() // reads files here, so that the loop gets a cached result
		}
	}
	return c.server.service.Prepare(&c.Call, message, t, now)
}

// checkIssuerKeys rejects a permission change that gives an issuer unusable signing keys.
func checkIssuerKeys(q *api.ChangeRightsRequest) *api.Error {
	for i, x := range q.GetChanges() {
		if issuer := x.GetItem().GetIssuer(); issuer.GetKeys() != "" {
			if err := issuers.CheckKeys([]byte(issuer.GetKeys())); err != nil {
				return apierror.Invalid("changes[%d]: invalid keys for issuer %q: %v", i, issuer.GetName(), err)
			}
		}
	}
	return nil
}

// Respond implements [service.Client].
func (c *call) Respond(r *api.Response) {
	c.Deliver(r)
	if c.stream != nil {
		c.stream.out.Signal()
	}
}

// Deliver implements [service.Client].
func (c *call) Deliver(r *api.Response) {
	if c.stream != nil {
		defer c.ticket.DetachResponse().Free() // by then the stream's outbox counts the response
	}
	if !c.Finish(r.GetError().GetCode()) {
		return
	}
	if c.stream == nil {
		c.respond(r)
		return
	}
	r.Id = c.ID
	c.stream.Push(r)
}

// Finish implements [service.Client].
func (c *call) Finish(code api.Code) bool {
	if !c.ticket.Release() {
		return false
	}
	c.server.cfg.counters.ObserveResponse(c.Kind, code, c.startedAt)
	return true
}

// IsFinished implements [service.Client].
func (c *call) IsFinished() bool { return c.ticket.Released() }

// Charge implements [service.Client].
func (c *call) Charge(requests int) { c.ticket.Charge(requests) }

// Tenant implements [service.Client].
func (c *call) Tenant() string { return c.server.admission.TenantName(c.Caller, c.Address) }

// ReserveResponse implements [service.Client].
func (c *call) ReserveResponse(bytes int, then func()) bool {
	if bytes <= admission.SmallResponse || (c.responseBudget != nil && c.responseBudget.reservation.Covers(bytes)) {
		return true
	}
	return c.ticket.ReserveResponse(c.Tenant(), bytes, func(e *api.Error) {
		if e != nil {
			c.Reject(e)
			return
		}
		c.server.loop.Submit(service.Item{Call: &c.Call, Run: then, Long: true})
	})
}
