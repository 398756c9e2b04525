package rights

import (
	"encoding/binary"

	"github.com/conch-lock/conch/internal/ordered"
)

// replaceAhead is how long before its end an access token should be replaced, in microseconds.
const replaceAhead int64 = 14 * 24 * 3600 * 1_000_000

// replaced reports whether an access token expires and has to be replaced by its user. Use renews a login.
func (c *Credential) replaced() bool { return c.Expires != 0 && !c.Login }

// endKey orders access tokens by their ends.
func (c *Credential) endKey() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(c.Expires))) + c.ID
}

// ExpiresSoon reports whether it is time to replace an access token: 14 days are left, or a third of the time of
// one that lasts for less than 42.
func (c *Credential) ExpiresSoon(at Moment) bool {
	left := c.Expires - at.Now
	lasts := left + max(0, at.Millis-c.Created)*1000
	return c.replaced() && left > 0 && left < min(replaceAhead, lasts/3)
}

// Expiring calls f with the access tokens that are valid and expire, the first one first, until it returns false.
func (t *Table) Expiring(now int64, f func(*Credential) bool) {
	if t.empty() {
		return
	}
	ordered.Ascend(t.expiring, (&Credential{Expires: now + 1}).endKey(), func(_ string, c *Credential) bool { return f(c) })
}
