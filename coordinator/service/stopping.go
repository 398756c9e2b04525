package service

import (
	"cmp"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file tells clients who keeps a lock or an election from them. All of it comes from the current state, so nothing is stored.

// maxShownStopping is how many former holders the description of a lock lists.
const maxShownStopping = 16

// encodeStopping encodes a lost grant as a former holder of the lock or election n. It returns nil if g is nil.
func encodeStopping(m *machine.Machine, g *locks.LostGrant, n locks.Name, see identityFilter) *api.StoppingHolder {
	if g == nil {
		return nil
	}
	it, _ := g.Item(n)
	return &api.StoppingHolder{
		Session: uint64(g.Session), Token: uint64(g.Token), Labels: g.Labels.Map(), Identity: see(g.Owner),
		Name: string(n), Mode: api.Mode(it.Mode), Permits: it.Permits,
		RemainingMs: max(1, millis(g.Until()-m.Now())), DeadlineMs: millis(g.Deadline - m.Now()),
		LastHeardMs:    millis(m.Now() - g.RenewedAt),
		DisconnectedMs: disconnectedMillis(m, g.Session),
	}
}

// lastToStop returns the lost grant that keeps its place longest, or nil if the list is empty.
func lastToStop(list []*locks.LostGrant) *locks.LostGrant {
	if len(list) == 0 {
		return nil
	}
	return slices.MaxFunc(list, func(a, b *locks.LostGrant) int { return cmp.Compare(a.Until(), b.Until()) })
}

// addStopping adds the former holders of a lock to its description.
func addStopping(info *api.LockInfo, m *machine.Machine, l *locks.Lock, see identityFilter) {
	lost := l.Lost()
	for _, g := range lost[:min(len(lost), maxShownStopping)] {
		info.Stopping = append(info.Stopping, encodeStopping(m, g, l.Name, see))
	}
	if len(lost) > 0 && len(info.Holders) == 0 {
		it, _ := lost[0].Item(l.Name)
		info.Mode, info.Capacity = api.Mode(it.Mode), l.Effective(it).Capacity
	}
}

// stoppingHolderOf returns the former holder that an operator's break, resignation or transfer concerns, or nil.
func (s *Service) stoppingHolderOf(c *Call) *api.StoppingHolder {
	m := s.machine()
	var n locks.Name
	var g *locks.LostGrant
	switch o := c.request.(type) {
	case *machine.Break:
		n, g = o.Name, m.Locks().FindLost(o.Name, o.Token)
	case *machine.Resign:
		n, g = o.Name, m.Elections().FindLost(o.Name, o.Token)
	case *machine.Transfer:
		n, g = o.Name, m.Elections().FindLost(o.Name, o.Token)
	}
	if g == nil {
		return nil
	}
	return encodeStopping(m, g, n, s.authorizer.identityFilterFor(c))
}

// stoppingHolderOfSession returns the former holder of an ended session that is awaited longest, or nil.
func (s *Service) stoppingHolderOfSession(c *Call, id sessions.ID) *api.StoppingHolder {
	m := s.machine()
	g := lastToStop(m.LostBy(id))
	if deferred, ok := m.DeferredCleanup(id); ok {
		g = &locks.LostGrant{HolderSession: deferred, Items: []locks.Item{{}}}
	}
	if g == nil {
		return nil
	}
	holder := encodeStopping(m, g, g.Items[0].Name, s.authorizer.identityFilterFor(c))
	if !s.authorizer.visibleLockFilter(c)(g.Items[0].Name) {
		holder.Name = ""
	}
	return holder
}

// awaitedBy returns what an acquire or a campaign asks for. The result is empty for other commands.
func awaitedBy(op any) (a machine.Awaited) {
	switch o := op.(type) {
	case *machine.OpenSession:
		return awaitedBy(o.FirstClaim)
	case *machine.Campaign:
		return machine.Awaited{Election: true, Names: []locks.Name{o.Name}}
	case *machine.Acquire:
		for _, it := range o.Items {
			a.Names = append(a.Names, it.Name)
		}
	}
	return a
}

// addBlocker completes the error of a claim that was not granted with the holder or former holder in its way.
func addBlocker(e *api.Error, m *machine.Machine, a machine.Awaited) {
	if e.GetCode() != api.Code_HELD && e.GetCode() != api.Code_WAIT_TIMED_OUT {
		return
	}
	for _, n := range a.Names {
		holder, lost := occupantsOf(m, n, a.Election)
		if e.Stopping == nil {
			e.Stopping = encodeStopping(m, lastToStop(lost), n, hideAllIdentities)
		}
		if e.Holder == 0 && e.Code == api.Code_WAIT_TIMED_OUT && holder != nil {
			e.Holder, e.Token, e.SinceUnixMs = uint64(holder.ID.Session), uint64(holder.Token), holder.Since
			e.HolderLabels, e.HolderExpiresMs = holder.Labels.Map(), handleExpiryMillis(m, holder.ID.Session, holder.Token)
		}
	}
}

// conflictToken returns the token of a leader that has the name of a granted lock, or of a lock's holder that has the name of a won
// election. It returns 0 if there is none that the caller may observe.
func (l *eventLoop) conflictToken(to Caller, d *machine.ClaimState) uint64 {
	other := rbac.Elections
	if d.Election {
		other = rbac.Locks
	}
	for _, n := range d.Names {
		holder, _ := occupantsOf(l.machine(), n, !d.Election)
		if holder != nil && l.principalOf(to).May(rbac.Need{Kind: other, Verb: rbac.Observe, Names: rbac.Exactly(string(n))}) {
			return uint64(holder.Token)
		}
	}
	return 0
}

// occupantsOf returns the oldest holder of a lock or the leader of an election, if any, and the lost grants.
func occupantsOf(m *machine.Machine, n locks.Name, isElection bool) (holder *locks.Claim, lost []*locks.LostGrant) {
	if !isElection {
		if l := m.Locks().Get(n); l != nil {
			return l.Holder(), l.Lost()
		}
		return nil, nil
	}
	switch e := m.Elections().Get(n); {
	case e == nil:
		return nil, nil
	case e.Leader() == nil:
		return nil, e.Lost()
	default:
		return e.Leader().Claim, nil
	}
}
