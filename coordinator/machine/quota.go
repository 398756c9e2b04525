package machine

import (
	"cmp"
	"fmt"

	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// accounts counts what the open sessions of each identity have, and those of all identities under
// each path together, whether there are quotas or not: so a new quota needs no recount. It has no
// rows: sessions and claims are counted again when the state is rebuilt.
type accounts struct {
	grants    *grants
	authority *authority
	byName    map[string]*account
	nobody    *account // of the sessions without an owner, which were opened while rights were off
}

// account is what the sessions of an identity or path have.
type account struct {
	name                    string
	wider                   *account // nil: it is that of all identities
	sessions, held, waiting int
}

func newAccounts(g *grants, t *authority) *accounts {
	a := &accounts{grants: g, authority: t, byName: map[string]*account{}}
	a.nobody = a.open(rights.Anonymous)
	return a
}

// of finds the account of an owner; nil: it has no session.
func (a *accounts) of(owner string) *account {
	if owner == "" {
		return a.nobody
	}
	return a.byName[owner]
}

// open finds an account or makes it, with all that are wider.
func (a *accounts) open(name string) *account {
	x := a.byName[name]
	if x == nil {
		x = &account{name: name}
		a.byName[name] = x
		if wider := rights.Wider(name); wider != "" {
			x.wider = a.open(wider)
		}
	}
	return x
}

// join adds a session to what its owner has, with what it holds and waits for.
func (a *accounts) join(s *sessions.Session) {
	held, waiting := a.grants.has(s.ID)
	for x := a.open(cmp.Or(s.Owner(), rights.Anonymous)); x != nil; x = x.wider {
		x.sessions++
		x.held += held
		x.waiting += waiting
	}
}

// leave is the opposite of join, before the session ends or gets another owner.
func (a *accounts) leave(s *sessions.Session) {
	held, waiting := a.grants.has(s.ID)
	for x := a.of(s.Owner()); x != nil; x = x.wider {
		x.sessions--
		x.held -= held
		x.waiting -= waiting
		if x.sessions == 0 && x != a.nobody && x.wider != nil {
			delete(a.byName, x.name)
		}
	}
}

// claims implements [locks.Table.Count]. The records of a session that is over do not count.
func (a *accounts) claims(id sessions.ID, held, waiting int) {
	s := a.grants.sessions.Get(id)
	if s == nil {
		return
	}
	for x := a.of(s.Owner()); x != nil; x = x.wider {
		x.held += held
		x.waiting += waiting
	}
}

// Used returns what an identity or path has. Keys are counted only where a quota limits them.
func (a *accounts) Used(of string) (used rights.Amounts) {
	if x := a.byName[of]; x != nil {
		used[rights.OpenSessions], used[rights.HeldLocks], used[rights.WaitingClaims] = uint64(x.sessions), uint64(x.held), uint64(x.waiting)
	}
	keys := a.grants.store.Used(of)
	used[rights.StoredKeys], used[rights.KeyBytes] = uint64(keys.Keys), uint64(keys.Bytes)
	return used
}

// beyond refuses `more` of a resource if a quota that applies to an identity has no room for it. Locks
// beyond a quota, which were granted when their turn came, take places in queues from it: otherwise
// the owner could wait again and again, and hold any number in the end.
func (a *accounts) beyond(owner string, r rights.Resource, more int) (p Reply, refused bool) {
	t := a.authority.rights
	if owner != "" { // sessions that were opened while rights were off belong to no identity
		if most := t.ForEach(owner, r); most > 0 {
			if p, refused = a.without(owner, r, more, most, t.ForEach(owner, rights.HeldLocks)); refused {
				return p, true
			}
		}
	}
	if t.Quotas() == 0 {
		return p, false
	}
	for of := cmp.Or(owner, rights.Anonymous); of != "" && !refused; of = rights.Wider(of) {
		if q := t.Quota(of); q != nil && q.Limits[r] > 0 {
			p, refused = a.without(of, r, more, q.Limits[r], q.Limits[rights.HeldLocks])
		}
	}
	return p, refused
}

// without refuses `more` of a resource if an identity or path would then have more than most of it. held is how many
// locks it may hold; 0: any number.
func (a *accounts) without(of string, r rights.Resource, more int, most, held uint64) (p Reply, refused bool) {
	used, wanted := a.Used(of), uint64(more)
	switch has := used[rights.HeldLocks]; {
	case used[r]+wanted > most:
		return Reply{Code: LimitReached, Key: of, Resource: r, Number: used[r], Limit: most}, true
	case r == rights.WaitingClaims && held > 0 && has > held && used[r]+wanted+has-held > most:
		return Reply{Code: LimitReached, Key: of, Resource: rights.HeldLocks, Number: has, Limit: held}, true
	}
	return p, false
}

// beyondClaims refuses a claim if the quotas of its session's owner have no room for it. One that has to wait
// needs room in the queues alone: it is granted when its turn comes, whatever the owner holds by then.
func (a *accounts) beyondClaims(q *locks.Request) (Reply, bool) {
	if !a.authority.rights.Limits() {
		return Reply{}, false
	}
	items, free := len(q.Items), a.grants.locks.Free(q)
	if a.grants.locks.Yields(q) { // it takes places in queues for a moment, and does not get a lock beyond the quota
		if p, refused := a.beyondTurn(q.ID.Session, items, false, false); refused {
			return p, true
		}
		free = true
	}
	if q.Any && free {
		items = 1
	}
	return a.beyondTurn(q.ID.Session, items, free, q.Try)
}

// beyondCandidacy is beyondClaims for a candidate.
func (a *accounts) beyondCandidacy(q *elections.Request) (Reply, bool) {
	if !a.authority.rights.Limits() {
		return Reply{}, false
	}
	return a.beyondTurn(q.ID.Session, 1, a.grants.elections.Free(locks.Step{Now: a.grants.now}, q), q.Try)
}

func (a *accounts) beyondTurn(id sessions.ID, items int, free, try bool) (Reply, bool) {
	switch owner := a.grants.sessions.Get(id).Owner(); {
	case free:
		return a.beyond(owner, rights.HeldLocks, items)
	case try: // it does not wait, and is refused for that
		return Reply{}, false
	default:
		return a.beyond(owner, rights.WaitingClaims, items)
	}
}

// check compares the accounts with a recount.
func (a *accounts) check() error {
	again := newAccounts(a.grants, a.authority)
	for _, s := range a.grants.SessionsAfter(0, a.grants.sessions.Len()) {
		again.join(s)
	}
	for name, x := range a.byName {
		y := again.byName[name]
		if y == nil || x.sessions != y.sessions || x.held != y.held || x.waiting != y.waiting {
			return fmt.Errorf("account %q: %+v counted, %+v there", name, x, y)
		}
	}
	if len(again.byName) != len(a.byName) {
		return fmt.Errorf("%d accounts, %d needed", len(a.byName), len(again.byName))
	}
	return nil
}
