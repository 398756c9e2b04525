package zookeeper

import (
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	passwordBytes = 16
	// expiryMargin is how much longer than its timeout a session lasts after a keep-alive. So one keep-alive covers all
	// requests of the next expiryMargin. ZooKeeper also rounds the expiry up, by as much as a tick of 2 s.
	expiryMargin = time.Second
	// quorumTimeout is how long a new connection waits for a quorum.
	quorumTimeout = 3 * time.Second
	// attachRequestID is the ID of the request that attaches the session to the stream.
	attachRequestID = 1
	// sequenceBits is the number of low bits in a sequence number that count within one millisecond. See fenceOldConnections.
	sequenceBits = 18
)

var errSessionExpired = cellError{
	&api.Error{Code: api.Code_SESSION_NOT_FOUND, Message: "the session has ended, or belongs to another client"},
}

// session is the state of a connection's ZooKeeper session.
type session struct {
	id       uint64
	password []byte // also the nonce of the session in the cell
	timeout  time.Duration
	resumed  bool // the session was created on an earlier connection
	attached bool // the session exists in the cell, and this connection has opened or attached it

	sequence       uint64        // the last sequence number given to a write or a keep-alive
	attachResponse *api.Response // the response to the request with attachRequestID

	keepAliveSeq    uint64    // the sequence number of the last keep-alive
	keepAliveSentAt time.Time // when the last keep-alive was sent
	lastAckedSentAt time.Time // the send time of the latest keep-alive that the cell has acknowledged
}

// handleConnect opens or resumes the client's session, and sends the connect response.
func (c *conn) handleConnect(h connectRequest) error {
	s := &c.session
	s.id, s.password, s.resumed = h.session, h.password, h.session != 0
	s.timeout = min(max(time.Duration(h.timeoutMillis)*time.Millisecond, c.minTimeout), MaxSessionTimeout)
	if !s.resumed {
		s.password = make([]byte, passwordBytes)
		_, _ = rand.Read(s.password) // rand.Read never fails
	}
	err := c.startSession()
	if asCellError(err).GetCode() == api.Code_SESSION_NOT_FOUND {
		c.out.writeConnectResponse(connectRequest{password: make([]byte, passwordBytes), hasReadOnlyFlag: h.hasReadOnlyFlag})
		return errors.Join(err, c.flush())
	}
	if _, hasCode := toZooKeeperCode(err); hasCode {
		c.warn(err, "cannot open a session for a ZooKeeper client")
	}
	if err != nil {
		return err
	}
	c.out.writeConnectResponse(connectRequest{
		timeoutMillis:   int32(s.timeout.Milliseconds()),
		session:         s.id,
		password:        s.password,
		hasReadOnlyFlag: h.hasReadOnlyFlag,
	})
	c.hasBufferedResponse = true
	return c.flush()
}

// startSession binds the session if the client's identity is already known. Otherwise a login or a later request binds it.
func (c *conn) startSession() (err error) {
	s := &c.session
	if len(s.password) != passwordBytes {
		return errSessionExpired
	}
	// A leader is slow to notice that it has lost its quorum. Time out early, so that the client tries another node.
	soon, cancel := context.WithTimeout(c.ctx, quorumTimeout)
	defer cancel()
	c.zxid, err = c.catchUp(soon)
	if err != nil {
		return err
	}
	me, err := callCell[*api.WhoAmIResponse](c.ctx, c.cellClient, &api.WhoAmIRequest{Cell: c.cell})
	switch {
	case err != nil:
		return err
	case me.GetMode() == api.RightsMode_RIGHTS_OFF || me.GetIdentity() != rbac.Anonymous:
		return c.bindSession()
	case !s.resumed:
		s.id = 1<<51 | mathrand.Uint64N(1<<51) // above the cell's sequential session IDs, and below the IDs that it assigns to leases
	case !c.local.HasSession(c.ctx, s.id):
		// HasSession is also false while the node shuts down, which must not be reported as expiry
		if _, err := c.catchUp(c.ctx); err != nil {
			return err
		}
		return errSessionExpired
	}
	return nil
}

