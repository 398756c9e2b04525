package sdk

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/failover"
	"github.com/conch-lock/conch/internal/sleep"
	"github.com/conch-lock/conch/sdk/internal/convert"
	"github.com/conch-lock/conch/sdk/internal/link"
)

// A holder keeps a second, idle connection to another node: the standby. When a node fails, all its clients need another connection
// at once, and the remaining nodes could not complete that many TLS handshakes within a TTL.
const (
	// The client opens a standby after a random delay of about standbyDelay. The delay grows up to maxStandbyDelay while the standby
	// cannot be opened or does not last, as with a single node or a node that is short of memory.
	standbyDelay    = 3 * time.Second
	maxStandbyDelay = 5 * time.Minute
	// standbyCheckInterval is shorter than the idle timeouts of common load balancers.
	standbyCheckInterval = 30 * time.Second
)

var errUselessStandby = errors.New("the node is already in use, or has no leader")

// standby is the state of the client's second connection. Only the goroutine of connector.run uses it.
type standby struct {
	conn        *conn  // nil if the client has no standby
	certificate []byte // the client certificate that identifies conn, if any
	delay       *backoff.ExponentialBackOff
}

func newStandby() standby {
	delay := newBackoff(standbyDelay, maxStandbyDelay)
	delay.RandomizationFactor, delay.Multiplier = 0.75, 1.5
	return standby{delay: delay}
}

// failed returns a channel that is closed when the standby connection fails, or nil if there is no standby.
func (s *standby) failed() <-chan struct{} {
	if s.conn == nil {
		return nil
	}
	return s.conn.Context().Done()
}

// working returns the standby connection, or nil if there is none that works.
func (s *standby) working() *conn {
	if s.conn != nil && s.conn.Context().Err() != nil {
		s.drop()
	}
	return s.conn
}

func (s *standby) drop() {
	if s.conn != nil {
		s.conn.closeAndWait()
		s.conn = nil
	}
}

// nextDelay returns when to call maintainStandby.
func (s *standby) nextDelay() time.Duration {
	if s.conn != nil {
		return standbyCheckInterval
	}
	return s.delay.NextBackOff()
}

// maintainStandby opens, checks, replaces or closes the standby of the current connection l.
func (c *connector) maintainStandby(l *conn) {
	s := &c.standby
	if !c.holdsSession(l) {
		s.drop()
		s.delay.Reset()
		return
	}
	ctx, done := c.whileHealthy(l)
	defer done()
	certificate := c.cfg.identifyingCertificate()
	if s.conn != nil {
		if !s.conn.refresh(ctx) && ctx.Err() == nil {
			s.drop()
			return
		}
		s.delay.Reset()
		if bytes.Equal(certificate, s.certificate) { // A connection cannot replace its certificate.
			return
		}
	}
	next := c.dialer.dialStandby(ctx, l, c.standbyEndpoints(l))
	if next == nil {
		return
	}
	s.drop()
	s.conn, s.certificate = c.newConn(next), certificate
	s.conn.startReading()
	c.log.Debug("standby connected", "endpoint", next.Endpoint, "node", next.Node)
}

// refresh reports whether a standby is still of use. It sends the node the client's access token, if that was renewed.
func (l *conn) refresh(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.DialTimeout)
	defer cancel()
	token, err := l.cfg.Credential(nil) // The handshake has already checked that this connection may carry a credential.
	if err != nil || token == l.Credential {
		_, err = l.exchange(ctx, link.Ping)
		return err == nil
	}
	r, _ := l.exchange(ctx, func(id uint64) *api.Request {
		q := &api.AuthenticateRequest{Cell: l.cfg.Cell, Credential: token}
		return &api.Request{Id: id, Op: &api.Request_Authenticate{Authenticate: q}}
	})
	renewed := r.GetAuthenticate()
	if renewed == nil {
		return false
	}
	l.Credential, l.authenticatedAt = token, l.cfg.Now()
	l.CredentialTTL, l.CredentialExpiresSoon = convert.Duration(renewed.GetExpiresInMs()), renewed.GetExpiresSoon()
	return true
}

// holdsSession reports whether a session has lived long enough to be renewed on l. A short call never gets that far.
func (c *connector) holdsSession(l *conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.ackedAt != 0 && c.listener.hasSessionsLocked()
}

