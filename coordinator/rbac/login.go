package rbac

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// LoginLifetime is how long a login token stays valid after its creation or renewal, in microseconds.
	LoginLifetime int64 = 3600 * 1_000_000
	// renewAfter is the age at which a login token is renewed by its next use.
	renewAfter = LoginLifetime / 4
	// MaxLogins is the maximum number of login tokens that one identity can have at a time.
	MaxLogins = 64
)

// Due reports whether the credential is a login token that is old enough to be renewed by its next use.
func (c *Credential) Due(now int64) bool { return c.Login && now >= c.Expires-LoginLifetime+renewAfter }

// Login is a request to create a login token for a client that has presented a password, or to renew such a token.
type Login struct {
	ID       string // the public ID part of the access token
	Identity string // empty to renew an existing login token
	Hash     [32]byte
	Salt     [16]byte // salt of the verified password, used to detect a concurrent password change
}

// Check validates the request without regard to the contents of any table.
func (l *Login) Check() error {
	if l.ID == "" || len(l.ID) > 64 || len(l.Identity) > MaxIdentity {
		return fmt.Errorf("a login with an id of %d bytes, for an identity of %d: 1 to 64, and at most %d, are allowed",
			len(l.ID), len(l.Identity), MaxIdentity)
	}
	return nil
}

// Login creates or renews a login token. Creating a token also removes expired login tokens. It returns the new table and the
// changed rows.
func (t *Table) Login(at Moment, l Login) (*Table, []Row, error) {
	had := t.Credential(l.ID)
	switch {
	case had != nil && (!had.Login || (l.Identity != "" && (l.Identity != had.Identity || l.Hash != had.Hash))):
		return nil, nil, reject(ErrInvalid, "there is a credential %s already", l.ID)
	case had != nil && !t.Valid(had.Identity, had.ID, at.Now), had == nil && l.Identity == "":
		return nil, nil, reject(ErrMissing, "the login %s is over", l.ID)
	case had == nil:
		p := t.Password(l.Identity)
		if p == nil || p.Salt != l.Salt || t.Blocked(l.Identity) {
			return nil, nil, reject(ErrDenied, "the password has changed meanwhile")
		}
		had = &Credential{ID: l.ID, Identity: l.Identity, Hash: l.Hash, Created: at.Millis, Login: true}
	}
	next := *had
	next.Expires = at.Now + LoginLifetime
	e := &editor{next: t.clone(), at: at}
	if t.Credential(l.ID) == nil {
		e.evictLogins(l.Identity)
	}
	e.put(&next)
	if e.next.bytes > MaxBytes {
		return nil, nil, reject(ErrLimit, "the records of rights have %d bytes: at most %d are allowed", e.next.bytes, MaxBytes)
	}
	e.finish()
	return e.next, e.rows, nil
}

// evictLogins removes all expired login tokens, and evicts the identity's oldest login tokens to make room for a new one.
func (e *editor) evictLogins(identity string) {
	var own []*Credential
	for _, c := range e.next.logins("") {
		switch {
		case c.Expires <= e.at.Now:
			e.next.remove(c.Key())
			e.rows = append(e.rows, Row{Key: c.Key()}) // removing an expired token is not a restriction
		case c.Identity == identity:
			own = append(own, c)
		}
	}
	if len(own) < MaxLogins {
		return
	}
	slices.SortStableFunc(own, func(a, b *Credential) int { return cmp.Compare(a.Expires, b.Expires) })
	for _, c := range own[:len(own)-MaxLogins+1] {
		e.remove(c.Key())
	}
}

// logins returns the login tokens of an identity, or of all identities if identity is empty.
func (t *Table) logins(identity string) (list []*Credential) {
	t.Each(KeyCredential, "", func(_ string, x Item) bool {
		if c := x.(*Credential); c.Login && (identity == "" || c.Identity == identity) {
			list = append(list, c)
		}
		return true
	})
	return list
}
