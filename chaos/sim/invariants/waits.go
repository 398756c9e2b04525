package invariants

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	TryQueuedBehindCachedLock = coverage.Register("try queued behind a kept lock")
	cancelled                 = coverage.Register("claim cancelled")
	cancelledGranted          = coverage.Register("claim cancelled that had been granted")
	GraceEnded                = coverage.Register("holder of a cached lock reported that it is in use")
	tryRejected               = coverage.Register("claim refused at once")
	lockDelayed               = coverage.Register("lock delayed after its holder was lost")
	grantAfterWaiting         = coverage.Register("grant after waiting")
	waitTimedOut              = coverage.Register("wait timed out")
)

// WaitChecker checks that a claim waits as long as it requested, in the cell's time. A short wait behind a cached lock may be
// extended by a grace period. The checker must follow FIFOChecker and precede HolderChecker, because it needs the holders from
// before the entry.
type WaitChecker struct {
	holders *HolderChecker

	entries  uint64                          // the number of entries so far, including the current entry
	now      sessions.Time                   // the time of the current entry
	done     sessions.Time                   // the current entry has processed all deadlines up to this time
	prevDone sessions.Time                   // the value of done after the previous entry
	waiting  map[locks.ClaimID]sessions.Time // the deadline of each waiting claim; 0 means no deadline
	graces   map[locks.ClaimID]gracePeriod
	cachedBy map[locks.ClaimID]locks.Name // the lock of each claim that asked for caching
}

// gracePeriod is how much longer a claim with a short wait may wait behind a cached lock.
type gracePeriod struct {
	until sessions.Time
	lock  locks.Name // empty if the claim is for several locks
	// guaranteed means that the claim must not be rejected before until. That applies to a try-lock that waits alone, as long as
	// nothing shows that the lock is in use.
	guaranteed bool
	// shortenedIn is the value of WaitChecker.entries when the holder's report ended the grace period early, or 0. No earlier
	// entry had to end the claim, even if that entry has the same time.
	shortenedIn uint64
}

// NewWaitChecker returns a checker for an empty log.
func NewWaitChecker(holders *HolderChecker) *WaitChecker {
	return &WaitChecker{
		holders:  holders,
		waiting:  map[locks.ClaimID]sessions.Time{},
		graces:   map[locks.ClaimID]gracePeriod{},
		cachedBy: map[locks.ClaimID]locks.Name{},
	}
}

// WaitingClaims returns the claims of a session that are waiting, in no particular order.
func (c *WaitChecker) WaitingClaims(session sessions.ID) (claims []locks.ClaimID) {
	for id := range c.waiting {
		if id.Session == session {
			claims = append(claims, id)
		}
	}
	return claims
}

// Check implements [Checker].
func (c *WaitChecker) Check(e *AppliedEntry) error {
	c.beginEntry(e.Machine.Now(), e.Machine.ExpiredUpTo())
	for _, event := range e.Output.Events {
		if event.Kind == machine.SessionOver && event.Why != locks.NotEnded {
			for _, id := range c.WaitingClaims(event.Session) {
				delete(c.waiting, id)
				delete(c.graces, id)
			}
		}
	}
	for r := range e.validResponses {
		if err := c.checkResponse(e, r); err != nil {
			return err
		}
	}
	for _, event := range e.Output.Events {
		if err := c.checkEvent(e, event); err != nil {
			return err
		}
	}
	for i := range e.Output.Changes {
		if change := &e.Output.Changes[i]; change.Space == store.Locks && !change.Deleted {
			c.endGrace(locks.Name(change.Record.Key), false)
		}
	}
	if e.Index%fullCheckInterval == 0 {
		return c.checkOverdue()
	}
	return nil
}

func (c *WaitChecker) checkResponse(e *AppliedEntry, r *Response) error {
	claim := r.Reply.Claim
	switch o := r.Op.(type) {
	case *machine.Acquire:
		wait := o.Wait
		if claim != nil && o.Cache {
			c.cachedBy[claim.ID] = o.Items[0].Name
		}
		if claim != nil && !claim.Granted {
			if !r.wasAccepted {
				c.allowGrace(claim.ID, o, c.isCached(o, e.Output), r.aloneInQueue)
			}
			if o.Try {
				wait = uint64(locks.CachedLockTryWait / sessions.Millisecond)
				e.cover(TryQueuedBehindCachedLock)
			}
		}
		c.recordClaim(e, r, wait)
	case *machine.Campaign:
		c.recordClaim(e, r, o.Wait)
	case *machine.Cancel:
		if r.succeeded() {
			e.cover(cancelled)
			if r.Reply.WasGranted {
				e.cover(cancelledGranted)
			}
			return c.endWait(locks.ClaimID{Session: o.Session, Sequence: o.Claim}, false, machine.OK)
		}
	case *machine.InUse:
		if r.succeeded() {
			e.cover(GraceEnded)
			c.endGrace(c.cachedBy[o.Claim], true)
		}
	case *machine.Presence:
		if !o.Connected {
			c.detachGraces(o.Sessions[:r.Reply.Number])
		}
	case *machine.OpenSession:
		if r.succeeded() && o.Opener != "" {
			r.waitingClaims = c.WaitingClaims(r.Reply.Session)
		}
	}
	return nil
}

// recordClaim starts the wait of a claim if the reply says that the claim was queued, and its session has survived the entry.
func (c *WaitChecker) recordClaim(e *AppliedEntry, r *Response, waitMillis uint64) {
	switch p, id := &r.Reply, r.requestID(); {
	case p.Code == machine.Held:
		e.cover(tryRejected)
		if p.Session == 0 && p.Position == 1 { // the lock has no holder and no queue
			e.cover(lockDelayed)
		}
	case p.Claim != nil && !p.Claim.Granted && e.Machine.Sessions().Get(id.Session) != nil:
		c.startWait(id, waitMillis)
	}
}

