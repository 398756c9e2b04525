package rights

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/record"
)

// Password is the hash of an identity's password, and how it was made: by Argon2id.
type Password struct {
	Identity    string
	KiB, Passes uint32
	Threads     uint8
	Salt        [16]byte
	Hash        [32]byte
}

// Key implements [Item].
func (p *Password) Key() string { return KeyPassword + p.Identity }

func (p *Password) code(c record.Codec) record.Codec {
	record.String(&c, &p.Identity)
	kib, passes := uint64(p.KiB), uint64(p.Passes)
	if record.Uint(&c, &kib, &passes); c.Decoding() {
		p.KiB, p.Passes = uint32(kib), uint32(passes) // cut, not refused: all programs of level 3 must agree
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
	return checkOwnable(p.Identity, "passwords")
}

// checkOwnable refuses the identities that others vouch for.
func checkOwnable(identity, what string) error {
	if identity == Anonymous || strings.HasPrefix(identity, Certified) {
		return fmt.Errorf("identity %q has no %s: another name is needed", identity, what)
	}
	return CheckIdentity(identity)
}

// Password returns the password of an identity; nil: it has none.
func (t *Table) Password(identity string) *Password {
	p, _ := get[*Password](t, KeyPassword+identity)
	return p
}

// password sets or removes a password. Logins with the old one end.
func (e *editor) password(x *Password, remove bool) error {
	if err := e.administer(Exactly(x.Identity)); err != nil {
		return err
	}
	had := e.next.Password(x.Identity)
	if remove && had == nil {
		return refuse(ErrMissing, "identity %q has no password", x.Identity)
	}
	if !remove {
		if had != nil && *had == *x {
			return nil // repeated
		}
		// The caller knows the password, and so could use these rights.
		if err := e.give(e.next.granted(x.Identity), x.Identity); err != nil {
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
