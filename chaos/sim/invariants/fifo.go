package invariants

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	AnyOfGrantedAfterWaiting      = coverage.Register("one of several locks granted after waiting")
	NestedClaimPassed             = coverage.Register("claim under a grant passed blocked waiters")
	NestedClaimPassedAfterWaiting = coverage.Register("claim under a grant passed blocked waiters after waiting")
	DisconnectedWaiterPassed      = coverage.Register("lock granted past a disconnected waiter")
	severalGranted                = coverage.Register("several locks granted at once")
)

// FIFOChecker checks that locks are granted in the order in which the claims were accepted. There are two exceptions: every claim
// passes the waiters that are set aside, and a nested claim passes the waiters that its caller's grants block. The checker builds its
// own queues, and does not read the state machine's.
//
// It must follow RetryChecker and PresenceChecker, and precede HolderChecker, because it needs the holders from before the entry.
type FIFOChecker struct {
	holders  *HolderChecker
	presence *PresenceChecker

	ending map[sessions.ID]bool           // sessions that have ended and may still have claims
	known  map[locks.ClaimID]bool         // all claims that were ever accepted
	open   map[locks.ClaimID][]locks.Item // the claims that are still waiting
	anyOf  map[locks.ClaimID]bool         // the claims that ask for any one of their locks
	aside  map[locks.ClaimID]bool         // the open claims that are set aside
	queues map[locks.Name][]locks.ClaimID // the open claims that are not set aside

	graphClaims    []*graphClaim // the claims that have waited during the current entry, in order of acceptance
	graphClaimByID map[locks.ClaimID]*graphClaim
}

// NewFIFOChecker returns a checker for an empty log.
func NewFIFOChecker(holders *HolderChecker, presence *PresenceChecker) *FIFOChecker {
	return &FIFOChecker{
		holders:        holders,
		presence:       presence,
		aside:          map[locks.ClaimID]bool{},
		ending:         map[sessions.ID]bool{},
		known:          map[locks.ClaimID]bool{},
		open:           map[locks.ClaimID][]locks.Item{},
		anyOf:          map[locks.ClaimID]bool{},
		queues:         map[locks.Name][]locks.ClaimID{},
		graphClaimByID: map[locks.ClaimID]*graphClaim{},
	}
}

// Check implements [Checker].
func (f *FIFOChecker) Check(e *AppliedEntry) error {
	// 1. Remove the claims of sessions that have ended.
	f.noteEndedSessions(e)

	// 2. Add the new claims, and remove the cancelled claims.
	for r := range e.validResponses {
		switch o := r.Op.(type) {
		case *machine.Acquire:
			if err := f.checkAcquire(e, r, o); err != nil {
				return err
			}
		case *machine.Cancel:
			if r.succeeded() {
				f.removeClaim(locks.ClaimID{Session: o.Session, Sequence: o.Claim})
			}
		}
	}

	// 3. Remove the claims that ended without a grant. A session may end in the entry that accepts its claim.
	f.noteEndedSessions(e)
	for _, event := range e.Output.Events {
		switch event.Kind {
		case machine.ClaimGranted:
			if f.anyOf[event.Reply.Claim.ID] {
				e.cover(AnyOfGrantedAfterWaiting)
			}
		case machine.ClaimOver:
			id := locks.ClaimID{Session: event.Session, Sequence: event.Sequence}
			if items, open := f.open[id]; open && event.Reply.Code == machine.CapacityMismatch {
				e.capacityRejections = append(e.capacityRejections, items)
			}
			f.removeClaim(id)
		}
	}

	// 4. Each grant must go to the head of its queues.
	return f.checkGrants(e)
}

// noteEndedSessions removes the claims that ended with their sessions.
func (f *FIFOChecker) noteEndedSessions(e *AppliedEntry) {
	for _, event := range e.Output.Events {
		if event.Kind == machine.SessionOver {
			f.ending[event.Session] = true
		}
	}
	f.removeEndedSessions(func(id locks.ClaimID) bool { return e.Machine.Locks().Find(id) != nil })
}

