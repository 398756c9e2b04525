package rbac

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conch-lock/conch/internal/record"
)

// Item is an access control record: a [Settings], [Role], [Grant], [Identity], [Credential], [Quota], [Password], [Issuer] or
// [Revocation].
type Item interface {
	// Key returns the record's key in the table. Its first byte identifies the kind of record.
	Key() string
	serialize(c record.Codec) record.Codec
	check() error
	describe() string // a human-readable description without secrets
	subject() string  // the identity or path that the record concerns; see [Of]
}

// The key prefixes of the kinds of record.
const (
	KeySettings   = "m"
	KeyRole       = "r"
	KeyGrant      = "g"
	KeyIdentity   = "i"
	KeyCredential = "c"
	KeyQuota      = "q"
	KeyPassword   = "p"
	KeyIssuer     = "t"
	KeyRevocation = "b"

	keyRoleRule = "a" // used only in changes, never stored
)

// Limits on the records in a table.
const (
	MaxIdentity   = 256      // length of an identity in bytes
	MaxCredential = 64       // length of a credential ID in bytes
	MaxRoles      = 1000     // number of roles
	MaxRules      = 256      // number of rules in one role
	MaxGrants     = 256      // number of grants to one identity or path
	MaxBytes      = 64 << 20 // total size of all records
)

// Anonymous is the identity of clients that present no credential.
const Anonymous = "anonymous"

// Remedy returns a hint that tells a denied client how its identity can obtain permissions.
func Remedy(identity string) string {
	if identity == Anonymous {
		return "set CONCH_URL to a URL from conch access, present an access token or a certificate, or log in"
	}
	return "an administrator can grant it a role with conch auth grant add"
}

// Certified is the prefix of identities that authenticate with a client certificate.
const Certified = "cert/"

// FrontendIdentityPrefix is the prefix of the internal identities that compatible API frontends use for their own requests.
const FrontendIdentityPrefix = "door/"

// CheckIdentity returns an error if name is not a valid identity.
func CheckIdentity(name string) error {
	odd := func(c rune) bool { return !unicode.IsPrint(c) || c == utf8.RuneError }
	if name == "" || len(name) > MaxIdentity || strings.ContainsFunc(name, odd) ||
		strings.HasPrefix(name, "/") || strings.HasSuffix(name, "/") || strings.TrimSpace(name) != name {
		return fmt.Errorf("identity %.100q: a path like team-a/cron, of 1 to %d printable bytes, is needed", name, MaxIdentity)
	}
	return nil
}

// Mode says whether a cell enforces access control.
type Mode uint8

// The access control modes. Trial is a dry run: permissions are checked, but no request is denied.
const (
	Off Mode = iota
	Trial
	On
)

// String returns the name of the mode as used in commands and reports.
func (m Mode) String() string {
	switch m {
	case Off:
		return "off"
	case Trial:
		return "trial"
	case On:
		return "on"
	}
	return fmt.Sprintf("mode %d", uint8(m))
}

// Settings is the single record that holds the table's mode and counters.
type Settings struct {
	Mode Mode
	// Restriction counts the changes that may have removed a permission. It is ignored in a Change.
	Restriction uint64
	// Used is true once the mode has been other than Off. It is ignored in a Change.
	Used bool
	// Changes counts the requests that have changed records. It is ignored in a Change.
	Changes uint64
}

// Key implements [Item].
func (*Settings) Key() string { return KeySettings }

func (s *Settings) serialize(c record.Codec) record.Codec {
	record.Byte(&c, &s.Mode)
	record.Uint(&c, &s.Restriction)
	record.Bool(&c, &s.Used)
	record.Uint(&c, &s.Changes)
	return c
}

func (s *Settings) check() error {
	if s.Mode > On {
		return fmt.Errorf("%v is not known", s.Mode)
	}
	return nil
}

// Role is a named list of rules.
type Role struct {
	Name  string
	Rules []Rule
}

// Key implements [Item].
func (o *Role) Key() string { return KeyRole + o.Name }

func (o *Role) serialize(c record.Codec) record.Codec {
	record.String(&c, &o.Name)
	for i := range record.ListUpTo(&c, &o.Rules, MaxRules, "a role with %d rules") {
		o.Rules[i].serialize(&c)
	}
	return c
}

func (o *Role) check() error {
	if err := CheckIdentity(o.Name); err != nil || strings.Contains(o.Name, "/") {
		return fmt.Errorf("role %.100q: a name of 1 to %d printable bytes without a slash is needed", o.Name, MaxIdentity)
	}
	return o.checkRules()
}

func (r *Range) serialize(c *record.Codec) { record.String(c, &r.From, &r.To) }

