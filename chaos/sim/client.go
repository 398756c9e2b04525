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

// client acts like the SDK with one session: it keeps the session alive, claims locks, stands in elections, and reads
// and writes keys. By its own clock alone it decides whether it still has the session.
type client struct {
	process
	requests
	idle  bool    // it makes a crowd of claims once, and nothing else
	views *viewer // what it watches; nil in most runs

	stream *stream   // of its session; nil: it has none
	former []*stream // that it has given up, and that their nodes may still read

	life     int // counts sessions
	nonce    sessions.Nonce
	opening  *machine.OpenSession // the request that opens the session
	first    *asked               // the claim that the session opens with; nil: none
	session  sessions.ID
	ttl      time.Duration
	deadline time.Duration   // by its own clock
	number   uint64          // of the newest keep-alive
	sent     []time.Duration // when, by its own clock, keep-alive 1 and so on
	heard    uint64          // the newest keep-alive that was acknowledged

	waiting sessions.Sequence // the claim that waits, 0 for none
	items   []locks.Item
	held    *belief
	got     int // locks that were granted
}

func newClient(w *world, id int) *client {
	c := &client{process: newProcess(w, id, w.stream(streamClient, uint64(id)))}
	c.node = w.nodes[c.rng.IntN(len(w.nodes))].id
	w.after(between(c.rng, 0, time.Second), c.begin)
	return c
}

// identity is the client's for the rights of the cell. It also signs with it where it acts as an operator, which a
// cell records from level 3 on.
func (c *client) identity() string { return c.caller.name }

// later calls do after a time on the client's own clock, unless the client has another session by then, and after the
// end of a pause.
func (c *client) later(d time.Duration, do func()) {
	life := c.life
	c.w.after(time.Duration(float64(d)/c.clock.rate)+time.Microsecond, func() {
		if c.life == life {
			c.receive(func() {
				if c.life == life {
					do()
				}
			})
		}
	})
}

// safely is the part of a TTL that a client relies on.
func safely(ttl time.Duration) time.Duration { return ttl * 9 / 10 }

// begin gives up the session and everything held in it, and opens a new one.
func (c *client) begin() {
	c.life++
	c.session, c.number, c.heard, c.waiting, c.held = 0, 0, 0, 0, nil
	c.sent = c.sent[:0]
	c.requests = newRequests(c)
	binary.BigEndian.PutUint64(c.nonce[:], uint64(c.id)<<32|uint64(c.life))
	c.ttl = c.w.set.ttls()[c.rng.IntN(4)]
	c.deadline = c.local() + safely(c.ttl)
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
	if c.local() >= c.deadline {
		c.later(between(c.rng, 10*time.Millisecond, 200*time.Millisecond), c.begin)
		return
	}
	life := c.life
	c.submit(c.opening, func(p machine.Reply, err error) {
		if c.life != life || c.session != 0 || err != nil {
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
			c.crowd()
			return
		}
		c.continueFirstClaim(p.FirstClaim)
		c.act()
		c.useKeys()
	})
	c.later(300*time.Millisecond, func() {
		if c.session == 0 && c.chance(0.3) {
			c.move()
		}
		c.openSession()
	})
}

// safe is until when, by the client's clock, a keep-alive lets the client rely on a session.
func (c *client) safe(id sessions.ID, n uint64) time.Duration {
	if id != c.session {
		return 0
	}
	if n < 1 || n > uint64(len(c.sent)) {
		c.w.fail(Harness, "client %d: keep-alive %d was heard and never sent", c.id, n)
		return 0
	}
	return c.sent[n-1] + safely(c.ttl)
}

func (c *client) keepAlive() {
	c.number++
	n, id := c.number, c.session
	c.sent = append(c.sent, c.local())
	c.connected().send(c.newCall("keep_alive", &api.KeepAliveRequest{Sessions: []*api.KeepAlive{{Session: uint64(id), Number: n}}}, nil))
	c.later(c.ttl/3, c.keepAlive)
	if n > c.heard+2 {
		if at := c.w.node(c.node); at.up && at.cell.Leading() && !c.isCut(at.id) {
			c.w.sometimes(keepAliveUnconfirmed)
		}
		if c.chance(0.5) { // it connects to another node
			c.move()
			c.askAgain()
		}
	} else if st := c.stream; st.greeted && st.sent-c.w.now > stalled && c.chance(0.5) {
		c.disconnect() // the node reads the keep-alive after the first requests of the next stream
		c.connected()
		c.askAgain()
	}
}

