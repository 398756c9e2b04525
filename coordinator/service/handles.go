package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file handles the requests that renew and release a lock through its handle.

func decodeHandle(q *api.LockHandle) (machine.Handle, *api.Error) {
	h := machine.Handle{Name: locks.Name(q.GetName()), Token: locks.Token(q.GetToken()), Session: sessions.ID(q.GetSession())}
	if len(q.GetNonce()) != len(h.Nonce) {
		return h, refusal.Invalid("handle.nonce: got %d bytes: must be %d", len(q.GetNonce()), len(h.Nonce))
	}
	copy(h.Nonce[:], q.GetNonce())
	return h, nil
}

func decodeRenewHandle(q *api.RenewHandleRequest) (*machine.RenewHandle, *api.Error) {
	h, e := decodeHandle(q.GetHandle())
	return &machine.RenewHandle{Handle: h, TTLMillis: q.GetTtlMs(), Detach: true}, e
}

func encodeRenewHandle(_ *Service, _ *Call, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_RenewHandle{RenewHandle: &api.RenewHandleResponse{Revision: p.Revision, TtlMs: p.TTL}}}
}

func decodeReleaseHandle(q *api.ReleaseHandleRequest) (*machine.ReleaseHandle, *api.Error) {
	h, e := decodeHandle(q.GetHandle())
	return &machine.ReleaseHandle{Handle: h}, e
}

func encodeReleaseHandle(_ *Service, _ *Call, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_ReleaseHandle{ReleaseHandle: &api.ReleaseHandleResponse{Revision: p.Revision, WasHeld: p.WasGranted}}}
}