// Grant gives a role to an identity.
type Grant struct {
	// To is the identity that gets the role. A path ending in a slash means all identities under that path.
	To   string
	Role string
	// Within narrows all rules of the role to this range of names. A narrowed grant drops the rules for resource kinds without
	// names.
	Within Range
	// Until is the cluster time in microseconds at which the grant expires, or 0 for never. In a Change it is relative to the
	// time of the change.
	Until int64
}

// Key implements [Item].
func (g *Grant) Key() string {
	b := []byte(KeyGrant + g.To + "\x00" + g.Role + "\x00")
	return string(record.AppendString(record.AppendString(b, g.Within.From), g.Within.To))
}

func (g *Grant) serialize(c record.Codec) record.Codec {
	record.String(&c, &g.To, &g.Role)
	g.Within.serialize(&c)
	return c
}

func (g *Grant) check() error {
	if err := CheckIdentity(strings.TrimSuffix(g.To, "/")); err != nil {
		return err
	}
	if err := checkLifetime(g.Until); err != nil {
		return err
	}
	return g.Within.check()
}

// identityRange returns the range that contains one identity or, for a path ending in a slash, all identities under the path.
func identityRange(of string) Range {
	if of == Everybody {
		return Everything
	}
	if path, all := strings.CutSuffix(of, "/"); all {
		return Under(path)
	}
	return Exactly(of)
}

// NarrowRules restricts a role's rules to the range g.Within.
func (g *Grant) NarrowRules(rules []Rule) []Rule {
	if g.Within == Everything {
		return rules
	}
	var out []Rule
	for _, r := range rules {
		if names, ok := r.Names.intersect(g.Within); ok && r.Kind.hasNames() {
			out = append(out, Rule{r.Kind, r.Verbs, names})
		}
	}
	return out
}

// Identity holds the optional flags of an identity. Most identities have no such record.
type Identity struct {
	Name    string
	Blocked bool // all credentials of the identity are rejected, including certificates
	// ByCertificate lets a certificate with this name authenticate as this identity. Otherwise the certificate's identity is
	// under cert/, so that a CA cannot issue an existing identity by accident.
	ByCertificate bool
}

// Key implements [Item].
func (i *Identity) Key() string { return KeyIdentity + i.Name }

func (i *Identity) serialize(c record.Codec) record.Codec {
	record.String(&c, &i.Name)
	record.Bool(&c, &i.Blocked, &i.ByCertificate)
	return c
}

func (i *Identity) check() error { return CheckIdentity(i.Name) }

// Credential is an access token of an identity, without its secret.
type Credential struct {
	ID       string // the public ID part of the access token
	Identity string
	Hash     [32]byte // SHA-256 of the secret
	Created  int64    // wall-clock time of creation in milliseconds, for display and for comparison with a [Revocation]
	// Expires is the cluster time in microseconds at which the token expires, or 0 for never. In a Change it is relative to the
	// time of the change.
	Expires int64
	Login   bool // the token was created by [Table.Login], and is renewed by use
}

// Key implements [Item].
func (c *Credential) Key() string { return KeyCredential + c.ID }

func (c *Credential) serialize(codec record.Codec) record.Codec {
	record.String(&codec, &c.ID, &c.Identity)
	record.Array(&codec, c.Hash[:])
	record.Int(&codec, &c.Created, &c.Expires)
	record.Bool(&codec, &c.Login)
	return codec
}

func (c *Credential) check() error {
	if c.ID == "" || len(c.ID) > MaxCredential {
		return fmt.Errorf("the id of a credential has %d bytes: 1 to %d are allowed", len(c.ID), MaxCredential)
	}
	if c.Expires < 0 || c.Expires > maxLifetime {
		return fmt.Errorf("a credential for %d µs: 0 to %d are allowed", c.Expires, int64(maxLifetime))
	}
	if c.Login {
		return fmt.Errorf("credential %s is a login: a password makes those", c.ID)
	}
	return checkMayHaveSecret(c.Identity, "access tokens")
}

// maxLifetime is the longest lifetime of a credential or grant: 100 years, in microseconds.
const maxLifetime = 100 * 365 * 24 * 3600 * 1_000_000

// newItem returns an empty record of the kind that the key's prefix indicates, or nil for an unknown prefix.
func newItem(key string) Item {
	if key == "" {
		return nil
	}
	switch key[:1] {
	case KeySettings:
		return &Settings{}
	case KeyRole:
		return &Role{}
	case KeyGrant:
		return &Grant{}
	case KeyIdentity:
		return &Identity{}
	case KeyCredential:
		return &Credential{}
	case KeyPassword:
		return &Password{}
	case KeyIssuer:
		return &Issuer{}
	case keyRoleRule:
		return &RoleRule{}
	case KeyQuota:
		return &Quota{}
	case KeyRevocation:
		return &Revocation{}
	}
	return nil
}
