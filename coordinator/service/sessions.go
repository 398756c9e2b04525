package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file handles requests that open, end and inspect sessions. Session events are in sessionrouter.go.

func decodeOpenSession(q *api.OpenSessionRequest) (*machine.OpenSession, *api.Error) {
	op := &machine.OpenSession{TTL: q.GetTtlMs(), Lease: q.GetLease(), Wanted: sessions.ID(q.GetId())}
	if op.Wanted != 0 && !op.Lease {
		return nil, apierror.Invalid("id: got %d: must be 0 for a session; only an etcd lease can have an ID chosen by the client",
			op.Wanted)
	}
	if len(q.GetNonce()) != len(op.Nonce) {
		return nil, apierror.Invalid("nonce: got %d bytes: must be %d random bytes", len(q.GetNonce()), len(op.Nonce))
	}
	copy(op.Nonce[:], q.GetNonce())
	var e *api.Error
	op.Labels, e = decodeLabels(q.GetLabels())
	if e != nil {
		return nil, e
	}
	return op, decodeFirstClaim(op, q)
}

func encodeOpenSession(s *Service, c *Call, p machine.Reply) *api.Response {
	switch {
	case c.WithHello:
		s.sessionStreams.attachProvisionally(c.Stream, p.Session)
	case c.Stream != nil:
		s.sessionStreams.attach(c.Stream, p.Session)
	}
	r := &api.OpenSessionResponse{Session: uint64(p.Session), TtlMs: p.TTL, Revision: p.Revision}
	if p.FirstClaim != nil {
		s.encodeFirstClaim(c, p.FirstClaim, r)
	}
	return &api.Response{Result: &api.Response_OpenSession{OpenSession: r}}
}

func decodeCloseSession(q *api.CloseSessionRequest) (*machine.EndSession, *api.Error) {
	return &machine.EndSession{Session: sessions.ID(q.GetSession()), Why: locks.Closed, Reason: q.GetReason()}, nil
}

func encodeCloseSession(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_CloseSession{CloseSession: &api.CloseSessionResponse{Revision: p.Revision}}}
}

func decodeReportDeath(q *api.ReportDeathRequest) (*machine.EndSession, *api.Error) {
	op := &machine.EndSession{Session: sessions.ID(q.GetSession()), Why: locks.Closed}
	copy(op.DeadNonce[:], q.GetNonce())
	if len(q.GetNonce()) != len(op.DeadNonce) || op.DeadNonce == (sessions.Nonce{}) {
		return nil, apierror.Invalid("nonce: must be the %d random bytes that opened the session", len(op.DeadNonce))
	}
	return op, nil
}

func encodeReportDeath(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_ReportDeath{ReportDeath: &api.ReportDeathResponse{Revision: p.Revision}}}
}

func decodeEndSession(q *api.EndSessionRequest) (*machine.EndSession, *api.Error) {
	return &machine.EndSession{
		Session: sessions.ID(q.GetSession()), Why: locks.Ended, Reason: q.GetReason(), By: q.GetBy(), Force: q.GetForce(),
	}, nil
}

func encodeEndSession(s *Service, c *Call, p machine.Reply) *api.Response {
	stopping := s.stoppingHolderOfSession(c, c.request.(*machine.EndSession).Session)
	return &api.Response{Result: &api.Response_EndSession{EndSession: &api.EndSessionResponse{Revision: p.Revision, Stopping: stopping}}}
}

func (in *queryHandler) showSession(c *Call, q *api.ShowSessionRequest) {
	id := sessions.ID(q.GetSession())
	if e := checkSession(q.GetSession()); e != nil {
		in.reject(c, e)
		return
	}
	in.reads.runAfterCatchUp(c, func() {
		m := in.machine()
		s := m.Sessions().Get(id)
		if s == nil {
			in.reject(c, sessionNotFound(id))
			return
		}
		info := in.sessionInfo(s)
		if after := q.GetKeysAfter(); len(after) > 0 {
			info.Keys = in.sessionKeysAfter(id, string(after))
		}
		in.reply(c, &api.Response{Result: &api.Response_ShowSession{ShowSession: &api.ShowSessionResponse{
			Session: in.authorizer.redactSession(c, info), Revision: m.Store().Revision(),
		}}})
	})
}

