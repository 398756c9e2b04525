package service

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/rights"
)

const (
	// inUse is how long after its last use an access token counts as used: some jobs run once a month.
	inUse = 32 * 24 * time.Hour
	// maxExpiring is how many access tokens the status of a cell names, and mostExpiring how many are looked at.
	maxExpiring  = 32
	mostExpiring = 1000
)

// moment is now, for the rules of rights.
func (l *loop) moment() rights.Moment {
	return rights.Moment{Now: int64(l.machine().Now()), Millis: l.cell.WallMillis()}
}

// expiring calls f with the access tokens that are in use and expire, the first one first, until it returns false.
func (a *permissions) expiring(at rights.Moment, f func(*rights.Credential) bool) {
	seen := 0
	a.machine().Rights().Expiring(at.Now, func(x *rights.Credential) bool {
		seen++
		used := a.machine().LastUse(x.ID).Millis
		return (used == 0 || at.Millis-used > inUse.Milliseconds() || f(x)) && seen < mostExpiring
	})
}

// expiringFor lists those that have to be replaced soon, as far as a caller may know of them.
func (a *permissions) expiringFor(c Caller) (list []*api.RightsCredential) {
	t, at := a.machine().Rights(), a.moment()
	who := c.Under(t, at.Now)
	a.expiring(at, func(x *rights.Credential) bool {
		if x.ExpiresSoon(at) && (t.Mode() != rights.On || who.Held.Sees(x) || who.Credential == x.ID) {
			list = append(list, a.credentialItem(x))
		}
		return len(list) < maxExpiring
	})
	return list
}

// firstExpiry is when the first access token in use expires, in Unix milliseconds, and how many have to be replaced soon.
// first is 0 if none expires.
func (a *permissions) firstExpiry() (first int64, soon int) {
	at := a.moment()
	a.expiring(at, func(x *rights.Credential) bool {
		if first == 0 {
			first = a.cfg.Wall() + (x.Expires-at.Now)/1000
		}
		if x.ExpiresSoon(at) {
			soon++
		}
		return true
	})
	return first, soon
}

// expiresSoon reports whether a caller has to replace its access token soon.
func (l *loop) expiresSoon(c Caller) bool {
	t, at := l.machine().Rights(), l.moment()
	x := t.Credential(c.Under(t, at.Now).Credential)
	return x != nil && x.ExpiresSoon(at)
}

// lasts is how many milliseconds the credential of a caller is still valid; 0: for ever, or it is not.
func (l *loop) lasts(c Caller) uint64 {
	t, now := l.machine().Rights(), int64(l.machine().Now())
	s := c.Under(t, now)
	if s.Refusal != nil {
		return 0
	}
	if s.Expires != 0 {
		return uint64(max(1, s.Expires-l.cfg.Wall()))
	}
	if x := t.Credential(s.Credential); x != nil {
		return leftUntil(x.Expires, now)
	}
	return 0
}
