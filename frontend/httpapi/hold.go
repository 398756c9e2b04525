package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
)

// The default and maximum TTL of a session that lives as long as its connection.
const (
	defaultTTLMillis = 10_000
	maxTTLMillis     = 86_400_000
)

const (
	// claimSequence is the sequence number of the connection's own claim, set apart from those of other users of the session.
	claimSequence       = 1 << 52
	closeSessionTimeout = 2 * time.Second // after this time, the session is left to expire by its TTL
)

// holdSpec describes the session that a connection opens, and the lock or leadership that the session requests.
type holdSpec struct {
	openRequest *api.OpenSessionRequest
	// claimRequest returns the acquire or campaign request for the session. It is nil if the connection only holds a session.
	claimRequest func(session uint64) *api.Request
}

// heldSession opens a session for an HTTP connection and keeps the session alive. The client gets an event when its claim is
// queued, granted or lost. It gets a comment after each acknowledged keep-alive, and whenever the stream has been idle. As in
// package sdk, the deadline counts from when a keep-alive was sent, so the stream ends before the session expires.
type heldSession struct {
	*eventStream
	spec   holdSpec
	stream *coordinator.LocalStream

	session  uint64
	ttl      time.Duration
	deadline time.Time

	pendingRequest *api.Request // the request that has no response yet
	granted        bool         // the client was sent the grant of the claim
	resendAt       time.Time    // when to send pendingRequest; zero while it is in flight

	keepAliveSeq      uint64 // the number of the last keep-alive
	nextKeepAliveAt   time.Time
	unackedKeepAlives map[uint64]time.Time // send times, by keep-alive number
}

// holdSession serves a connection until the client closes it or the claim ends.
func (f *server) holdSession(ctx context.Context, w http.ResponseWriter, who coordinator.Caller, c holdSpec) {
	ttl := time.Duration(min(c.openRequest.GetTtlMs(), maxTTLMillis)) * time.Millisecond // the cell rejects longer TTLs
	if conn, ok := who.Conn.(interface{ EndAfterSilence(time.Duration) error }); ok {
		// Close the connection if the peer is unreachable, to free a dead machine's lock. But wait for two TTLs, because a partitioned
		// client needs up to one TTL to notice the partition, and curl a few seconds more.
		if err := conn.EndAfterSilence(2 * ttl); err != nil {
			coordinator.WriteHTTPError(w, unavailableError("cannot hold a session on this connection: "+err.Error()))
			return
		}
	}
	c.openRequest.Nonce = make([]byte, 16)
	_, _ = rand.Read(c.openRequest.Nonce) // never fails
	h := &heldSession{
		eventStream:       f.newEventStream(w),
		spec:              c,
		stream:            f.local.Stream(who),
		ttl:               ttl,
		unackedKeepAlives: map[uint64]time.Time{},
	}
	defer h.stream.Close()
	endErr := h.run(ctx)
	if endErr != nil {
		h.writeError("lost", endErr)
	}
	// When the node shuts down, the client may still be working under the lock for a moment. So the session is not closed, and
	// expires by its TTL.
	if h.session != 0 && !errors.Is(context.Cause(ctx), frontend.ErrStopping) && endErr.GetCode() != api.Code_UNAVAILABLE {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeSessionTimeout)
		defer cancel()
		// Cancel, so that the next holder is told about the previous real holder, and not about a grant that nobody used.
		if endErr == nil && c.claimRequest != nil && !h.granted {
			_, _ = f.local.Do(ctx, who, &api.CancelClaimRequest{
				Session: h.session, Sequence: claimSequence + 1, ClaimSequence: claimSequence,
			})
		}
		_, _ = f.local.Do(ctx, who, &api.CloseSessionRequest{Session: h.session}) // if this fails, the session expires by its TTL
	}
}

// run opens the session, sends the claim and renews the session. It returns why the claim ended, or nil if the client
// disconnected.
func (h *heldSession) run(ctx context.Context) *api.Error {
	h.pendingRequest = &api.Request{Id: 1, Op: &api.Request_OpenSession{OpenSession: h.spec.openRequest}}
	h.resendAt = time.Now()
	opened := h.resendAt                                            // the session cannot have been opened before this time
	h.deadline = opened.Add(max(h.ttl*9/10, frontend.RetryTimeout)) // time allowed for opening the session, even with a short TTL
	for {
		if e := h.handleTimers(ctx, time.Now()); e != nil {
			return e
		}
		wait, cancel := context.WithDeadline(ctx, h.nextWakeUp())
		list, ended := h.stream.Receive(wait)
		timedOut := wait.Err() != nil
		cancel()
		switch {
		case errors.Is(context.Cause(ctx), frontend.ErrStopping):
			return unavailableError("this node is shutting down")
		case ctx.Err() != nil:
			return nil
		case ended != nil && !timedOut:
			return ended
		}
		for _, r := range list {
			if s := r.GetOpenSession(); s != nil {
				h.session, h.ttl = s.GetSession(), time.Duration(s.GetTtlMs())*time.Millisecond
				h.deadline, h.nextKeepAliveAt = opened.Add(h.ttl*9/10), opened.Add(h.ttl/3)
			}
			if e := h.handleResponse(r); e != nil {
				return e
			}
		}
	}
}

