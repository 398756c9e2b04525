package rbac

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/internal/record"
)

// Password is the Argon2id hash of an identity's password, with the parameters that produced it.
type Password struct {
	Identity    string
	KiB, Passes uint32
	Threads     uint8
	Salt        [16]byte
	Hash        [32]byte
}

// Key implements [Item].
func (p *Password) Key() string { return KeyPassword + p.Identity }

func (p *Password) serialize(c record.Codec) record.Codec {
	record.String(&c, &p.Identity)
	kib, passes := uint64(p.KiB), uint64(p.Passes)
	record.Uint(&c, &kib, &passes)
	if c.Decoding() {
		// Truncate rather than reject, because all versions that support level 3 must decode the same values.
		p.KiB, p.Passes = uint32(kib), uint32(passes)
	}
	record.Byte(&c, &p.Threads)
	record.Array(&c, p.Salt[:])
	record.Array(&c, p.Hash[:])
	return c
}

func (p *Password) check() error {
	if p.KiB == 0 || p.Passes == 0 || p.Threads == 0 || p.Salt == [16]byte{} {
		return fmt.Errorf("the password of %.100q has no hash", p.Identity)
	}
	return checkMayHaveSecret(p.Identity, "passwords")
}

// checkMayHaveSecret returns an error if the identity is invalid or cannot have a password or access token, as anonymous and
// certificate identities cannot.
func checkMayHaveSecret(identity, what string) error {
	if identity == Anonymous || strings.HasPrefix(identity, Certified) {
		return fmt.Errorf("identity %q has no %s: another name is needed", identity, what)
	}
	return CheckIdentity(identity)
}

// Password returns the password hash of an identity, or nil if it has none.
func (t *Table) Password(identity string) *Password {
	p, _ := get[*Password](t, KeyPassword+identity)
	return p
}

// applyPassword sets or removes a password, and ends the logins made with the old password.
func (e *editor) applyPassword(x *Password, remove bool) error {
	if err := e.requireAdminOf(Exactly(x.Identity)); err != nil {
		return err
	}
	had := e.next.Password(x.Identity)
	if remove && had == nil {
		return reject(ErrMissing, "identity %q has no password", x.Identity)
	}
	if !remove {
		if had != nil && *had == *x {
			return nil // a retry of the same change
		}
		// The caller knows the password and could act as this identity, so it must already hold the identity's permissions.
		if err := e.requireCanGrant(e.next.grantedRules(x.Identity), x.Identity); err != nil {
			return err
		}
	}
	for _, c := range e.next.logins(x.Identity) {
		e.remove(c.Key())
	}
	if remove {
		e.remove(x.Key())
		return nil
	}
	e.put(x)
	return nil
}
