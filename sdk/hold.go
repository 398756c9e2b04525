package sdk

import (
	"errors"
	"time"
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
// in Err, and the next claim in line is granted, after the lock delay if there is one.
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

// limit makes the grant end by the client's own clock, too, for a holder that is cut off from
// the cell.
func (g *grant) limit(atMostMs uint64) {
	g.until = never
	if atMostMs == 0 {
		return
	}
	s := g.session
	g.until = s.all.cfg.Now() + millis(atMostMs)
	s.claims.limited = append(s.claims.limited, g)
	s.wakeBy(g.until)
}

// endLimited ends the grants whose time is over, and returns when to look again.
func (cs *claims) endLimited(now time.Duration) time.Duration {
	next, kept := never, cs.limited[:0]
	for _, g := range cs.limited {
		switch {
		case g.err != nil:
		case g.until <= now:
			g.end(&Error{Op: g.op, Name: g.Name(), Code: CodeClaimExpired, Definite: true, Token: g.token})
		default:
			next = min(next, g.until)
			kept = append(kept, g)
		}
	}
	clear(cs.limited[len(kept):])
	cs.limited = kept
	return next
}