func unavailableError(reason string) *api.Error {
	return &api.Error{Code: api.Code_UNAVAILABLE, Message: reason + ": connect to another node", Definite: true}
}

// nextWakeUp returns the earliest time at which handleTimers has work to do.
func (h *heldSession) nextWakeUp() time.Time {
	next := time.Now().Add(time.Minute)
	for _, t := range []time.Time{h.resendAt, h.nextKeepAliveAt, h.deadline, h.nextHeartbeatAt()} {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	return next
}

// handleTimers sends the request, keep-alive or heartbeat that is due. It returns an error once the session may have expired.
func (h *heldSession) handleTimers(ctx context.Context, now time.Time) *api.Error {
	if !now.Before(h.deadline) {
		return unavailableError("this node has not reached a leader for too long")
	}
	if quiet := h.nextHeartbeatAt(); !quiet.IsZero() && !now.Before(quiet) {
		if e := h.sendComment("connected"); e != nil { // keep-alives are rare with a long TTL
			return e
		}
	}
	var due []*api.Request
	if h.pendingRequest != nil && !h.resendAt.IsZero() && !now.Before(h.resendAt) {
		h.resendAt = time.Time{}
		due = append(due, h.pendingRequest)
	}
	if h.session != 0 && !now.Before(h.nextKeepAliveAt) {
		h.keepAliveSeq++
		h.unackedKeepAlives[h.keepAliveSeq], h.nextKeepAliveAt = now, now.Add(h.ttl/3)
		due = append(due, &api.Request{Op: &api.Request_KeepAlive{KeepAlive: &api.KeepAliveRequest{
			Sessions: []*api.KeepAlive{{Session: h.session, Number: h.keepAliveSeq}},
		}}})
	}
	for _, q := range due {
		if err := h.stream.Send(ctx, q); err != nil {
			return unavailableError(err.Error())
		}
	}
	return nil
}

// handleResponse handles a response from the cell. It returns an error if the claim or the session has ended.
func (h *heldSession) handleResponse(r *api.Response) *api.Error {
	if e := r.GetError(); e != nil {
		switch {
		case r.GetId() == 0 || h.pendingRequest == nil || r.GetId() != h.pendingRequest.GetId():
			return nil // a failed keep-alive, which the deadline takes care of
		case frontend.IsTransient(e):
			h.resendAt = time.Now().Add(frontend.RetryDelay(e))
			return nil
		}
		return e
	}
	switch {
	case r.GetOpenSession() != nil:
		h.pendingRequest = nil
		if h.spec.claimRequest == nil {
			return h.sendEvent("opened", r.GetOpenSession())
		}
		h.pendingRequest, h.resendAt = h.spec.claimRequest(h.session), time.Now()
		h.pendingRequest.Id = 2
	case r.GetAcquire() != nil:
		h.pendingRequest, h.granted = nil, h.granted || r.GetAcquire().GetState() == api.ClaimState_CLAIM_GRANTED
		return h.sendEvent(claimEventName(r.GetAcquire().GetState()), r.GetAcquire())
	case r.GetCampaign() != nil:
		h.pendingRequest, h.granted = nil, h.granted || r.GetCampaign().GetState() == api.ClaimState_CLAIM_GRANTED
		return h.sendEvent(claimEventName(r.GetCampaign().GetState()), r.GetCampaign())
	case r.GetClaim() != nil:
		return h.handleClaimEvent(r.GetClaim())
	case r.GetAlive() != nil:
		return h.handleKeepAliveAck(r.GetAlive())
	case r.GetSessionEnded() != nil:
		return &api.Error{
			Code:     api.Code_SESSION_OVER,
			Message:  r.GetSessionEnded().GetMessage(),
			Definite: true,
			Revision: r.GetSessionEnded().GetRevision(),
		}
	}
	return nil
}

func claimEventName(s api.ClaimState) string {
	if s == api.ClaimState_CLAIM_GRANTED {
		return "granted"
	}
	return "queued"
}

// handleClaimEvent handles the outcome of a queued claim, or the end of a grant.
func (h *heldSession) handleClaimEvent(c *api.ClaimEvent) *api.Error {
	switch {
	case c.GetSession() != h.session:
		return nil
	case h.spec.claimRequest == nil || c.GetSequence() != claimSequence: // a claim that another client made with this session
		return h.sendEvent("claim", c)
	case c.GetGranted() != nil:
		h.granted = true
		return h.sendEvent("granted", c.GetGranted())
	case c.GetLeads() != nil:
		h.granted = true
		return h.sendEvent("granted", c.GetLeads())
	}
	return c.GetError()
}

// handleKeepAliveAck extends the deadline after the cell has acknowledged a keep-alive.
func (h *heldSession) handleKeepAliveAck(a *api.Alive) *api.Error {
	for _, k := range a.GetSessions() {
		at, ok := h.unackedKeepAlives[k.GetNumber()]
		if !ok || k.GetSession() != h.session {
			continue
		}
		h.deadline = at.Add(h.ttl * 9 / 10)
		for n := range h.unackedKeepAlives {
			if n <= k.GetNumber() {
				delete(h.unackedKeepAlives, n)
			}
		}
		if h.started {
			return h.sendComment("alive")
		}
	}
	return nil
}
