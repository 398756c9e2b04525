package rights

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conch-lock/conch/record"
)

// Item is a record of a table: a [Settings], [Role], [Grant], [Identity], [Credential], [Quota],
// [Password], [Issuer] or [Revocation].
type Item interface {
	// Key is where the record stands. Its first byte is the kind of the record.
	Key() string
	code(c record.Codec) record.Codec
	check() error
	about() string // what the record is, for people and without secrets
	of() string    // see [Of]
}

// The first bytes of keys.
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

	keyRoleRule = "a" // in changes alone
)

// Bounds of a table.
const (
	MaxIdentity   = 256      // bytes of an identity
	MaxCredential = 64       // bytes of the id of a credential
	MaxRoles      = 1000     // roles
	MaxRules      = 256      // rules of a role
	MaxGrants     = 256      // grants of one identity, or of all under one path
	MaxBytes      = 64 << 20 // bytes of all records
)

// Anonymous is the identity of clients that show no credential.
const Anonymous = "anonymous"

// Remedy tells how a client with an identity that has no rights gets some.
func Remedy(identity string) string {
	if identity == Anonymous {
		return "show an access token (CONCH_CREDENTIAL_FILE names its file) or a certificate, or log in"
	}
	return "an administrator can grant it a role with conch auth grant add"
}

// Certified begins the names of identities that a certificate vouches for.
const Certified = "cert/"

// Door begins the names of the identities under which fronts do their own work.
const Door = "door/"

// CheckIdentity returns an error if a name cannot be that of an identity.
func CheckIdentity(name string) error {
	odd := func(c rune) bool { return !unicode.IsPrint(c) || c == utf8.RuneError }
	if name == "" || len(name) > MaxIdentity || strings.ContainsFunc(name, odd) ||
		strings.HasPrefix(name, "/") || strings.HasSuffix(name, "/") || strings.TrimSpace(name) != name {
		return fmt.Errorf("identity %.100q: a path like team-a/cron, of 1 to %d printable bytes, is needed", name, MaxIdentity)
	}
	return nil
}

// Mode says whether a cell judges requests.
type Mode uint8

// The modes. In Trial, requests are judged and none is refused.
const (
	Off Mode = iota
	Trial
	On
)

// String is the mode as commands and reports name it.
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

// Settings are the single record about the table itself.
type Settings struct {
	Mode Mode
	// Restriction is the number of the newest change that may have taken a right away. In
	// a change it has no meaning.
	Restriction uint64
	// Used: the cell has judged requests once. In a change it has no meaning.
	Used bool
	// Changes is how many requests have changed records. In a change it has no meaning.
	Changes uint64
}

// Key implements [Item].
func (*Settings) Key() string { return KeySettings }

func (s *Settings) code(c record.Codec) record.Codec {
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

func (o *Role) code(c record.Codec) record.Codec {
	record.String(&c, &o.Name)
	for i := range record.ListUpTo(&c, &o.Rules, MaxRules, "a role with %d rules") {
		o.Rules[i].code(&c)
	}
	return c
}

func (o *Role) check() error {
	if err := CheckIdentity(o.Name); err != nil || strings.Contains(o.Name, "/") {
		return fmt.Errorf("role %.100q: a name of 1 to %d printable bytes without a slash is needed", o.Name, MaxIdentity)
	}
	return o.checkRules()
}

func (r *Range) code(c *record.Codec) { record.String(c, &r.From, &r.To) }

// Grant gives a role to an identity.
type Grant struct {
	// To is the identity. With a slash at its end it is all identities under that path.
	To   string
	Role string
	// Within narrows all rules of the role to these names; things without names are then not
	// allowed at all.
	Within Range
	// Until is the cluster time in microseconds at which the grant ends by itself, and in a change
	// counted from then; 0: it stays.
	Until int64
}

// Key implements [Item].
func (g *Grant) Key() string {
	b := []byte(KeyGrant + g.To + "\x00" + g.Role + "\x00")
	return string(record.AppendString(record.AppendString(b, g.Within.From), g.Within.To))
}

func (g *Grant) code(c record.Codec) record.Codec {
	record.String(&c, &g.To, &g.Role)
	g.Within.code(&c)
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

// identities is the range of an identity, or with a slash at its end of all under that path.
func identities(of string) Range {
	if of == Everybody {
		return Everything
	}
	if path, all := strings.CutSuffix(of, "/"); all {
		return Under(path)
	}
	return Exactly(of)
}

// narrowed are the rules of the role within the grant's names.
func (g *Grant) narrowed(rules []Rule) []Rule {
	if g.Within == Everything {
		return rules
	}
	var out []Rule
	for _, r := range rules {
		if names, ok := r.Names.within(g.Within); ok && r.Kind.named() {
			out = append(out, Rule{r.Kind, r.Verbs, names})
		}
	}
	return out
}

// Identity is what the cell knows of an identity besides its grants and credentials. Most have
// no such record.
type Identity struct {
	Name    string
	Blocked bool // its credentials are refused, certificates too
	// ByCertificate: a certificate with this name is this identity. Otherwise it is one below cert/,
	// so that no authority for certificates makes others' identities by accident.
	ByCertificate bool
}

// Key implements [Item].
func (i *Identity) Key() string { return KeyIdentity + i.Name }

func (i *Identity) code(c record.Codec) record.Codec {
	record.String(&c, &i.Name)
	record.Bool(&c, &i.Blocked, &i.ByCertificate)
	return c
}

func (i *Identity) check() error { return CheckIdentity(i.Name) }

// Credential is an access token of an identity, without its secret.
type Credential struct {
	ID       string // of the access token
	Identity string
	Hash     [32]byte // SHA-256 of the secret
	Created  int64    // wall milliseconds, for people and for a [Revocation]
	// Expires is in microseconds of cluster time, and in a change counted from then; 0: never.
	Expires int64
	Login   bool // made by [Table.Login]: use renews it
}

// Key implements [Item].
func (c *Credential) Key() string { return KeyCredential + c.ID }

func (c *Credential) code(codec record.Codec) record.Codec {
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
	return checkOwnable(c.Identity, "access tokens")
}

// maxLifetime of a credential is a hundred years.
const maxLifetime = 100 * 365 * 24 * 3600 * 1_000_000

// newItem makes an empty record of the kind that a key has; nil: it is not known.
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
