package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
)

// The default TTL of a session that lives as long as its connection, and the range of TTLs that the cell accepts.
const (
	defaultTTLMillis = 10_000
	minTTLMillis     = 500
	maxTTLMillis     = 86_400_000
)

// defaultLockDelayMillis is how long a holder has to stop after its TTL or maximum hold time, unless its request sets a lock delay.
const defaultLockDelayMillis = 5500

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
	// sessionDelayMillis is how much longer the session is in the cell than the TTL in openRequest, which the node counts.
	sessionDelayMillis uint64
	// releaseRequest returns the request that releases the grant when the client disconnects. It is nil unless the node has put the
	// default lock delay on the claim, where closing the session would start that delay.
	releaseRequest func(session, token uint64, name string) proto.Message
}

// addDefaultLockDelay gives the holder time to stop. A longer session does that at no cost, but does not cover the end of a maximum hold
// time. A claim with such a time therefore gets the delay itself, through claimDelayMillis, and is ended by release.
func (c *holdSpec) addDefaultLockDelay(
	atMostMillis uint64, claimDelayMillis *uint64, release func(session, token uint64, name string) proto.Message,
) {
	if atMostMillis == 0 {
		c.sessionDelayMillis = defaultLockDelayMillis
		return
	}
	*claimDelayMillis, c.releaseRequest = defaultLockDelayMillis, release
}

// lengthenSession adds the lock delay to the requested TTL, as far as the cell allows. An invalid TTL is left for the cell to reject.
func (c *holdSpec) lengthenSession() {
	ttl := c.openRequest.GetTtlMs()
	if ttl < minTTLMillis || ttl > maxTTLMillis {
		c.sessionDelayMillis = 0
		return
	}
	c.sessionDelayMillis = min(c.sessionDelayMillis, maxTTLMillis-ttl)
	c.openRequest.TtlMs += c.sessionDelayMillis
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
	token          uint64       // the token of the grant that the client was sent; 0 before that
	grantedName    string       // the election, or one of the granted locks
	resendAt       time.Time    // when to send pendingRequest; zero while it is in flight

	keepAliveSeq      uint64 // the number of the last keep-alive
	nextKeepAliveAt   time.Time
	unackedKeepAlives map[uint64]time.Time // send times, by keep-alive number
}

