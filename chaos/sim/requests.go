package sim

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// requests are those of a client's session. Each is repeated, at any node, until it is answered.
type requests struct {
	of       *client
	sequence sessions.Sequence // of the newest one
	open     map[sessions.Sequence]*asked
	answered map[sessions.Sequence]bool // above acked
	acked    sessions.Sequence          // all up to this one are answered
}

// asked is a request without an answer.
type asked struct {
	op      machine.Op
	request *machine.Request
	tries   int
	node    raftnode.NodeID // that was asked first
	invoked time.Duration
	polls   bool   // it asks for what became of a claim
	floor   uint64 // the newest revision that any client had seen
}

func newRequests(c *client) requests {
	return requests{of: c, open: map[sessions.Sequence]*asked{}, answered: map[sessions.Sequence]bool{}}
}

// next sends a new request and returns its sequence.
func (r *requests) next(op machine.Op, q *machine.Request) sessions.Sequence {
	r.sequence++
	*q = machine.Request{Session: r.of.session, Sequence: r.sequence, Acked: r.acked}
	r.open[r.sequence] = &asked{op: op, request: q, invoked: r.of.w.now, floor: r.of.w.witness.floor.newest}
	r.ask(r.sequence)
	return r.sequence
}

// ask sends a request, and again until it is answered.
func (r *requests) ask(q sessions.Sequence) {
	a, c := r.open[q], r.of
	if a == nil {
		return
	}
	if a.tries++; a.tries == 1 {
		a.node = c.node
	} else {
		c.w.sometimes(retried)
	}
	tries := a.tries
	c.submit(a.op, func(p machine.Reply, err error) {
		if errors.Is(err, cell.ErrUnknown) {
			c.w.sometimes(unknownOutcome)
		} else if err != nil {
			c.w.sometimes(requestRefused)
		}
		if err == nil && r.open[q] == a {
			r.settle(q)
			c.reply(q, a, p)
			if c.chance(0.01) {
				c.misuse(q)
			}
		}
	})
	c.later(between(c.rng, 200*time.Millisecond, time.Second), func() {
		if r.open[q] == a && a.tries == tries {
			if c.chance(0.3) {
				c.move()
			}
			r.ask(q)
		}
	})
}

// settle notes that a request is answered.
func (r *requests) settle(q sessions.Sequence) {
	delete(r.open, q)
	r.answered[q] = true
	for r.answered[r.acked+1] {
		r.acked++
		delete(r.answered, r.acked)
	}
}

// reply takes the answer to a request.
func (c *client) reply(q sessions.Sequence, a *asked, p machine.Reply) {
	if c.w.cfg.Log != nil {
		c.w.logf("client %d, session %d: %T %d is answered with code %d, claim %v", c.id, c.session, a.op, q, p.Code, p.Claim)
	}
	if p.Code == machine.NotEnabled {
		c.notEnabled(q, a)
		return
	}
	if p.Code == machine.PermissionDenied {
		c.forbidden(q, a)
		return
	}
	c.w.check(RealTime, c.w.witness.floor.answered("a request", p.Revision, a.floor))
	c.w.witness.floor.seen(p.Revision)
	c.w.ailing.answered(a)
	if p.Code == machine.SessionNotFound {
		c.begin()
		return
	}
	switch o := a.op.(type) {
	case *machine.Acquire, *machine.Campaign:
		switch {
		case p.Claim != nil && p.Claim.Granted:
			c.granted(p.Claim)
		case p.Claim == nil && c.waiting == q:
			c.waiting = 0
			c.rest()
		case p.Claim != nil:
			c.poll(q, a)
		}
	case *machine.Release:
		if o.Ended {
			if p.Code == machine.OK {
				c.w.sometimes(delayEnded)
			}
			return
		}
		c.rest()
		if p.Code == machine.NotHolder && o.Name != invariants.BreakableLock {
			c.w.fail(Beliefs, "client %d: its release of token %d was refused: %s", c.id, o.Token, p.Message)
		}
	case *machine.Cancel:
		c.rest()
	case *machine.Proclaim:
		c.proclaimed(q, p)
	case *machine.Resign:
		if !o.Ended {
			c.left(o.Leadership, p)
		}
	case *machine.Transfer:
		c.left(o.Leadership, p)
	case *machine.Txn:
		c.wrote(o, p)
	}
}

// notEnabled handles the refusal of a candidacy that the level of the cell does not have yet.
func (c *client) notEnabled(q sessions.Sequence, a *asked) {
	c.w.sometimes(notEnabled)
	if c.waiting == q {
		c.giveUp(q, a)
	}
}

// giveUp stops waiting for a claim that a node refused. An earlier copy may be in the queue or granted, so the client
// cancels a claim that it has sent more than once.
func (c *client) giveUp(q sessions.Sequence, a *asked) {
	if a.tries > 1 || a.polls {
		c.cancel(q)
		return
	}
	c.waiting = 0
	c.rest()
}

// forbidden handles the refusal of a request for a missing right. A session that was opened while rights were off takes
// nothing new, so the client opens another one now and then.
func (c *client) forbidden(q sessions.Sequence, a *asked) {
	switch o := a.op.(type) {
	case *machine.Proclaim:
		c.proclaimed(q, machine.Reply{})
		return
	case *machine.Transfer:
		c.resign(o.Name, o.Token)
		return
	}
	if c.chance(0.1) {
		c.leaveCell()
	} else if c.waiting == q {
		c.giveUp(q, a)
	}
}

// poll asks again for a claim that waits, since the notification of its grant may be lost.
func (c *client) poll(q sessions.Sequence, a *asked) {
	c.later(between(c.rng, 300*time.Millisecond, 3*time.Second), func() {
		if c.waiting == q && c.open[q] == nil {
			c.open[q] = &asked{op: a.op, request: a.request, invoked: a.invoked, floor: a.floor, polls: true} // the outcome may be an old one
			c.ask(q)
		}
	})
}

// command makes the call for a command. done gets the reply, unless that is lost.
func (c *client) command(op machine.Op, done func(machine.Reply, error)) *call {
	kind, request := requestOf(op)
	x := c.newCall(kind, request, nil)
	x.op, x.then = op, func(*api.Response) { done(replyOf(x)) }
	x.judge = func(r *api.Response) {
		if opened := r.GetOpenSession(); opened != nil {
			x.confirms(sessions.ID(opened.Session))
		}
	}
	return x
}

// submit sends a command to the client's node: on its stream, or now and then as a unary call, which may overtake others.
func (c *client) submit(op machine.Op, done func(machine.Reply, error)) {
	if x := c.command(op, done); c.w.ailing == nil && !c.idle && c.chance(0.1) {
		c.unary(c.w.node(c.node), x)
	} else {
		c.connected().send(x)
	}
}

// ignore takes the answer to a command that the client sends once.
func ignore(machine.Reply, error) {}
