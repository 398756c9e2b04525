package sim

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// client simulates the SDK with one session. It keeps the session alive, acquires locks, campaigns in elections, and reads and
// writes keys. It uses only its own clock to decide whether the session is still valid.
type client struct {
	process
	requests
	idle    bool         // whether the client only creates a crowd of claims
	watcher *watchClient // nil in most runs

	stream           *stream   // the session's stream, or nil
	abandonedStreams []*stream // closed by the client, but their nodes may still read them

	sessionCount int // the number of sessions that the client has opened
	nonce        sessions.Nonce
	opening      *machine.OpenSession // the request that opens the session
	first        *pendingRequest      // the claim that the session opens with; nil: none
	session      sessions.ID
	ttl          time.Duration
	deadline     time.Duration // by its own clock
	// trustedDeadline counts only the keep-alives of streams that the session was attached to, which report every lost grant.
	trustedDeadline time.Duration
	attached        *stream         // the last stream on which the session was attached
	lastKeepAlive   uint64          // the number of the newest keep-alive
	sent            []time.Duration // when each keep-alive was sent, by the client's clock
	ackedKeepAlive  uint64          // the newest keep-alive that was acknowledged

	waiting    sessions.Sequence // the claim that waits, 0 for none
	items      []locks.Item
	held       *belief
	stopping   []*belief // the lost grants under which it still works, also of earlier sessions
	confirmed  *belief   // the last lost grant whose stop it has confirmed
	grantCount int       // locks that were granted
}

func newClient(w *world, id int) *client {
	c := &client{process: newProcess(w, id, w.newRNG(rngClient, uint64(id)))}
	c.node = w.nodes[c.rng.IntN(len(w.nodes))].id
	w.after(randomDuration(c.rng, 0, time.Second), c.restartSession)
	return c
}

// identity returns the client's identity for access control. The client also signs its operator commands with this name.
func (c *client) identity() string { return c.caller.name }

// afterLocal calls do after a delay on the client's own clock, unless the client has a new session by then. A pause postpones the
// call.
func (c *client) afterLocal(d time.Duration, do func()) {
	life := c.sessionCount
	c.w.after(time.Duration(float64(d)/c.clock.rate)+time.Microsecond, func() {
		if c.sessionCount == life {
			c.receive(func() {
				if c.sessionCount == life {
					do()
				}
			})
		}
	})
}

// safeDuration returns the part of a TTL that a client relies on.
func safeDuration(ttl time.Duration) time.Duration { return ttl * 9 / 10 }

// restartSession abandons the session and its locks, and opens a new session.
func (c *client) restartSession() {
	c.w.distance.checkSessionEnd(c)
	if c.held != nil {
		c.loseGrant()
	}
	c.reserveConfirmations()
	c.sessionCount++
	c.session, c.lastKeepAlive, c.ackedKeepAlive, c.waiting, c.attached = 0, 0, 0, 0, nil
	c.sent = c.sent[:0]
	c.requests = newRequests(c)
	binary.BigEndian.PutUint64(c.nonce[:], uint64(c.id)<<32|uint64(c.sessionCount))
	c.ttl = c.w.settings.sessionTTLs()[c.rng.IntN(4)]
	c.deadline = c.localTime() + safeDuration(c.ttl)
	c.trustedDeadline = c.deadline
	c.w.witness.byNonce[c.nonce] = &openRequest{client: c, safe: c.deadline}
	c.repeatOpeningLate()
	c.opening = &machine.OpenSession{Nonce: c.nonce, TTL: uint64(c.ttl / time.Millisecond)}
	c.drawFirstClaim()
	c.openSession()
}

func (c *client) openSession() {
	if c.session != 0 {
		return
	}
	if c.localTime() >= c.deadline {
		c.afterLocal(randomDuration(c.rng, 10*time.Millisecond, 200*time.Millisecond), c.restartSession)
		return
	}
	life := c.sessionCount
	c.submitCommand(c.opening, func(p machine.Reply, err error) {
		if c.sessionCount != life || c.session != 0 || err != nil {
			return
		}
		if p.Code != machine.OK { // the next attempt has no claim
			c.opening = &machine.OpenSession{Nonce: c.nonce, TTL: c.opening.TTL}
			return
		}
		c.session = p.Session
		c.w.logf("client %d has session %d, TTL %v", c.id, c.session, c.ttl)
		c.keepAlive()
		c.watchDeadline()
		if c.idle {
			c.createCrowd()
			return
		}
		c.continueFirstClaim(p.FirstClaim)
		c.claimIfIdle()
		c.useKeys()
	})
	c.afterLocal(300*time.Millisecond, func() {
		if c.session == 0 && c.withProbability(0.3) {
			c.switchNode()
		}
		c.openSession()
	})
}

