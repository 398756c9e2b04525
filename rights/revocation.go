package rights

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/record"
)

// Bounds of revocations.
const (
	MaxRevocations = 1000
	// maxAhead is how far the clock of an administrator may be ahead of the cell's, in milliseconds.
	maxAhead = 60_000
)

// Revocation refuses the tokens of an identity that were issued before a moment: access tokens, logins and those
// of issuers. Passwords and certificates do not tell when they were issued, and stay. It outlives the other records
// of the identity, as the tokens of issuers do.
type Revocation struct {
	Of     string // the identity, or with a slash at its end all under that path, as with a [Quota]
	Before int64  // wall milliseconds; 0 in a change: when it is made
}

// Key implements [Item].
func (x *Revocation) Key() string { return KeyRevocation + x.Of }

func (x *Revocation) code(c record.Codec) record.Codec {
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

// RevokedBefore is the wall time in milliseconds before which the credentials of an identity must not have been
// issued; 0: any are accepted.
func (t *Table) RevokedBefore(identity string) (millis int64) {
	for of := identity; of != ""; of = Wider(of) {
		if x, ok := get[*Revocation](t, KeyRevocation+of); ok {
			millis = max(millis, x.Before)
		}
	}
	return millis
}

// revoked reports whether a credential is older than a revocation of its identity. Both times may be below 0.
func (t *Table) revoked(c *Credential) bool {
	for of := c.Identity; of != ""; of = Wider(of) {
		if x, ok := get[*Revocation](t, KeyRevocation+of); ok && c.Created < x.Before {
			return true
		}
	}
	return false
}

// revocation sets or removes a revocation.
func (e *editor) revocation(x *Revocation, remove bool) error {
	if err := e.administer(identities(x.Of)); err != nil {
		return err
	}
	_, had := e.next.items.Get(x.Key())
	if remove {
		if !had {
			return refuse(ErrMissing, "there is no revocation of %s", x.Of)
		}
		e.next.remove(x.Key())
		e.rows = append(e.rows, Row{Key: x.Key()})
		return nil
	}
	set := *x
	switch {
	case x.Before == 0:
		set.Before = e.at.Millis
	case x.Before > e.at.Millis+maxAhead:
		return refuse(ErrInvalid, "the time of the revocation is %d s after that of the cell: one that has passed is needed", (x.Before-e.at.Millis)/1000)
	}
	if !had {
		n := 0
		e.next.Each(KeyRevocation, "", func(string, Item) bool { n++; return true })
		if n >= MaxRevocations {
			return refuse(ErrLimit, "%d revocations, which is the limit: remove those whose credentials have all expired", n)
		}
	}
	e.put(&set)
	e.restricts = true
	return nil
}
