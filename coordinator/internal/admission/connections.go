package admission

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// ConnectionLimitError is the error for a client whose connection gets no slot, or loses its slot, on a full node.
func ConnectionLimitError(why error) *api.Error {
	e := apierror.New(api.Code_UNAVAILABLE, "%v: connect to another node, or retry later", why)
	e.RetryAfterMs = apierror.RetryOverload
	return e
}

// checkConnection gives the connection of an authorized request a slot, and rejects the request if there is none. A request that
// releases or renews something is served even without a slot.
func (c *Controller) checkConnection(r Request) *api.Error {
	conn, _ := r.Conn.(*clientport.Conn)
	if conn == nil || conn.Placed() {
		return nil
	}
	call, demand := r.Call, clientport.LongLived
	if q, mayWait := r.Message.(interface{ GetTry() bool }); call.Kind.IsHandshake {
		demand = clientport.Handshake
	} else if r.Stream == nil && (!mayWait || q.GetTry()) {
		demand = clientport.ShortCall
	}
	p, needs := c.principal(call.Caller), call.Needs()
	public := len(needs.Needs) == 0 && len(needs.Sessions) == 0 && !needs.Acquires
	if (public && p.LoginRequired()) || call.Denied() {
		return nil // neither a request that anybody may send nor a denied request earns a slot
	}
	if checksStandby(r.Message) && conn.IsStandby() {
		return nil
	}
	err := conn.AcquireSlot(demand, connectionOwner(p, conn), func() bool {
		return mayUseReserved(p, call.Caller, demand == clientport.Handshake || isAdministrative(needs))
	})
	if err == nil || call.Kind.NeverShed {
		return nil
	}
	return ConnectionLimitError(err)
}

// checksStandby reports whether clients send a message to open a standby connection, or to keep it usable.
func checksStandby(message any) bool {
	switch message.(type) {
	case *api.Hello, *api.AuthenticateRequest, *api.WhoAmIRequest, *api.CancelWatchRequest:
		return true
	}
	return false
}

// AdmitConn gives conn a slot for an authorized HTTP request that does not pass Admit, such as a backup. conn may be nil.
func (c *Controller) AdmitConn(caller service.Caller, conn *clientport.Conn, demand clientport.RequestKind) *api.Error {
	if conn == nil {
		return nil
	}
	p := c.principal(caller)
	if err := conn.AcquireSlot(demand, connectionOwner(p, conn), func() bool { return mayUseReserved(p, caller, true) }); err != nil {
		return ConnectionLimitError(err)
	}
	return nil
}

// mayUseReserved reports whether a caller may use a connection slot that is reserved for administrators. While permissions are
// not enforced, a local administrator may use such a slot for an administrative request.
func mayUseReserved(p service.Principal, caller service.Caller, adminRequest bool) bool {
	if p.Mode.Enforced() {
		return p.Permissions.May(rbac.ToAll(rbac.Cluster, rbac.Admin))
	}
	return adminRequest && caller.CheckLocal() == nil
}

// isAdministrative reports whether a request acquires nothing, and concerns only the cluster, its identities, or other clients'
// locks and sessions.
func isAdministrative(n machine.Access) bool {
	return !n.Acquires && !slices.ContainsFunc(n.Sessions, func(s machine.UsedSession) bool { return s.Others == 0 }) &&
		!slices.ContainsFunc(n.Needs, func(r rbac.Need) bool {
			return r.Verb != rbac.Break && (r.Kind == rbac.Locks || r.Kind == rbac.Elections || r.Kind == rbac.Keys)
		})
}