// safeDeadline returns the time on the client's clock until which a keep-alive lets the client rely on a session.
func (c *client) safeDeadline(id sessions.ID, n uint64) time.Duration {
	if id != c.session {
		return 0
	}
	if n < 1 || n > uint64(len(c.sent)) {
		c.w.fail(Harness, "client %d: keep-alive %d was heard and never sent", c.id, n)
		return 0
	}
	return c.sent[n-1] + safeDuration(c.ttl)
}

func (c *client) keepAlive() {
	c.lastKeepAlive++
	n := c.lastKeepAlive
	c.sent = append(c.sent, c.localTime())
	c.sendLastKeepAlive()
	c.afterLocal(c.ttl/3, c.keepAlive)
	if n > c.ackedKeepAlive+2 {
		if at := c.w.nodeByID(c.node); at.up && at.cell.Leading() && !c.isCut(at.id) {
			c.w.cover(keepAliveUnconfirmed)
		}
		if c.withProbability(0.5) { // it connects to another node
			c.switchNode()
			c.retryOpenRequests()
		}
	} else if st := c.stream; st.greeted && st.sent-c.w.now > keepAliveStall && c.withProbability(0.5) {
		c.disconnect() // the node reads the keep-alive after the first requests of the next stream
		c.ensureStream()
		c.retryOpenRequests()
	}
}

func (c *client) sendLastKeepAlive() {
	request := &api.KeepAliveRequest{Sessions: []*api.KeepAlive{{Session: uint64(c.session), Number: c.lastKeepAlive}}}
	c.ensureStream().send(c.newCall("keep_alive", request, nil))
}

// keepAliveStall is the keep-alive delay above which the client may reconnect to the same node.
const keepAliveStall = 100 * time.Millisecond

// retryOpenRequests resends all requests that have no response.
func (c *client) retryOpenRequests() {
	for _, q := range slices.Sorted(maps.Keys(c.open)) {
		c.sendWithRetries(q)
	}
}

// watchDeadline gives up the session at its deadline.
func (c *client) watchDeadline() {
	if left := c.deadline - c.localTime(); left > 0 {
		c.afterLocal(left, c.watchDeadline)
		return
	}
	c.w.logf("client %d gives up session %d", c.id, c.session)
	c.w.cover(clientGaveUp)
	c.restartSession()
}

// ensureStream returns the stream to the client's node. A new stream first attaches the session.
func (c *client) ensureStream() *stream {
	n := c.w.nodeByID(c.node)
	if st := c.stream; st != nil && !st.over && st.n == n {
		return st
	}
	c.disconnect()
	c.stream = c.dial(n, c.handleEvent)
	for _, st := range c.abandonedStreams {
		st.newer = st.newer || st.n == n
	}
	if c.session != 0 {
		c.attachSession()
	}
	return c.stream
}

func (c *client) attachSession() {
	id, st := c.session, c.stream
	x := c.newCall("attach_session", &api.AttachSessionRequest{Session: uint64(id), Nonce: bytes.Clone(c.nonce[:])}, func(r *api.Response) {
		if c.session != id {
			return
		}
		if r.Error == nil {
			c.attached = st
		}
		c.handleAttachReply(r)
	})
	x.verify = func(*api.Response) { x.recordAttachment(id) }
	st.send(x)
}

func (c *client) disconnect() {
	if st := c.stream; st != nil {
		st.close()
		c.abandonedStreams = append(slices.DeleteFunc(c.abandonedStreams, func(st *stream) bool { return st.ended }), st)
		c.stream = nil
	}
}

// switchNode abandons the stream, and picks a random node for the next stream. That may be the same node.
func (c *client) switchNode() {
	c.disconnect()
	c.node = c.randomNode()
}

