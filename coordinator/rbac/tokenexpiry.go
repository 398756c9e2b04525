package rbac

import (
	"encoding/binary"

	"github.com/conch-lock/conch/internal/ordered"
)

// tokenExpiryWarning is how long before its expiry an access token should be replaced, in microseconds.
const tokenExpiryWarning int64 = 14 * 24 * 3600 * 1_000_000

// needsRotation reports whether the access token expires and must then be replaced by its user. Login tokens are renewed by use
// instead.
func (c *Credential) needsRotation() bool { return c.Expires != 0 && !c.Login }

// expiryKey returns an index key that sorts access tokens by expiry time.
func (c *Credential) expiryKey() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(c.Expires))) + c.ID
}

// ExpiresSoon reports whether an access token should be replaced now: less than 14 days, and less than a third of its lifetime,
// remain.
func (c *Credential) ExpiresSoon(at Moment) bool {
	left := c.Expires - at.Now
	lasts := left + max(0, at.Millis-c.Created)*1000
	return c.needsRotation() && left > 0 && left < min(tokenExpiryWarning, lasts/3)
}

// Expiring calls f for each access token that expires after now, soonest first, until f returns false.
func (t *Table) Expiring(now int64, f func(*Credential) bool) {
	if t.empty() {
		return
	}
	ordered.Ascend(t.expiringTokens, (&Credential{Expires: now + 1}).expiryKey(), func(_ string, c *Credential) bool { return f(c) })
}

// expiryIndex returns the index that lists a credential if the credential expires.
func (t *Table) expiryIndex(c *Credential) ordered.Map[string, *Credential] {
	if c.Login {
		return t.expiringLogins
	}
	return t.expiringTokens
}

// NextExpiry returns the cluster time at which the next role grant, access token or login token expires. It ignores the tokens that
// have expired by now, which stay in the table. ok is false if nothing is left to expire.
func (t *Table) NextExpiry(now int64) (at int64, ok bool) {
	if t.empty() {
		return 0, false
	}
	at, ok = t.NextEnd()
	for _, index := range [...]ordered.Map[string, *Credential]{t.expiringTokens, t.expiringLogins} {
		if index.Len() == 0 {
			continue
		}
		ordered.Ascend(index, (&Credential{Expires: now + 1}).expiryKey(), func(_ string, c *Credential) bool {
			if !ok || c.Expires < at {
				at, ok = c.Expires, true
			}
			return false
		})
	}
	return at, ok
}
