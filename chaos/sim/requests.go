package sim

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// requests tracks the requests of a client's session. Each request is retried, at any node, until it gets a response.
type requests struct {
	of       *client
	sequence sessions.Sequence // of the newest request
	open     map[sessions.Sequence]*pendingRequest
	answered map[sessions.Sequence]bool // above acked
	acked    sessions.Sequence          // all requests up to this one have their response
}

// pendingRequest is a request that has no response yet.
type pendingRequest struct {
	op      machine.Op
	request *machine.Request
	tries   int
	node    raftnode.NodeID // the node that received the first attempt
	invoked time.Duration
	polls   bool   // whether the request polls the state of a claim
	floor   uint64 // the newest revision that any client had seen
}

func newRequests(c *client) requests {
	return requests{of: c, open: map[sessions.Sequence]*pendingRequest{}, answered: map[sessions.Sequence]bool{}}
}

// sendNew sends a new request and returns its sequence.
func (r *requests) sendNew(op machine.Op, q *machine.Request) sessions.Sequence {
	r.sequence++
	*q = machine.Request{Session: r.of.session, Sequence: r.sequence, Acked: r.acked}
	r.open[r.sequence] = &pendingRequest{op: op, request: q, invoked: r.of.w.now, floor: r.of.w.witness.realTime.newest}
	r.sendWithRetries(r.sequence)
	return r.sequence
}

// sendWithRetries sends a request, and retries until a response arrives.
func (r *requests) sendWithRetries(q sessions.Sequence) {
	a, c := r.open[q], r.of
	if a == nil {
		return
	}
	a.tries++
	if a.tries == 1 {
		a.node = c.node
	} else {
		c.w.cover(retried)
	}
	tries := a.tries
	c.submitCommand(a.op, func(p machine.Reply, err error) {
		if errors.Is(err, cell.ErrUnknown) {
			c.w.cover(unknownOutcome)
		} else if err != nil {
			c.w.cover(requestRefused)
		}
		if err == nil && r.open[q] == a {
			r.markAnswered(q)
			c.handleReply(q, a, p)
			if c.withProbability(0.01) {
				c.reuseSequence(q)
			}
		}
	})
	c.afterLocal(randomDuration(c.rng, 200*time.Millisecond, time.Second), func() {
		if r.open[q] == a && a.tries == tries {
			if c.withProbability(0.3) {
				c.switchNode()
			}
			r.sendWithRetries(q)
		}
	})
}

// markAnswered records that a request has its response.
func (r *requests) markAnswered(q sessions.Sequence) {
	delete(r.open, q)
	r.answered[q] = true
	for r.answered[r.acked+1] {
		r.acked++
		delete(r.answered, r.acked)
	}
}

// handleReply handles the reply to a request.
func (c *client) handleReply(q sessions.Sequence, a *pendingRequest, p machine.Reply) {
	if c.w.cfg.Log != nil {
		c.w.logf("client %d, session %d: %T %d is answered with code %d, claim %v", c.id, c.session, a.op, q, p.Code, p.Claim)
	}
	if p.Code == machine.NotEnabled {
		c.w.fail(Levels, "client %d: a %T that the released version knows was refused for its level", c.id, a.op)
		return
	}
	if p.Code == machine.PermissionDenied {
		c.handleDenial(q, a)
		return
	}
	c.w.check(RealTime, c.w.witness.realTime.checkResponse("a request", p.Revision, a.floor))
	c.w.witness.realTime.recordSeen(p.Revision)
	c.w.degraded.recordLatency(a)
	if p.Code == machine.SessionNotFound {
		c.restartSession()
		return
	}
	switch o := a.op.(type) {
	case *machine.Acquire, *machine.Campaign:
		switch {
		case p.Claim != nil && p.Claim.Granted:
			c.handleGrant(p.Claim)
		case p.Claim == nil && c.waiting == q:
			c.waiting = 0
			c.scheduleNextClaim()
		case p.Claim != nil:
			c.pollClaim(q, a)
		}
	case *machine.Release:
		if o.Ended {
			if p.Code == machine.OK {
				c.w.cover(delayEnded)
			}
			return
		}
		c.scheduleNextClaim()
		if p.Code == machine.NotHolder && !c.wasTaken(o.Token) {
			c.w.fail(Beliefs, "client %d: its release of token %d was refused: %s", c.id, o.Token, p.Message)
		}
	case *machine.Cancel:
		c.scheduleNextClaim()
	case *machine.Proclaim:
		c.handleProclaimReply(q, p)
	case *machine.Resign:
		if !o.Ended {
			c.handleStepDownReply(o.Leadership, p)
		}
	case *machine.Transfer:
		c.handleStepDownReply(o.Leadership, p)
	case *machine.Txn:
		c.handleTxnReply(o, p)
	}
}

// giveUp stops waiting for a claim that a node refused. An earlier copy may be in the queue or granted, so the client
// cancels a claim that it has sent more than once.
func (c *client) giveUp(q sessions.Sequence, a *pendingRequest) {
	if a.tries > 1 || a.polls {
		c.cancelClaim(q)
		return
	}
	c.waiting = 0
	c.scheduleNextClaim()
}

// handleDenial handles a request that was denied for a missing permission. A session that was opened while access control was
// disabled can acquire nothing, so the client sometimes opens a new session.
func (c *client) handleDenial(q sessions.Sequence, a *pendingRequest) {
	switch o := a.op.(type) {
	case *machine.Proclaim:
		c.handleProclaimReply(q, machine.Reply{})
		return
	case *machine.Transfer:
		c.resign(o.Name, o.Token)
		return
	}
	if c.withProbability(0.1) {
		c.closeSession()
	} else if c.waiting == q {
		c.giveUp(q, a)
	}
}

// pollClaim resends a waiting claim, because the notification of its grant may have been lost.
func (c *client) pollClaim(q sessions.Sequence, a *pendingRequest) {
	c.afterLocal(randomDuration(c.rng, 300*time.Millisecond, 3*time.Second), func() {
		if c.waiting == q && c.open[q] == nil {
			// the outcome may be an old one
			c.open[q] = &pendingRequest{op: a.op, request: a.request, invoked: a.invoked, floor: a.floor, polls: true}
			c.sendWithRetries(q)
		}
	})
}

// commandCall creates the call for a command. done receives the reply, unless the reply is lost.
func (c *client) commandCall(op machine.Op, done func(machine.Reply, error)) *call {
	kind, request := requestOf(op)
	x := c.newCall(kind, request, nil)
	x.op, x.then = op, func(*api.Response) { done(replyOf(x)) }
	x.verify = func(r *api.Response) {
		if opened := r.GetOpenSession(); opened != nil {
			x.recordAttachment(sessions.ID(opened.Session))
		}
	}
	return x
}

// submitCommand sends a command to the client's node: on its stream, or now and then as a unary call, which may overtake others.
func (c *client) submitCommand(op machine.Op, done func(machine.Reply, error)) {
	if x := c.commandCall(op, done); c.w.degraded == nil && !c.idle && c.withProbability(0.1) {
		c.sendUnary(c.w.nodeByID(c.node), x)
	} else {
		c.ensureStream().send(x)
	}
}

// ignoreReply is the reply handler for commands that the client sends only once.
func ignoreReply(machine.Reply, error) {}