// bindSession opens or resumes the session in the cell under the current identity, unless the session is already bound.
func (c *conn) bindSession() error {
	s := &c.session
	if s.attached {
		return nil
	}
	if !s.resumed {
		if err := c.openSession(); err != nil {
			return err
		}
	} else if err := c.attachSession(); err != nil {
		return err
	} else if err := c.fenceOldConnections(); err != nil {
		return err
	}
	s.attached = true
	c.takeOverSession(c)
	c.sendKeepAlive() // this also subscribes the stream to the session's end
	return nil
}

// openSession opens the session in the cell. If the client already has a session ID, the session is opened as a lease, because
// only leases accept a chosen ID.
func (c *conn) openSession() error {
	s, sent := &c.session, time.Now()
	q := &api.OpenSessionRequest{
		Cell:  c.cell,
		Nonce: s.password,
		TtlMs: uint64((s.timeout + expiryMargin).Milliseconds()),
		Id:    s.id,
		Lease: s.id != 0,
	}
	if !q.Lease {
		q.Labels = frontend.Client{Who: c.caller}.Labels("zookeeper")
	}
	opened, err := callCell[*api.OpenSessionResponse](c.ctx, c.cellClient, q)
	if err == nil {
		s.id, s.lastAckedSentAt = opened.GetSession(), sent
	}
	return err
}

// attachSession verifies the password of a resumed session, and reads its timeout from the cell.
func (c *conn) attachSession() error {
	s := &c.session
	for {
		s.attachResponse = nil
		q := &api.AttachSessionRequest{Cell: c.cell, Session: s.id, Nonce: s.password}
		if err := c.stream.Send(c.ctx, &api.Request{Id: attachRequestID, Op: &api.Request_AttachSession{AttachSession: q}}); err != nil {
			return err
		}
		if err := c.drainStreamUntil(func() bool { return s.attachResponse != nil }); err != nil {
			return err
		}
		switch e := s.attachResponse.GetError(); e.GetCode() {
		case api.Code_OK:
			s.timeout = resumedTimeout(time.Duration(s.attachResponse.GetAttachSession().GetTtlMs())*time.Millisecond, s.timeout)
			return nil
		case api.Code_SESSION_NOT_FOUND, api.Code_PERMISSION_DENIED:
			return errSessionExpired
		case api.Code_OVERLOADED:
			if !sleep.For(c.ctx, frontend.RetryDelay(e)) {
				return context.Cause(c.ctx)
			}
		default:
			return errors.New(e.GetMessage())
		}
	}
}

// resumedTimeout derives the timeout of a resumed session from its TTL in the cell and the timeout that the client requested.
// The TTL of a session opened by version 1.0 does not include expiryMargin.
func resumedTimeout(ttl, requested time.Duration) time.Duration {
	if ttl != requested && ttl >= LowestMinSessionTimeout+expiryMargin {
		ttl -= expiryMargin
	}
	return min(ttl, MaxSessionTimeout)
}

// fenceOldConnections makes the cell reject any write that is still in flight from an earlier connection of the session.
//
// It acknowledges all sequence numbers below one derived from the cell's clock. It does so by cancelling a finished claim, which
// needs no permission and has no other effect. If an earlier connection has already reached that number, the cell rejects the
// command, and a higher number is tried.
func (c *conn) fenceOldConnections() error {
	now, err := c.cellTimeMillis(c.ctx)
	if err != nil {
		return err
	}
	for ahead := uint64(1); ahead < 1<<44; ahead *= 4 {
		acked := (uint64(now) + ahead) << sequenceBits
		_, err = callCell[*api.CancelClaimResponse](c.ctx, c.cellClient, &api.CancelClaimRequest{
			Cell: c.cell, Session: c.session.id, Sequence: acked + 1, Acked: acked,
			// The number is random, so that the cell does not treat this as a retry of another connection's command.
			ClaimSequence: 1 + mathrand.Uint64N(acked),
		})
		if code := asCellError(err).GetCode(); code != api.Code_SEQUENCE_TOO_OLD && code != api.Code_INVALID_ARGUMENT {
			c.session.sequence = acked + 1
			break
		}
	}
	return err
}