func (c *WaitChecker) checkEvent(e *AppliedEntry, event machine.Event) error {
	switch event.Kind {
	case machine.ClaimGranted:
		e.cover(grantAfterWaiting)
		return c.endWait(event.Reply.Claim.ID, true, machine.OK)
	case machine.ClaimOver:
		if event.Reply.Code == machine.WaitTimedOut {
			e.cover(waitTimedOut)
		}
		return c.endWait(locks.ClaimID{Session: event.Session, Sequence: event.Sequence}, false, event.Reply.Code)
	}
	return nil
}

// beginEntry records the time of an entry, and the time up to which the entry has processed deadlines.
func (c *WaitChecker) beginEntry(now, done sessions.Time) {
	c.entries++
	c.prevDone, c.now, c.done = c.done, now, done
}

// startWait records the deadline of a queued claim. wait is in milliseconds, and 0 means no deadline.
func (c *WaitChecker) startWait(id locks.ClaimID, wait uint64) {
	if _, again := c.waiting[id]; again {
		return
	}
	until := sessions.Time(0)
	if wait > 0 {
		until = c.now + sessions.Duration(wait)*sessions.Millisecond
	}
	c.waiting[id] = until
}

// endWait checks when a claim stopped waiting because it was granted, timed out or was cancelled.
func (c *WaitChecker) endWait(id locks.ClaimID, granted bool, code machine.Code) error {
	until, known := c.waiting[id]
	latest, early := c.latestEnd(id, until), c.checkEarlyRejection(id, code)
	wasOverdue := latest <= c.prevDone && c.graces[id].shortenedIn != c.entries
	delete(c.waiting, id)
	delete(c.graces, id)
	if code == machine.Held { // a try that waited for a kept lock
		code = machine.WaitTimedOut
	}
	switch {
	case !known || (until == 0 && code != machine.WaitTimedOut):
	case code == machine.WaitTimedOut && (until == 0 || c.now < until):
		return fmt.Errorf("claim %v was to wait until %v, and its time was over at %v", id, until, c.now)
	case granted && wasOverdue: // an entry before this one was to end it
		return fmt.Errorf("claim %v was to wait until %v, and was granted after %v", id, latest, c.prevDone)
	}
	return early
}

// checkOverdue returns an error if a claim is still waiting after its deadline.
func (c *WaitChecker) checkOverdue() error {
	for id, until := range c.waiting {
		if until != 0 && c.latestEnd(id, until) <= c.done {
			return fmt.Errorf("claim %v was to wait until %v, and still waits at %v", id, until, c.done)
		}
	}
	return nil
}

// allowGrace gives a newly queued claim its grace period, if any. cached reports whether one of the claim's locks is cached, and
// alone whether no other claim waits for its first lock.
func (c *WaitChecker) allowGrace(id locks.ClaimID, o *machine.Acquire, cached, alone bool) {
	if !cached || (!o.Try && (o.Wait == 0 || sessions.Duration(o.Wait)*sessions.Millisecond >= locks.MaxGrace)) {
		return
	}
	g := gracePeriod{until: c.now + locks.MaxGrace}
	if len(o.Items) == 1 {
		g.lock, g.guaranteed = o.Items[0].Name, o.Try && alone
	}
	c.graces[id] = g
}

// endGrace records that lock n may be in use. If that is certain, the grace periods of claims for only that lock end now.
func (c *WaitChecker) endGrace(n locks.Name, certain bool) {
	for id, g := range c.graces {
		if g.lock == n {
			g.guaranteed = false
			if certain && c.now < g.until {
				g.until, g.shortenedIn = c.now, c.entries
			}
			c.graces[id] = g
		}
	}
}

// detachGraces records that the claims of some sessions are set aside. They keep their deadlines, which no report about a cached
// lock shortens any more.
func (c *WaitChecker) detachGraces(disconnected []sessions.ID) {
	for id, g := range c.graces {
		if slices.Contains(disconnected, id.Session) {
			g.lock = ""
			c.graces[id] = g
		}
	}
}

// latestEnd returns the later of a claim's deadline and the end of its grace period.
func (c *WaitChecker) latestEnd(id locks.ClaimID, until sessions.Time) sessions.Time {
	return max(until, c.graces[id].until)
}

// checkEarlyRejection returns an error if a try-lock is rejected while its cached lock may still turn out to be idle.
func (c *WaitChecker) checkEarlyRejection(id locks.ClaimID, code machine.Code) error {
	if g := c.graces[id]; g.guaranteed && code == machine.Held && c.now < g.until {
		return fmt.Errorf("try %v was refused at %v, and the client that caches %q had until %v to return it", id, c.now, g.lock, g.until)
	}
	return nil
}

// isCached reports whether a client cached one of the claim's locks at some time during the current entry.
func (c *WaitChecker) isCached(o *machine.Acquire, out machine.Output) bool {
	for _, it := range o.Items {
		for _, h := range c.holders.HoldersOf(it.Name) {
			if h.Cached {
				return true
			}
		}
		got := func(p *machine.Reply) bool {
			return p != nil && p.Claim != nil && p.Claim.Cached && p.Claim.Names[0] == it.Name
		}
		for i := range out.Results {
			if got(&out.Results[i].Reply) {
				return true
			}
		}
		for _, e := range out.Events {
			if got(e.Reply) {
				return true
			}
		}
	}
	return false
}
