package machine

import (
	"cmp"
	"fmt"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// quotaUsage counts the sessions, held locks and waiting claims of each identity, and the totals for each path prefix. It counts
// even where there is no quota, so that a new quota needs no recount. It has no rows: the counts are recomputed when the state
// is rebuilt.
type quotaUsage struct {
	grants    *grantTables
	authority *authState
	byName    map[string]*usageAccount
	anonymous *usageAccount // for sessions without an owner, which were opened while authentication was disabled
}

// usageAccount is the resource usage of one identity, or of all identities under one path.
type usageAccount struct {
	name                    string
	parent                  *usageAccount // the account of the enclosing path; nil for the root
	sessions, held, waiting int
}

func newQuotaUsage(g *grantTables, t *authState) *quotaUsage {
	a := &quotaUsage{grants: g, authority: t, byName: map[string]*usageAccount{}}
	a.anonymous = a.getOrCreateAccount(rbac.Anonymous)
	return a
}

// accountOf returns the account of a session owner, or nil if the owner has no session.
func (a *quotaUsage) accountOf(owner string) *usageAccount {
	if owner == "" {
		return a.anonymous
	}
	return a.byName[owner]
}

// getOrCreateAccount returns the named account, creating it and its ancestors if necessary.
func (a *quotaUsage) getOrCreateAccount(name string) *usageAccount {
	x := a.byName[name]
	if x == nil {
		x = &usageAccount{name: name}
		a.byName[name] = x
		if wider := rbac.Wider(name); wider != "" {
			x.parent = a.getOrCreateAccount(wider)
		}
	}
	return x
}

// addSession adds a session, with its held and waiting claims, to the usage of its owner.
func (a *quotaUsage) addSession(s *sessions.Session) {
	held, waiting := a.grants.countClaims(s.ID)
	for x := a.getOrCreateAccount(cmp.Or(s.Owner(), rbac.Anonymous)); x != nil; x = x.parent {
		x.sessions++
		x.held += held
		x.waiting += waiting
	}
}

// subtractSession undoes addSession. It must be called before the session ends or changes its owner.
func (a *quotaUsage) subtractSession(s *sessions.Session) {
	held, waiting := a.grants.countClaims(s.ID)
	for x := a.accountOf(s.Owner()); x != nil; x = x.parent {
		x.sessions--
		x.held -= held
		x.waiting -= waiting
		if x.sessions == 0 && x != a.anonymous && x.parent != nil {
			delete(a.byName, x.name)
		}
	}
}

// adjustClaims implements [locks.Table.Count]. The claims of an ended session are not counted.
func (a *quotaUsage) adjustClaims(id sessions.ID, held, waiting int) {
	s := a.grants.sessions.Get(id)
	if s == nil {
		return
	}
	for x := a.accountOf(s.Owner()); x != nil; x = x.parent {
		x.held += held
		x.waiting += waiting
	}
}

// Used returns the resource usage of an identity or path. Keys are counted only where a quota limits them.
func (a *quotaUsage) Used(of string) (used rbac.Amounts) {
	if x := a.byName[of]; x != nil {
		used[rbac.OpenSessions], used[rbac.HeldLocks], used[rbac.WaitingClaims] = uint64(x.sessions),
			uint64(x.held), uint64(x.waiting)
	}
	keys := a.grants.store.Used(of)
	used[rbac.StoredKeys], used[rbac.KeyBytes] = uint64(keys.Keys), uint64(keys.Bytes)
	return used
}

// checkQuotas rejects a request for amount more of a resource if that exceeds a quota that applies to the owner. Locks that were
// granted from the queue beyond the lock quota count against the quota for waiting claims. Otherwise the owner could queue again
// and again, and end up holding any number of locks.
func (a *quotaUsage) checkQuotas(owner string, r rbac.Resource, amount int) (p Reply, rejected bool) {
	t := a.authority.permissionTable
	if owner != "" { // sessions that were opened while authentication was disabled have no owner
		if limit := t.ForEach(owner, r); limit > 0 {
			p, rejected = a.checkLimit(owner, r, amount, limit, t.ForEach(owner, rbac.HeldLocks))
			if rejected {
				return p, true
			}
		}
	}
	if t.Quotas() == 0 {
		return p, false
	}
	for of := cmp.Or(owner, rbac.Anonymous); of != "" && !rejected; of = rbac.Wider(of) {
		if q := t.Quota(of); q != nil && q.Limits[r] > 0 {
			p, rejected = a.checkLimit(of, r, amount, q.Limits[r], q.Limits[rbac.HeldLocks])
		}
	}
	return p, rejected
}

// checkLimit rejects a request for amount more of a resource if the identity or path would then exceed limit. maxHeld is its
// quota for held locks, or 0 if it has none.
func (a *quotaUsage) checkLimit(of string, r rbac.Resource, amount int, limit, maxHeld uint64) (p Reply, rejected bool) {
	used, wanted := a.Used(of), uint64(amount)
	switch has := used[rbac.HeldLocks]; {
	case used[r]+wanted > limit:
		return Reply{Code: LimitReached, Key: of, Resource: r, Number: used[r], Limit: limit}, true
	case r == rbac.WaitingClaims && maxHeld > 0 && has > maxHeld && used[r]+wanted+has-maxHeld > limit:
		return Reply{Code: LimitReached, Key: of, Resource: rbac.HeldLocks, Number: has, Limit: maxHeld}, true
	}
	return p, false
}

// mayBeLimited reports whether a quota can apply to a session. Per-identity limits do not apply to a session without an owner.
func (a *quotaUsage) mayBeLimited(id sessions.ID) bool {
	t := a.authority.permissionTable
	return t.Quotas() > 0 || (t.Limits() && a.grants.sessions.Get(id).Owner() != "")
}

// checkClaimQuota rejects a claim that exceeds the quotas of its session's owner. A claim that has to wait is checked only
// against the quota for waiting claims: it is granted in its turn, however many locks the owner holds by then.
func (a *quotaUsage) checkClaimQuota(q *locks.Request) (Reply, bool) {
	if !a.mayBeLimited(q.ID.Session) {
		return Reply{}, false
	}
	items, free := len(q.Items), a.grants.locks.Free(q)
	if a.grants.locks.ShouldQueueTry(q) { // the claim queues only briefly, so it must fit both the waiting quota and the lock quota
		if p, rejected := a.checkHoldOrWaitQuota(q.ID.Session, items, false, false); rejected {
			return p, true
		}
		free = true
	}
	if q.Any && free {
		items = 1
	}
	return a.checkHoldOrWaitQuota(q.ID.Session, items, free, q.Try)
}

// checkCandidacyQuota is like checkClaimQuota, for an election candidate.
func (a *quotaUsage) checkCandidacyQuota(q *elections.Request) (Reply, bool) {
	if !a.mayBeLimited(q.ID.Session) {
		return Reply{}, false
	}
	return a.checkHoldOrWaitQuota(q.ID.Session, 1, a.grants.elections.Free(a.grants.nextStep(), q), q.Try)
}

func (a *quotaUsage) checkHoldOrWaitQuota(id sessions.ID, items int, free, try bool) (Reply, bool) {
	switch owner := a.grants.sessions.Get(id).Owner(); {
	case free:
		return a.checkQuotas(owner, rbac.HeldLocks, items)
	case try: // a try-lock never waits, and fails because the lock is held
		return Reply{}, false
	default:
		return a.checkQuotas(owner, rbac.WaitingClaims, items)
	}
}

// check compares the accounts with a recount.
func (a *quotaUsage) check() error {
	recount := newQuotaUsage(a.grants, a.authority)
	for _, s := range a.grants.SessionsAfter(0, a.grants.sessions.Len()) {
		recount.addSession(s)
	}
	for name, x := range a.byName {
		y := recount.byName[name]
		if y == nil || x.sessions != y.sessions || x.held != y.held || x.waiting != y.waiting {
			return fmt.Errorf("account %q: %+v counted, %+v there", name, x, y)
		}
	}
	if len(recount.byName) != len(a.byName) {
		return fmt.Errorf("%d accounts, %d needed", len(a.byName), len(recount.byName))
	}
	return nil
}