// checkAcquire queues an accepted claim. All simulated clients follow one lock order, so a deadlock error is a violation.
func (f *FIFOChecker) checkAcquire(e *AppliedEntry, r *Response, o *machine.Acquire) error {
	if r.Reply.Code == machine.Deadlock {
		return fmt.Errorf("claim %d of session %d keeps the lock order, and was refused as a deadlock", o.Sequence, o.Session)
	}
	r.wasAccepted = f.known[r.requestID()]
	claim := r.Reply.Claim
	if claim == nil {
		return nil
	}
	if !f.known[claim.ID] {
		f.enqueueClaim(claim.ID, o.Items)
		f.addToGraph(claim.ID, o)
		r.aloneInQueue = len(f.queues[o.Items[0].Name]) == 1 && len(e.presenceChanges) == 0
	}
	if o.Any {
		f.anyOf[claim.ID] = true
	}
	return nil
}

func (f *FIFOChecker) checkGrants(e *AppliedEntry) error {
	return e.eachGrantInOrder(f.applyPresenceChange, func(g *machine.ClaimState) error {
		if f.aside[g.ID] {
			return fmt.Errorf("claim %v was granted while it was set aside", g.ID)
		}
		if f.passesClaimSetAside(g) {
			e.cover(DisconnectedWaiterPassed)
		}
		if err := f.narrowToGrantedLock(g.ID, g.Names); err != nil {
			return err
		}
		if f.promoteIfPassing(g.ID, f.holdersDuring(e.Grants)) {
			e.cover(NestedClaimPassed)
			if e.isGrantOfWaiter(g) {
				e.cover(NestedClaimPassedAfterWaiting)
			}
		}
		if err := f.checkGrant(g.ID); err != nil {
			return err
		}
		if len(g.Names) > 1 {
			e.cover(severalGranted)
		}
		return nil
	})
}

// applyPresenceChange takes the claims of a session out of their queues, or returns them to their places.
func (f *FIFOChecker) applyPresenceChange(change presenceChange) {
	byAcceptance := func(a, b locks.ClaimID) int { return cmp.Compare(f.presence.accepted[a], f.presence.accepted[b]) }
	for id, items := range f.open {
		if id.Session != change.session || f.aside[id] == f.presence.setsAside(change, id) {
			continue
		}
		for _, x := range items {
			if f.aside[id] {
				i, _ := slices.BinarySearchFunc(f.queues[x.Name], id, byAcceptance)
				f.queues[x.Name] = slices.Insert(f.queues[x.Name], i, id)
			} else {
				f.leaveQueue(id, x.Name)
			}
		}
		if f.aside[id] {
			delete(f.aside, id)
		} else {
			f.aside[id] = true
		}
	}
}

// passesClaimSetAside reports whether an earlier claim for the first lock of a grant is set aside.
func (f *FIFOChecker) passesClaimSetAside(g *machine.ClaimState) bool {
	for id := range f.aside {
		if f.open[id][0].Name == g.Names[0] && f.presence.accepted[id] < f.presence.accepted[g.ID] {
			return true
		}
	}
	return false
}

// enqueueClaim adds an accepted claim to the queues of its locks, even if the claim is granted immediately.
func (f *FIFOChecker) enqueueClaim(id locks.ClaimID, items []locks.Item) {
	if f.known[id] {
		return // it is repeated
	}
	f.known[id] = true
	for _, x := range items {
		f.queues[x.Name] = append(f.queues[x.Name], id)
	}
	f.open[id] = items
}

// checkGrant removes a granted claim, and returns an error unless the claim was at the head of all its queues.
func (f *FIFOChecker) checkGrant(id locks.ClaimID) error {
	items, ok := f.open[id]
	if !ok {
		return nil // the grant is repeated, or over by the end of the entry
	}
	defer f.removeClaim(id)
	for _, x := range items {
		if first := f.queues[x.Name][0]; first != id {
			return fmt.Errorf("lock %q was granted to claim %v, and %v was accepted before it and waits", x.Name, id, first)
		}
	}
	return nil
}

// narrowToGrantedLock removes a claim for any one of several locks from the queues of the locks that it did not get.
func (f *FIFOChecker) narrowToGrantedLock(id locks.ClaimID, names []locks.Name) error {
	if !f.anyOf[id] {
		return nil
	}
	if len(names) != 1 {
		return fmt.Errorf("claim %v is for one of its locks, and was granted %q", id, names)
	}
	var left []locks.Item
	for _, x := range f.open[id] {
		if x.Name == names[0] {
			left = append(left, x)
		} else {
			f.leaveQueue(id, x.Name)
		}
	}
	if _, open := f.open[id]; open {
		f.open[id] = left
	}
	return nil
}