// standbyEndpoints returns the endpoints in the order in which to try them for a standby. The leader comes first if the client is
// going to move there. The others are shuffled, so that all nodes share the handshakes, unless the order says where the client is to stay.
func (c *connector) standbyEndpoints(l *conn) []string {
	c.mu.Lock()
	endpoints := c.dialer.knownEndpointsLocked()
	c.mu.Unlock()
	if !c.cfg.IgnoreLeader {
		rand.Shuffle(len(endpoints), func(i, j int) { endpoints[i], endpoints[j] = endpoints[j], endpoints[i] })
	}
	if failed := slices.Index(endpoints, c.dialer.lastFailed.Endpoint); failed >= 0 {
		endpoints = append(slices.Delete(endpoints, failed, failed+1), c.dialer.lastFailed.Endpoint)
	}
	if leader := c.moveTarget(l); leader != "" {
		endpoints = slices.Insert(slices.DeleteFunc(endpoints, func(e string) bool { return e == leader }), 0, leader)
	}
	return endpoints
}

// dialStandby connects to another node than that of l, or returns nil. Its failures say nothing about the cluster, and are not recorded.
func (d *dialer) dialStandby(ctx context.Context, l *conn, endpoints []string) *link.Link {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.DialTimeout)
	defer cancel()
	race := failover.Race[*link.Link]{
		Endpoints: endpoints, LookupHost: d.cfg.lookupHost, Avoid: l.Address, Stagger: d.cfg.DialTimeout / 2, Redirects: d.redirectsIn,
		Try: func(ctx context.Context, to failover.Target) (*link.Link, error) {
			if to.Address == l.Address && len(d.cfg.Endpoints) > 1 { // A single endpoint may be a load balancer.
				return nil, errUselessStandby
			}
			next, err := d.openAtLeisure(ctx, to)
			if err == nil && (next.Node == l.Node || lacksLeader(next)) {
				next.Close(ErrClosed)
				return nil, errUselessStandby
			}
			return next, err
		},
		Discard: func(l *link.Link) { l.Close(ErrClosed) },
		Failed: func(endpoint string, err error) {
			d.log.Debug("cannot open a standby", "endpoint", endpoint, "error", err)
		},
	}
	next, _ := race.Run(ctx)
	return next
}

// raceStandby returns the standby if its node has a quorum, or else the result of dial. The standby has the head start of any first
// attempt. The result stays the standby until it is adopted. It is nil if no node is of use.
func (c *connector) raceStandby(ctx context.Context, dial func(context.Context) *link.Link) *conn {
	search, endSearch := context.WithTimeout(ctx, c.cfg.DialTimeout)
	defer endSearch()
	headStart, endHeadStart := context.WithTimeout(search, c.dialer.staggerDelay(len(c.cfg.Endpoints)))
	defer endHeadStart()
	standby, isReady := c.standby.working(), make(chan bool, 1)
	go func() {
		defer endHeadStart()
		ready := standby != nil && standby.hasQuorum(search)
		if ready {
			endSearch()
		}
		isReady <- ready
	}()
	<-headStart.Done()
	var next *link.Link
	if search.Err() == nil {
		next = dial(search)
	}
	if next != nil {
		endSearch()
	}
	switch ready := <-isReady; {
	case next != nil:
		c.standby.drop()
		return c.newConn(next)
	case ready:
		return standby
	}
	return nil
}

// hasQuorum reports whether the node of a standby confirms a quorum before ctx is done.
func (l *conn) hasQuorum(ctx context.Context) bool {
	for {
		r, err := l.exchange(ctx, l.QuorumProbe)
		if err != nil || !link.LacksQuorum(r) {
			return err == nil
		}
		if !sleep.For(ctx, quorumRetryDelay) {
			return false
		}
	}
}

// exchange sends a request on a standby, which has no writer yet, and waits for the response.
func (l *conn) exchange(ctx context.Context, request func(id uint64) *api.Request) (*api.Response, error) {
	response := make(chan *api.Response, 1)
	l.mu.Lock()
	id := l.conns.calls.nextIDLocked()
	l.exchangeID, l.exchanged = id, response
	l.mu.Unlock()
	if err := l.Send(request(id)); err != nil {
		return nil, err
	}
	select {
	case r := <-response:
		return r, nil
	case <-l.Context().Done():
		return nil, context.Cause(l.Context())
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// receiveUnusedLocked handles a message on a standby, or on a connection that the client has left. Keep-alive acknowledgements still
// count on the latter, unless the news of a loss may have preceded them. The server sends the rest again on the new connection.
func (l *conn) receiveUnusedLocked(r *api.Response, now time.Duration) {
	switch {
	case r.GetId() == 0 && r.GetLeader() != nil:
		l.leader = r.GetLeader()
	case r.GetClaim() != nil:
		l.missedClaimEvent = true
	case r.GetAlive() != nil && !l.missedClaimEvent:
		l.handleKeepAliveAcksLocked(r.GetAlive(), now)
	case r.GetId() != 0 && r.GetId() == l.exchangeID:
		l.exchangeID = 0
		l.exchanged <- r
	}
}
