package sdk

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
)

// Limits on the hold time of a lock or leadership.
const (
	// MaxAtLeast is the maximum duration for [AtLeast].
	MaxAtLeast = time.Hour
	// MaxAtMost is the maximum duration for [AtMost].
	MaxAtMost = 365 * 24 * time.Hour
)

// hold is how long a claim is held, a lock's or a candidate's.
type hold struct{ atLeast, atMost time.Duration }

type (
	atLeastOption time.Duration
	atMostOption  time.Duration
)

func (d atLeastOption) lock(o *lockOptions)         { o.atLeast = time.Duration(d) }
func (d atLeastOption) campaign(o *campaignOptions) { o.atLeast = time.Duration(d) }
func (d atMostOption) lock(o *lockOptions)          { o.atMost = time.Duration(d) }
func (d atMostOption) campaign(o *campaignOptions)  { o.atMost = time.Duration(d) }

// AtLeast sets a minimum hold time of up to 1 h. No other client gets the lock or leadership until d after it was
// acquired, even if the holder releases it earlier. This keeps a short job from running again on a machine whose
// clock is behind. An operator's break, or a transfer by the leader, ends the time early.
//
// AtLeast applies to exclusive locks and elections. It fails with ErrNotEnabled until all nodes are upgraded to
// support it.
func AtLeast(d time.Duration) ClaimOption { return atLeastOption(d) }

// AtMost sets a maximum hold time of up to 365 days, after which the cluster ends the lock or leadership. The
// holder's Err returns ErrHoldExpired before the next waiter is granted, which happens after any lock delay.
//
// Time in the queue does not count, but the time that the response takes to reach the client does. If no time is
// left when the response arrives, the call returns ErrHoldExpired. Unlike the TTL, d has no margin for clock drift;
// add a lock delay to cover that. AtMost fails with ErrNotEnabled until all nodes are upgraded to support it.
func AtMost(d time.Duration) ClaimOption { return atMostOption(d) }

// check refuses bounds that are not allowed.
func (h hold) check(op, name string) error {
	switch {
	case h.atLeast < 0 || h.atLeast > MaxAtLeast:
		return invalid(op, name, "invalid minimum hold time %v: must be between 0 and %v", h.atLeast, MaxAtLeast)
	case h.atMost < 0 || h.atMost > MaxAtMost:
		return invalid(op, name, "invalid maximum hold time %v: must be between 0 and %v", h.atMost, MaxAtMost)
	}
	return nil
}

// heldFor are the fields of requests and answers that say how long a claim is held.
type heldFor interface {
	GetAtLeastMs() uint64
	GetAtMostMs() uint64
}

// bounds returns those that the claim asks for.
func (cl *claim) bounds() heldFor {
	if c := cl.req.GetCampaign(); c != nil {
		return c
	}
	return cl.req.GetAcquire()
}

// rising is how long a new cell may take to reach its newest level.
const rising = time.Second

// tooEarly sends a claim with bounds or Or again after a pause if the cell does not support them
// yet, and reports whether it did: a new cell supports them within a second.
func (cl *claim) tooEarly(err error) bool {
	now, refused := cl.s.all.cfg.Now(), (*Error)(nil)
	if asked := cl.bounds(); cl.decided || asked.GetAtLeastMs()+asked.GetAtMostMs() == 0 && !cl.req.GetAcquire().GetAny() || !errors.As(err, &refused) || refused.Code != CodeNotEnabled {
		return false
	}
	if cl.early == 0 {
		cl.early = now
	}
	if now-cl.early >= rising {
		return false
	}
	cl.repeatAfter(refused)
	return true
}

// unbounded withdraws a claim whose bounds the cell ignores, and reports whether it did: the
// node runs the first release. The claim fails once it is withdrawn, so that its lock is free
// by then.
func (cl *claim) unbounded(answer heldFor) bool {
	asked := cl.bounds()
	if (asked.GetAtLeastMs() == 0) == (answer.GetAtLeastMs() == 0) && (asked.GetAtMostMs() == 0) == (answer.GetAtMostMs() == 0) {
		return false
	}
	cl.unkept = &Error{Op: cl.op, Name: cl.name(), Code: CodeNotEnabled, Definite: true,
		Message: "this node's version does not support hold time limits: upgrade the node, or use another one"}
	cl.withdraw()
	return true
}

// The client ends a grant with AtMost by its own clock, so that the holder knows first. The cell reports how much time is
// left. That is counted from when the client sent the request that the report answers, which is provably not after the cell
// made it. A grant that comes as an event has no such moment, so the client repeats the claim to get an answer.

// announced handles a grant that is not the answer to a request.
func (cl *claim) announced(r outcome) {
	switch {
	case r.GetAtMostMs() == 0:
		cl.granted(r, never)
	case cl.decided || cl.unkept != nil:
	case cl.call == nil:
		cl.repeat()
	default: // the answer that is under way may still say that the claim is queued
		cl.overtaken = true
	}
}

// grantAnswered handles a grant that answers a request which was sent at the given time.
func (cl *claim) grantAnswered(r outcome, sentAt time.Duration) {
	left := millis(r.GetAtMostMs())
	if left == 0 {
		cl.granted(r, never)
		return
	}
	roundTrip := cl.s.all.cfg.Now() - sentAt
	if roundTrip >= left { // either the time is over, or the request was slow to reach the cell
		cl.repeat()
		return
	}
	if cl.granted(r, sentAt+left); cl.grant != nil && roundTrip > left/slowRoundTrip {
		cl.measureAgain()
	}
}

// slowRoundTrip says that a round trip is slow if it takes more than this part of the time that is left.
const slowRoundTrip = 20

// measureAgain gives a holder back the time that a slow request spent on its way to the cell.
func (cl *claim) measureAgain() {
	ca := &call{op: cl.op, name: cl.name(), kind: perConn, session: cl.s, req: &api.Request{Op: cl.req.Op}}
	ca.finish = func(resp *api.Response, err error) {
		if g := cl.grant; err == nil && g.check() == nil {
			g.until = max(g.until, ca.sentAt+millis(cl.outcomeOf(resp).GetAtMostMs()))
		}
	}
	cl.s.all.calls.enqueue(ca)
}

// limit makes the grant end at a time of the client's clock.
func (g *grant) limit(until time.Duration) {
	cs := &g.session.claims
	if cs.limited == nil {
		cs.limited = map[*grant]struct{}{}
	}
	g.until, cs.limited[g] = until, struct{}{}
	g.session.wakeBy(until)
}

// expireBy ends the grant if its time is over.
func (g *grant) expireBy(now time.Duration) {
	if g.until <= now {
		g.end(&Error{Op: g.op, Name: g.Name(), Code: CodeClaimExpired, Definite: true, Token: g.token})
	}
}

// endLimited ends the grants whose time is over, and returns when to look again.
func (cs *claims) endLimited(now time.Duration) time.Duration {
	next := never
	for g := range cs.limited {
		if g.expireBy(now); g.err == nil {
			next = min(next, g.until)
		}
	}
	return next
}