// stalled is the delay of a keep-alive from which its client may connect to the same node again.
const stalled = 100 * time.Millisecond

// askAgain repeats the open requests.
func (c *client) askAgain() {
	for _, q := range slices.Sorted(maps.Keys(c.open)) {
		c.ask(q)
	}
}

// watchDeadline gives up the session at its deadline.
func (c *client) watchDeadline() {
	if left := c.deadline - c.local(); left > 0 {
		c.later(left, c.watchDeadline)
		return
	}
	c.w.logf("client %d gives up session %d", c.id, c.session)
	c.w.sometimes(clientGaveUp)
	c.begin()
}

// connected returns the stream to the client's node. A new one first takes the session over.
func (c *client) connected() *stream {
	n := c.w.node(c.node)
	if st := c.stream; st != nil && !st.over && st.n == n {
		return st
	}
	c.disconnect()
	c.stream = c.dial(n, c.notify)
	for _, st := range c.former {
		st.newer = st.newer || st.n == n
	}
	if id := c.session; id != 0 {
		x := c.newCall("attach_session", &api.AttachSessionRequest{Session: uint64(id), Nonce: bytes.Clone(c.nonce[:])}, func(r *api.Response) {
			if c.session == id {
				c.attached(r)
			}
		})
		x.judge = func(*api.Response) { x.confirms(id) }
		c.stream.send(x)
	}
	return c.stream
}

func (c *client) disconnect() {
	if st := c.stream; st != nil {
		st.close()
		c.former = append(slices.DeleteFunc(c.former, func(st *stream) bool { return st.ended }), st)
		c.stream = nil
	}
}

// move gives up the stream, and draws the node of the next one, which may be the same.
func (c *client) move() {
	c.disconnect()
	c.node = c.anyNode()
}

// attached takes what has become of the session's claims while the client had no stream.
func (c *client) attached(r *api.Response) {
	if r.Error.GetCode() == api.Code_SESSION_NOT_FOUND {
		c.begin()
		return
	}
	a := r.GetAttachSession()
	for _, x := range a.GetClaims() {
		if d := claimOf(x); d.Granted {
			c.granted(d)
		}
	}
	for _, x := range a.GetCandidacies() {
		if d := candidacyOf(x); d.Granted {
			c.granted(d)
		}
	}
}

// notify takes an event that a node pushes.
func (c *client) notify(r *api.Response) {
	switch x := r.Result.(type) {
	case *api.Response_Alive:
		for _, k := range x.Alive.Sessions {
			if sessions.ID(k.Session) == c.session {
				c.alive(k.Number)
			}
		}
	case *api.Response_SessionEnded:
		if e := x.SessionEnded; sessions.ID(e.Session) == c.session {
			c.w.witness.floor.seen(e.Revision)
			c.begin()
		}
	case *api.Response_Contention:
		if e := x.Contention; e.GiveBack {
			c.recalled(claimID(e.Session, e.Sequence))
		}
	case *api.Response_Claim:
		if e := x.Claim; sessions.ID(e.Session) == c.session {
			c.w.witness.floor.seen(e.Revision)
			c.decided(e)
		}
	}
}

// decided takes the grant or the end of a claim.
func (c *client) decided(e *api.ClaimEvent) {
	switch q := sessions.Sequence(e.Sequence); {
	case e.Granted != nil:
		c.granted(claimOf(e.Granted))
	case e.Leads != nil:
		c.granted(candidacyOf(e.Leads))
	case q == c.waiting:
		c.waiting = 0
		c.rest()
	case c.held != nil && c.held.claim == q:
		c.held.stop()
		c.held = nil
		c.rest()
	}
}

// alive takes the acknowledgement of a keep-alive.
func (c *client) alive(n uint64) {
	if n <= c.heard {
		return
	}
	if c.local() >= c.deadline { // too late: the client has given up
		c.begin()
		return
	}
	c.heard = n
	c.deadline = max(c.deadline, c.sent[n-1]+safely(c.ttl))
	c.w.witness.lives.acknowledged(c.session, c.deadline)
}

// rest waits a little before the next claim.
func (c *client) rest() { c.later(c.w.set.pace*between(c.rng, 0, 300*time.Millisecond), c.act) }

// leaveCell closes the session and opens another one.
func (c *client) leaveCell() {
	c.submit(&machine.EndSession{Session: c.session, Why: locks.Closed}, ignore)
	c.begin()
}

// releasing reports whether the client waits for the answer to a release in a session.
func (c *client) releasing(id sessions.ID) bool {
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
