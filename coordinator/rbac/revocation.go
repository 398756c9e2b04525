package rbac

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/internal/record"
)

// Limits on revocations.
const (
	MaxRevocations = 1000
	// maxClockSkewMillis is how far an administrator's clock may be ahead of the cell's clock.
	maxClockSkewMillis = 60_000
)

// Revocation invalidates an identity's access tokens, login tokens and JWTs that were issued before a given time. Passwords and
// certificates are unaffected, because they carry no issue time. A revocation outlives the identity's other records, because
// JWTs do too.
type Revocation struct {
	Of     string // the identity, or a path ending in a slash for all identities under it
	Before int64  // wall-clock time in milliseconds; in a Change, 0 means the time of the change
}

// Key implements [Item].
func (x *Revocation) Key() string { return KeyRevocation + x.Of }

func (x *Revocation) serialize(c record.Codec) record.Codec {
	record.String(&c, &x.Of)
	record.Int(&c, &x.Before)
	return c
}

func (x *Revocation) check() error {
	if x.Of == Anonymous || strings.HasPrefix(x.Of, Certified) {
		return fmt.Errorf("identity %.100q has no tokens that could be revoked: block it instead", x.Of)
	}
	if x.Before < 0 {
		return fmt.Errorf("revocation of %.100s: a time since 1970 is needed", x.Of)
	}
	if x.Of == Everybody {
		return nil
	}
	return CheckIdentity(strings.TrimSuffix(x.Of, "/"))
}

// RevokedBefore returns the wall-clock time in milliseconds before which all tokens issued to the identity are revoked, or 0 if
// no revocation applies.
func (t *Table) RevokedBefore(identity string) (millis int64) {
	for of := identity; of != ""; of = Wider(of) {
		if x, ok := get[*Revocation](t, KeyRevocation+of); ok {
			millis = max(millis, x.Before)
		}
	}
	return millis
}

// revoked reports whether a credential was created before a revocation of its identity. Both times may be negative.
func (t *Table) revoked(c *Credential) bool {
	for of := c.Identity; of != ""; of = Wider(of) {
		if x, ok := get[*Revocation](t, KeyRevocation+of); ok && c.Created < x.Before {
			return true
		}
	}
	return false
}

// applyRevocation sets or removes a revocation.
func (e *editor) applyRevocation(x *Revocation, remove bool) error {
	if err := e.requireAdminOf(identityRange(x.Of)); err != nil {
		return err
	}
	_, had := e.next.items.Get(x.Key())
	if remove {
		if !had {
			return reject(ErrMissing, "there is no revocation of %s", x.Of)
		}
		e.next.remove(x.Key())
		e.rows = append(e.rows, Row{Key: x.Key()})
		return nil
	}
	set := *x
	switch {
	case x.Before == 0:
		set.Before = e.at.Millis
	case x.Before > e.at.Millis+maxClockSkewMillis:
		return reject(ErrInvalid, "the time of the revocation is %d s after that of the cell: one that has passed is needed",
			(x.Before-e.at.Millis)/1000)
	}
	if !had {
		n := 0
		e.next.Each(KeyRevocation, "", func(string, Item) bool {
			n++
			return true
		})
		if n >= MaxRevocations {
			return reject(ErrLimit, "%d revocations, which is the limit: remove those whose credentials have all expired", n)
		}
	}
	e.put(&set)
	e.restrictsAccess = true
	return nil
}
