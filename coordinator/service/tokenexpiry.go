package service

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/bounds"
)

const (
	// tokenInUseWindow is how long after its last use an access token counts as in use. It exceeds a month, because some jobs
	// run monthly.
	tokenInUseWindow = 32 * 24 * time.Hour
	// maxExpiringScanned limits the access tokens that are examined for a status response.
	maxExpiringScanned = 1000
)

// currentTime returns the cluster time and the cell's wall time, for expiry checks.
func (l *eventLoop) currentTime() rbac.Moment {
	return rbac.Moment{Now: int64(l.machine().Now()), Millis: l.cell.WallMillis()}
}

// eachExpiringToken calls f for each access token that is in use and has an expiry, earliest first, until f returns false.
func (a *rbacHandler) eachExpiringToken(at rbac.Moment, f func(*rbac.Credential) bool) {
	seen := 0
	a.machine().PermissionTable().Expiring(at.Now, func(x *rbac.Credential) bool {
		seen++
		used := a.machine().LastUse(x.ID).Millis
		return (used == 0 || at.Millis-used > tokenInUseWindow.Milliseconds() || f(x)) && seen < maxExpiringScanned
	})
}

// expiringTokensFor lists the access tokens that expire soon and that the caller may see.
func (a *rbacHandler) expiringTokensFor(c Caller) (list []*api.RightsCredential) {
	t, at := a.machine().PermissionTable(), a.currentTime()
	who := PrincipalOf(c, t, at.Now)
	a.eachExpiringToken(at, func(x *rbac.Credential) bool {
		if x.ExpiresSoon(at) && (who.MayRead(x) || who.Credential == x.ID) {
			list = append(list, a.encodeCredential(x))
		}
		return len(list) < bounds.MaxListedTokens
	})
	return list
}

// firstTokenExpiry returns the earliest expiry of an access token in use, in Unix milliseconds, and the number of tokens that
// expire soon. first is 0 if no token expires.
func (a *rbacHandler) firstTokenExpiry() (first int64, soon int) {
	at := a.currentTime()
	a.eachExpiringToken(at, func(x *rbac.Credential) bool {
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

// credentialExpiresSoon reports whether a caller has to replace its access token or client certificate soon.
func (l *eventLoop) credentialExpiresSoon(c Caller) bool {
	t, at := l.machine().PermissionTable(), l.currentTime()
	s := c.Authenticate(t, at.Now)
	if s.Certified {
		return s.Renewal != 0 && l.cfg.Wall() >= s.Renewal
	}
	x := t.Credential(s.Credential)
	return x != nil && x.ExpiresSoon(at)
}

// credentialTTLMillis returns the remaining lifetime of the caller's credential. It returns 0 if the credential never expires or
// is invalid.
func (l *eventLoop) credentialTTLMillis(c Caller) uint64 {
	t, now := l.machine().PermissionTable(), int64(l.machine().Now())
	s := c.Authenticate(t, now)
	if s.Rejection != nil {
		return 0
	}
	if s.Expires != 0 {
		return uint64(max(1, s.Expires-l.cfg.Wall()))
	}
	if x := t.Credential(s.Credential); x != nil {
		return remainingMillis(x.Expires, now)
	}
	return 0
}
