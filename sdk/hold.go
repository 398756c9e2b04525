package sdk

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
)

// Bounds of how long a lock or a leadership is held.
const (
	// MaxAtLeast is the longest [AtLeast].
	MaxAtLeast = time.Hour
	// MaxAtMost is the longest [AtMost].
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

// AtLeast keeps the lock or the leadership from all other clients for d from the grant, at most 1 h,
// even if the holder releases it or resigns earlier. So a short job does not run again on a machine
// whose clock is late. An operator can break the grant earlier, and a leader can hand over.
//
// It is for exclusive locks and for elections. ErrNotEnabled: a node of the cell still runs
// a version without this option.
func AtLeast(d time.Duration) ClaimOption { return atLeastOption(d) }

// AtMost makes the cell end the grant after d, at most 365 days. Its holder finds ErrHoldExpired
// in Err before the next claim in line is granted, which happens after the lock delay if there is one.
// Time in the queue does not count, but the time that the grant takes to reach the client does.
// ErrNotEnabled as for [AtLeast].
func AtMost(d time.Duration) ClaimOption { return atMostOption(d) }

// check refuses bounds that are not allowed.
func (h hold) check(op, name string) error {
	switch {
	case h.atLeast < 0 || h.atLeast > MaxAtLeast:
		return invalid(op, name, "held for at least %v: 0 to %v are allowed", h.atLeast, MaxAtLeast)
	case h.atMost < 0 || h.atMost > MaxAtMost:
		return invalid(op, name, "held for at most %v: 0 to %v are allowed", h.atMost, MaxAtMost)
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
		Message: "the node that was asked runs the first release, which cannot bound how long a lock is held: upgrade it, or ask another node"}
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
