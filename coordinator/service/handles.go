package service

import (
	"cmp"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file handles the requests that renew and release a lock through its handle.

func decodeHandle(q *api.LockHandle) (machine.Handle, *api.Error) {
	h := machine.Handle{Name: locks.Name(q.GetName()), Token: locks.Token(q.GetToken()), Session: sessions.ID(q.GetSession())}
	if len(q.GetNonce()) != len(h.Nonce) {
		return h, apierror.Invalid("handle.nonce: got %d bytes: must be %d", len(q.GetNonce()), len(h.Nonce))
	}
	copy(h.Nonce[:], q.GetNonce())
	return h, nil
}

func decodeRenewHandle(q *api.RenewHandleRequest) (*machine.RenewHandle, *api.Error) {
	h, e := decodeHandle(q.GetHandle())
	return &machine.RenewHandle{Handle: h, TTLMillis: q.GetTtlMs(), Detach: true}, e
}

func encodeRenewHandle(s *Service, c *Call, p machine.Reply) *api.Response {
	h := handleOf(c.request)
	remaining := max(1, handleExpiryMillis(s.machine(), h.Session, h.Token)) // a later command may have ended the grant
	return &api.Response{Result: &api.Response_RenewHandle{RenewHandle: &api.RenewHandleResponse{
		Revision: p.Revision, TtlMs: p.TTL, RemainingMs: remaining,
	}}}
}

func decodeReleaseHandle(q *api.ReleaseHandleRequest) (*machine.ReleaseHandle, *api.Error) {
	h, e := decodeHandle(q.GetHandle())
	return &machine.ReleaseHandle{Handle: h}, e
}

func encodeReleaseHandle(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{
		Result: &api.Response_ReleaseHandle{ReleaseHandle: &api.ReleaseHandleResponse{Revision: p.Revision, WasHeld: p.WasGranted}},
	}
}

// handleOf returns the handle of a decoded request, or nil if the request has none.
func handleOf(request any) *machine.Handle {
	switch o := request.(type) {
	case *machine.RenewHandle:
		return &o.Handle
	case *machine.ReleaseHandle:
		return &o.Handle
	}
	return nil
}

// handleExpiryMillis returns the time until a session's grant expires unless its handle is renewed. It returns 0 if the grant has
// ended or has no handle.
func handleExpiryMillis(m *machine.Machine, id sessions.ID, token locks.Token) (left uint64) {
	s := m.Sessions().Get(id)
	if s == nil || !s.Detached() {
		return 0
	}
	m.Locks().Claims(id, func(c *locks.Claim) {
		if c.Granted() && c.Token == token {
			left = max(1, millis(min(s.Deadline, cmp.Or(c.Deadline, s.Deadline))-m.Now()))
		}
	})
	return left
}

// addHandleExpiries tells for each holder that is a handle when its lock expires.
func addHandleExpiries(info *api.LockInfo, m *machine.Machine) {
	for _, h := range info.Holders {
		h.ExpiresMs = handleExpiryMillis(m, sessions.ID(h.Session), locks.Token(h.Token))
	}
}

// resolveHandleAccess sets the permissions that a call with a handle requires, which depend on the state: the request names one
// lock, but affects all locks of the handle's session. It reports whether this node has the handle's grant. For any other call, it
// does nothing.
func (g *authorizer) resolveHandleAccess(c *Call) (held bool) {
	h := handleOf(c.request)
	if h == nil {
		return false
	}
	m := g.machine()
	s := m.Sessions().Get(h.Session)
	if s == nil || s.Nonce != h.Nonce {
		return false // The permissions that are already required stay, because the command changes nothing.
	}
	access := h.Access()
	m.Locks().Claims(s.ID, func(claim *locks.Claim) {
		for _, name := range claim.Names(nil) {
			access.Needs = append(access.Needs, rbac.Need{
				Kind: rbac.Locks, Verb: rbac.Acquire, Names: rbac.Exactly(string(name)),
			})
		}
	})
	if _, releases := c.request.(*machine.ReleaseHandle); releases && s.Owner() != "" && s.Owner() == g.principalOf(c.Caller).Identity {
		access = machine.Access{}
	}
	c.authz.requiredAccess = access
	return m.Locks().Held(h.Name, h.Token) != nil
}

// runIfHandleAllowed calls run if the sender may use the call's handle. Before it rejects the call, or lets it pass without
// knowing the handle's locks, it makes sure that this node has not merely fallen behind.
func (g *authorizer) runIfHandleAllowed(c *Call, run func()) {
	check := func() *denial { return g.authorize(c, g.machine().PermissionTable(), int64(g.machine().Now())) }
	if g.resolveHandleAccess(c) && check() == nil {
		run()
		return
	}
	g.reads.runAfterCatchUp(c, func() {
		g.resolveHandleAccess(c)
		if e := g.recordDenial(g.machine().PermissionTable(), c.Caller, check()); e != nil {
			g.reject(c, e)
			return
		}
		run()
	})
}