// removeClaim removes a claim that no longer waits.
func (f *FIFOChecker) removeClaim(id locks.ClaimID) {
	for _, x := range f.open[id] {
		f.leaveQueue(id, x.Name)
	}
	delete(f.open, id)
	delete(f.aside, id)
}

// leaveQueue removes a claim from one queue.
func (f *FIFOChecker) leaveQueue(id locks.ClaimID, n locks.Name) {
	if i := slices.Index(f.queues[n], id); i >= 0 {
		f.queues[n] = slices.Delete(f.queues[n], i, i+1)
	}
}

// removeEndedSessions removes the claims of ended sessions, except for claims that the state machine will end later.
func (f *FIFOChecker) removeEndedSessions(later func(locks.ClaimID) bool) {
	if len(f.ending) == 0 {
		return
	}
	left := map[sessions.ID]bool{}
	for c := range f.open {
		switch {
		case !f.ending[c.Session]:
		case later(c):
			left[c.Session] = true
		default:
			f.removeClaim(c)
		}
	}
	f.ending = left
}

// addToGraph adds a queued claim to the wait graph.
func (f *FIFOChecker) addToGraph(id locks.ClaimID, o *machine.Acquire) {
	if _, open := f.open[id]; open && f.graphClaimByID[id] == nil {
		f.graphClaimByID[id] = &graphClaim{id: id, items: o.Items, any: o.Any, under: o.Under}
		f.graphClaims = append(f.graphClaims, f.graphClaimByID[id])
	}
}

// waitGraph returns the graph of the claims that are not set aside.
func (f *FIFOChecker) waitGraph(holders func(locks.Name) []locks.Holder) waitGraph {
	if len(f.aside) == 0 {
		return waitGraph{f.graphClaims, holders}
	}
	return waitGraph{slices.DeleteFunc(slices.Clone(f.graphClaims), func(c *graphClaim) bool { return f.aside[c.id] }), holders}
}

// pruneGraph removes the claims that no longer wait from the wait graph.
func (f *FIFOChecker) pruneGraph() {
	if len(f.graphClaims) == len(f.open) {
		return
	}
	f.graphClaims = slices.DeleteFunc(f.graphClaims, func(c *graphClaim) bool {
		_, open := f.open[c.id]
		if !open {
			delete(f.graphClaimByID, c.id)
		}
		return !open
	})
}

// promoteIfPassing moves a granted claim to the head of each queue in which its caller's grants block all waiters ahead of the
// claim. Replies and events do not show the exact order within an entry, so the graph has every waiter and holder of the entry.
func (f *FIFOChecker) promoteIfPassing(id locks.ClaimID, holders func(locks.Name) []locks.Holder) (passed bool) {
	c := f.graphClaimByID[id]
	if c == nil || len(c.under) == 0 {
		return false
	}
	g := f.waitGraph(holders)
	for _, x := range f.open[id] {
		if q := f.queues[x.Name]; q[0] != id && f.mayPass(&g, c, x.Name) {
			f.leaveQueue(id, x.Name)
			f.queues[x.Name], passed = slices.Insert(f.queues[x.Name], 0, id), true
		}
	}
	return passed
}

// mayPass reports whether the grants of a claim's caller block all waiters ahead of the claim in the queue of lock n.
func (f *FIFOChecker) mayPass(g *waitGraph, c *graphClaim, n locks.Name) bool {
	q := f.queues[n]
	return !slices.ContainsFunc(q[:slices.Index(q, c.id)], func(ahead locks.ClaimID) bool { return !g.isBlockedBy(c.under, ahead, n) })
}

// holdersDuring returns a function that lists everyone who held a lock at some time during an entry with the given grants.
func (f *FIFOChecker) holdersDuring(grants []*machine.ClaimState) func(locks.Name) []locks.Holder {
	return func(n locks.Name) []locks.Holder {
		list := slices.Clone(f.holders.HoldersOf(n))
		for _, g := range grants {
			if c := f.graphClaimByID[g.ID]; c != nil && slices.Contains(g.Names, n) {
				it := c.items[slices.IndexFunc(c.items, func(it locks.Item) bool { return it.Name == n })]
				list = append(list, locks.Holder{Token: g.Token, Mode: it.Mode, Permits: it.Permits, Capacity: it.Capacity})
			}
		}
		return list
	}
}