func (in *queryHandler) sessionInfo(s *sessions.Session) *api.SessionInfo {
	m := in.machine()
	info := &api.SessionInfo{
		Id: uint64(s.ID), TtlMs: millis(s.TTL), RemainingMs: millis(s.Remaining(m.Now())),
		Labels: s.Labels.Map(), CreatedRevision: s.Created, Owner: s.Owner(), DisconnectedMs: disconnectedMillis(m, s.ID),
	}
	info.LockCount = uint32(m.Locks().HeldBy(s.ID))
	for _, c := range m.Locks().Oldest(s.ID, MaxVisited) {
		for _, it := range c.Items() {
			if c.Granted() && len(info.Locks) < MaxShown {
				info.Locks = append(info.Locks, string(it.Name))
			}
		}
	}
	for _, c := range m.Elections().Oldest(s.ID, MaxVisited) {
		if c.Granted() && len(info.Elections) < MaxShown {
			info.Elections = append(info.Elections, string(c.Election))
		}
	}
	info.ElectionCount = uint32(m.Elections().HeldBy(s.ID))
	info.KeyCount = uint32(m.Store().OwnedKeys(uint64(s.ID)))
	info.Keys = in.sessionKeysAfter(s.ID, "")
	return info
}

// disconnectedMillis returns the value of a disconnected_ms field: at least 1 if the session is marked, and otherwise 0.
func disconnectedMillis(m *machine.Machine, id sessions.ID) uint64 {
	if d := m.DisconnectedFor(id); d > 0 {
		return max(1, millis(d))
	}
	return 0
}

// sessionKeysAfter returns up to MaxShown keys that a session owns, starting after the given key.
func (in *queryHandler) sessionKeysAfter(id sessions.ID, after string) (keys [][]byte) {
	for _, k := range in.machine().Store().OwnedAfter(uint64(id), after, MaxShown) {
		keys = append(keys, []byte(k))
	}
	return keys
}

// listSessions responds with one page of sessions, in ID order.
func (in *queryHandler) listSessions(c *Call, q *api.ListSessionsRequest) {
	limit, e := pageLimit(q.GetLimit())
	if e != nil {
		in.reject(c, e)
		return
	}
	p := &listPage[*api.SessionInfo]{limit: limit}
	in.reads.runAfterCatchUp(c, func() {
		in.withResponseMemory(c, estimatePageBytes(limit), func() {
			in.continueSessionListing(c, p, q.GetOwner(), sessions.ID(q.GetAfter()))
		})
	})
}

// continueSessionListing adds sessions with IDs above after to the page, and responds once the page is complete. A non-empty
// owner selects only the sessions of that identity.
func (in *queryHandler) continueSessionListing(c *Call, p *listPage[*api.SessionInfo], owner string, after sessions.ID) {
	m := in.machine()
	p.beginStep()
	maxSessions := p.limit + 1 - len(p.list)
	if owner != "" {
		maxSessions = MaxVisited + 1 // one more than a step may scan, so that the listing continues in another step
	}
	for _, s := range m.SessionsAfter(after, maxSessions) {
		claims := 0
		if owner == "" || s.Owner() == owner {
			claims = m.Locks().Items(s.ID) + m.Elections().Items(s.ID)
		}
		if !p.countVisited(1 + min(claims, MaxVisited)) {
			in.scheduleNextStep(c, func() { in.continueSessionListing(c, p, owner, after) })
			return
		}
		if (owner == "" || s.Owner() == owner) && !p.add(in.authorizer.redactSession(c, in.sessionInfo(s))) {
			break
		}
		after = s.ID
	}
	in.reply(c, &api.Response{Result: &api.Response_ListSessions{ListSessions: &api.ListSessionsResponse{
		Sessions: p.list, More: p.hasMore, Revision: m.Store().Revision(),
	}}})
}

func sessionNotFound(id sessions.ID) *api.Error {
	return apierror.New(api.Code_SESSION_NOT_FOUND, "session %d: %v", id, sessions.ErrNotFound)
}