// holdSession serves a connection until the client closes it or the claim ends.
func (f *server) holdSession(ctx context.Context, w http.ResponseWriter, who coordinator.Caller, c holdSpec) {
	ttl := time.Duration(min(c.openRequest.GetTtlMs(), maxTTLMillis)) * time.Millisecond // the cell rejects longer TTLs
	c.lengthenSession()
	if conn, ok := who.Conn.(interface{ EndAfterSilence(time.Duration) error }); ok {
		// Close the connection if the peer is unreachable, to free a dead machine's lock. But wait for two TTLs, because a partitioned
		// client needs up to one TTL to notice the partition, and curl a few seconds more. A short TTL must still leave time to stop.
		if err := conn.EndAfterSilence(ttl + max(ttl, time.Duration(c.sessionDelayMillis)*time.Millisecond)); err != nil {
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
	hasDisconnected := endErr == nil || h.hasFailed
	if endErr != nil {
		h.writeError("lost", endErr)
	}
	h.cleanUp(ctx, frontend.Client{Local: f.local, Cell: c.openRequest.GetCell(), Who: who}, endErr, hasDisconnected)
}

// cleanUp closes the session of a connection that has ended with endErr, unless the client may still rely on the session.
func (h *heldSession) cleanUp(ctx context.Context, client frontend.Client, endErr *api.Error, hasDisconnected bool) {
	c := h.spec
	isUnavailable := endErr.GetCode() == api.Code_UNAVAILABLE || errors.Is(context.Cause(ctx), frontend.ErrStopping)
	isInterrupted := ctx.Err() != nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeSessionTimeout)
	defer cancel()
	switch {
	case h.session == 0:
		if isInterrupted {
			h.session = client.FindSession(ctx, c.openRequest)
			h.closeSession(ctx, client)
		}
	case h.token == 0 && c.claimRequest != nil:
		h.withdraw(ctx, client, hasDisconnected, isUnavailable)
	case hasDisconnected && !isUnavailable:
		if c.releaseRequest != nil {
			_, _ = frontend.DoIdempotent[proto.Message](ctx, client.Detached(), c.releaseRequest(h.session, h.token, h.grantedName))
		}
		h.closeSession(ctx, client)
	default:
		// A holder that is told of a loss may still be working, and cannot confirm its stop. So its session expires by its TTL. The
		// same holds when the node shuts down.
	}
}

// withdraw removes a claim whose grant the client has not seen, and its session.
func (h *heldSession) withdraw(ctx context.Context, client frontend.Client, hasDisconnected, isUnavailable bool) {
	if hasDisconnected || isUnavailable {
		// Cancel, so that the next holder is told about the previous real holder, and not about a grant that nobody used.
		_, _ = frontend.DoIdempotent[*api.CancelClaimResponse](ctx, client.Detached(), &api.CancelClaimRequest{
			Session: h.session, Sequence: claimSequence + 1, ClaimSequence: claimSequence,
		})
	}
	if h.started && !hasDisconnected {
		// The client knows the session, and may be working under a lock or key that a separate request has added.
		r, _ := frontend.DoIdempotent[*api.ShowSessionResponse](ctx, client, &api.ShowSessionRequest{Session: h.session})
		if s := r.GetSession(); s.GetLockCount()+s.GetElectionCount()+s.GetKeyCount() > 0 {
			return
		}
	}
	h.closeSession(ctx, client)
}

// closeSession closes the session, if there is one. If that fails, the session expires by its TTL.
func (h *heldSession) closeSession(ctx context.Context, client frontend.Client) {
	if h.session != 0 {
		_, _ = frontend.DoIdempotent[*api.CloseSessionResponse](ctx, client.Detached(), &api.CloseSessionRequest{Session: h.session})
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
				h.session = s.GetSession()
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
			opened := proto.CloneOf(r.GetOpenSession())
			opened.TtlMs -= h.spec.sessionDelayMillis // The client must not count the lock delay as part of its TTL.
			return h.sendEvent("opened", opened)
		}
		h.pendingRequest, h.resendAt = h.spec.claimRequest(h.session), time.Now()
		h.pendingRequest.Id = 2
	case r.GetAcquire() != nil:
		h.pendingRequest = nil
		return h.sendLockState(r.GetAcquire())
	case r.GetCampaign() != nil:
		h.pendingRequest = nil
		return h.sendCampaignState(r.GetCampaign())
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

// sendLockState tells the client that its lock request is queued or granted.
func (h *heldSession) sendLockState(r *api.AcquireResponse) *api.Error {
	if r.GetToken() == 0 {
		return h.sendEvent("queued", r)
	}
	h.token, h.grantedName = r.GetToken(), cmp.Or(r.GetNames()...)
	return h.sendEvent("granted", r)
}

// sendCampaignState tells the client that it is a candidate or the leader.
func (h *heldSession) sendCampaignState(r *api.CampaignResponse) *api.Error {
	if r.GetToken() == 0 {
		return h.sendEvent("queued", r)
	}
	h.token, h.grantedName = r.GetToken(), r.GetName()
	return h.sendEvent("granted", r)
}

// handleClaimEvent handles the outcome of a queued claim, or the end of a grant.
func (h *heldSession) handleClaimEvent(c *api.ClaimEvent) *api.Error {
	switch {
	case c.GetSession() != h.session:
		return nil
	case h.spec.claimRequest == nil || c.GetSequence() != claimSequence: // a claim that another client made with this session
		return h.sendEvent("claim", c)
	case c.GetGranted() != nil:
		return h.sendLockState(c.GetGranted())
	case c.GetLeads() != nil:
		return h.sendCampaignState(c.GetLeads())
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