// handleAttachReply processes what happened to the session's claims while the client had no stream.
func (c *client) handleAttachReply(r *api.Response) {
	if r.Error.GetCode() == api.Code_SESSION_NOT_FOUND {
		c.restartSession()
		return
	}
	// Like the SDK, the client leaves a node without a leader, such as one that has never joined. Until the faults heal, and between
	// near nodes, staying on such a node is left as one more fault.
	if c.w.settings.links == Distant && c.w.healed != 0 && r.Error.GetCode() == api.Code_NO_LEADER {
		c.switchNode()
		c.afterLocal(time.Duration(r.Error.RetryAfterMs)*time.Millisecond, func() { c.ensureStream() })
		return
	}
	// Like the SDK, the client repeats a keep-alive whose acknowledgement an earlier stream has lost. Between near nodes, such a
	// loss is rare, and is left as one more fault.
	if c.w.settings.links == Distant && r.Error == nil && c.lastKeepAlive > c.ackedKeepAlive {
		c.sendLastKeepAlive()
	}
	a := r.GetAttachSession()
	for _, e := range a.GetEnded() {
		c.handleClaimOutcome(e)
	}
	for _, x := range a.GetClaims() {
		if d := claimOf(x); d.Granted {
			c.handleGrant(d)
		}
	}
	for _, x := range a.GetCandidacies() {
		if d := candidacyOf(x); d.Granted {
			c.handleGrant(d)
		}
	}
}

// handleEvent handles an event that a node pushed.
func (c *client) handleEvent(r *api.Response) {
	switch x := r.Result.(type) {
	case *api.Response_Alive:
		for _, k := range x.Alive.Sessions {
			if sessions.ID(k.Session) == c.session {
				c.handleKeepAliveAck(k.Number)
			}
		}
	case *api.Response_SessionEnded:
		if e := x.SessionEnded; sessions.ID(e.Session) == c.session {
			c.w.witness.realTime.recordSeen(e.Revision)
			c.restartSession()
		}
	case *api.Response_Contention:
		if e := x.Contention; e.GiveBack {
			c.handleRecall(claimID(e.Session, e.Sequence))
		}
	case *api.Response_Claim:
		if e := x.Claim; sessions.ID(e.Session) == c.session {
			c.w.witness.realTime.recordSeen(e.Revision)
			c.handleClaimOutcome(e)
		}
	}
}

// handleClaimOutcome handles the grant or the end of a claim.
func (c *client) handleClaimOutcome(e *api.ClaimEvent) {
	switch q := sessions.Sequence(e.Sequence); {
	case e.Granted != nil:
		c.handleGrant(claimOf(e.Granted))
	case e.Leads != nil:
		c.handleGrant(candidacyOf(e.Leads))
	case q == c.waiting:
		c.waiting = 0
		c.scheduleNextClaim()
	case c.held != nil && c.held.claim == q:
		c.loseGrant()
		c.scheduleNextClaim()
	}
}

// handleKeepAliveAck handles the acknowledgement of a keep-alive.
func (c *client) handleKeepAliveAck(n uint64) {
	if n <= c.ackedKeepAlive {
		return
	}
	if c.localTime() >= c.deadline { // too late: the client has given up
		c.restartSession()
		return
	}
	c.ackedKeepAlive = n
	c.deadline = max(c.deadline, c.sent[n-1]+safeDuration(c.ttl))
	c.w.witness.lifetimes.recordAck(c.session, c.deadline)
	if c.attached == c.stream {
		c.trustedDeadline = c.deadline
	} else if c.stream != nil && !c.idle {
		c.attachSession()
	}
}

// scheduleNextClaim makes the client's next claim after a short pause.
func (c *client) scheduleNextClaim() {
	c.afterLocal(c.w.settings.pace*randomDuration(c.rng, 0, 300*time.Millisecond), c.claimIfIdle)
}

// closeSession stops all work, closes the session and opens a new session.
func (c *client) closeSession() {
	c.held, c.stopping = nil, nil
	c.submitCommand(&machine.EndSession{Session: c.session, Why: locks.Closed}, ignoreReply)
	c.restartSession()
}

// isReleasing reports whether the client is waiting for the response to a release in the given session.
func (c *client) isReleasing(id sessions.ID) bool {
	if id != c.session {
		return false
	}
	for _, a := range c.open {
		if _, ok := a.op.(*machine.Release); ok {
			return true
		}
	}
	return false
}