// nextKeepAlive returns a new keep-alive request, and records it as sent now.
func (c *conn) nextKeepAlive() *api.KeepAliveRequest {
	s := &c.session
	s.sequence++
	s.keepAliveSeq, s.keepAliveSentAt = s.sequence, time.Now()
	return &api.KeepAliveRequest{Cell: c.cell, Sessions: []*api.KeepAlive{{Session: s.id, Number: s.keepAliveSeq}}}
}

// sendKeepAlive sends a keep-alive without waiting for the cell.
func (c *conn) sendKeepAlive() {
	_ = c.stream.Send(c.ctx, &api.Request{Op: &api.Request_KeepAlive{KeepAlive: c.nextKeepAlive()}}) // resendKeepAlive replaces a lost one
}

// touchSession makes the session last for at least its timeout from now. It is called before each request is served,
// and while a request waits for the cell, because the client's pings queue behind that request.
func (c *conn) touchSession() {
	if s := &c.session; s.attached && time.Since(s.keepAliveSentAt) >= min(expiryMargin/2, s.timeout/6) {
		c.sendKeepAlive()
	}
}

// resendKeepAlive replaces a keep-alive that the cell has not acknowledged, as after a leader change.
func (c *conn) resendKeepAlive() {
	if s := &c.session; s.attached && s.lastAckedSentAt.Before(s.keepAliveSentAt) && time.Since(s.keepAliveSentAt) >= expiryMargin {
		c.sendKeepAlive()
	}
}

// recordKeepAliveAck records that the cell has acknowledged the session's latest keep-alive.
func (s *session) recordKeepAliveAck(a *api.Alive) {
	for _, k := range a.GetSessions() {
		if k.GetSession() == s.id && k.GetNumber() == s.keepAliveSeq {
			s.lastAckedSentAt = s.keepAliveSentAt
		}
	}
}

// ensureSessionFresh blocks until the session is certain to outlive the time for which the client trusts a response, which is
// two thirds of the timeout.
func (c *conn) ensureSessionFresh() error {
	for s := &c.session; s.attached && time.Since(s.lastAckedSentAt) >= s.timeout/3; {
		if err := c.awaitRenewal(time.Now()); err != nil {
			return err
		}
	}
	return nil
}

// awaitRenewal returns once the cell has committed a keep-alive that was sent at or after a given time. Its error ends
// the connection.
func (c *conn) awaitRenewal(since time.Time) error {
	s := &c.session
	if !s.attached || !s.lastAckedSentAt.Before(since) {
		return nil
	}
	q := c.nextKeepAlive()
	sent := s.keepAliveSentAt
	r, err := callCell[*api.KeepAliveResponse](c.ctx, c.cellClient, q)
	if err != nil {
		return errors.New(err.Error()) // deliberately not a cellError, which would be sent as a request's response
	}
	if len(r.GetAlive()) == 0 {
		return errors.New(errSessionExpired.Error())
	}
	s.lastAckedSentAt = sent
	return nil
}

// closeSession closes the session, which deletes its ephemeral znodes, and then closes the connection.
func (c *conn) closeSession(q *request) error {
	if s := &c.session; s.attached {
		if err := c.flush(); err != nil {
			return err
		}
		r, err := callCell[*api.CloseSessionResponse](c.ctx, c.cellClient, &api.CloseSessionRequest{Cell: c.cell, Session: s.id})
		if err != nil {
			return err
		}
		s.attached, c.zxid = false, max(c.zxid, r.GetRevision())
	}
	c.respond(q.xid, tree.OK, nil)
	return errSessionClosed
}
