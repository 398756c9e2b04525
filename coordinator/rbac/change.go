package rbac

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/record"
)

// Change writes an access control record or, if Remove is set, deletes the record with the same key.
type Change struct {
	Item   Item
	Remove bool
}

// MaxChanges is how many changes one request may have.
const MaxChanges = 64

// The kinds of rejection for a change, for use with errors.Is. A rejected change leaves the table unchanged.
var (
	ErrDenied  = errors.New("not allowed")
	ErrMissing = errors.New("not found")
	ErrLimit   = errors.New("limit reached")
	ErrInvalid = errors.New("invalid")
)

// Rejection is the error for a rejected change. It combines one of this package's Err values with a message for the user.
type Rejection struct {
	Kind    error // one of this package's Err values
	message string
}

// Error returns the message for the user.
func (r *Rejection) Error() string { return r.message }

// Unwrap returns the kind of rejection, such as ErrDenied.
func (r *Rejection) Unwrap() error { return r.Kind }

func reject(kind error, format string, args ...any) error {
	return &Rejection{kind, fmt.Sprintf(format, args...)}
}

// Row is an encoded record that a change has written. A nil Value means that the record was deleted.
type Row struct {
	Key   string
	Value []byte
}

// Moment is the time of a change, in both cluster time and wall-clock time.
type Moment struct {
	Now    int64 // cluster time in microseconds
	Millis int64 // wall-clock time in milliseconds
}

// Change applies changes atomically and in order, on behalf of the identity by. It returns the new table and the changed rows.
// While the table is [Table.Open], permissions are not checked, so the caller must decide who may call Change.
func (t *Table) Change(by string, at Moment, changes []Change) (*Table, []Row, error) {
	return t.change(by, at, changes, true)
}

// ChangeWithoutReplaceableRoles is like Change, for a cell whose feature level does not have the replaceable built-in roles yet.
func (t *Table) ChangeWithoutReplaceableRoles(by string, at Moment, changes []Change) (*Table, []Row, error) {
	return t.change(by, at, changes, false)
}

func (t *Table) change(by string, at Moment, changes []Change, hasReplaceableRoles bool) (*Table, []Row, error) {
	next := t.clone()
	e := &editor{
		next: next, at: at, unrestricted: t.Open(at.Now), actorPermissions: t.PermissionsOf(by), actor: by,
		hasReplaceableRoles: hasReplaceableRoles,
	}
	for i, c := range changes {
		if err := e.apply(c); err != nil {
			if len(changes) > 1 {
				err = fmt.Errorf("change %d: %w", i+1, err)
			}
			return nil, nil, err
		}
	}
	if next.bytes > MaxBytes {
		return nil, nil, reject(ErrLimit, "the records of rights have %d bytes: at most %d are allowed", next.bytes, MaxBytes)
	}
	if (next.Mode().Enabled() || !e.unrestricted) && !next.Administered(at.Now) {
		return nil, nil, reject(ErrDenied,
			"the cell would have no administrator: first give another identity the role admin and a credential")
	}
	e.finish()
	return next, e.rows, nil
}

// clone returns a modifiable copy of the table.
func (t *Table) clone() *Table {
	if t.empty() {
		return newTable()
	}
	next := *t
	next.items, next.quotas = t.items.Clone(), t.quotas.Clone()
	next.expiringGrants, next.expiringTokens = t.expiringGrants.Clone(), t.expiringTokens.Clone()
	next.expiringLogins = t.expiringLogins.Clone()
	return &next
}

// finish increments Settings.Changes if the request changed anything, and Settings.Restriction if it may have removed a
// permission.
func (e *editor) finish() {
	s := e.next.settings
	if e.hasUserChanges && len(e.rows) > 0 {
		s.Changes++
	}
	if e.restrictsAccess {
		s.Restriction++
	}
	if s != e.next.settings {
		e.put(&s)
	}
}

// editor applies the changes of one request to a copy of the table.
type editor struct {
	next             *Table
	at               Moment
	actor            string
	actorPermissions *Permissions // the permissions of the identity that makes the changes
	unrestricted     bool         // skip all permission checks
	restrictsAccess  bool
	hasUserChanges   bool // the request contains explicit changes; a login does not count
	rows             []Row

	hasReplaceableRoles bool // grants may name the replaceable built-in roles
}

func (e *editor) put(x Item) { e.rows = append(e.rows, Row{x.Key(), e.next.put(x)}) }

func (e *editor) remove(key string) {
	e.next.remove(key)
	e.rows = append(e.rows, Row{Key: key})
	e.restrictsAccess = true
}

// requireAdminOf returns ErrDenied unless the actor administers all identities in the range.
func (e *editor) requireAdminOf(names Range) error {
	if need := (Need{Identities, Admin, names}); !e.unrestricted && !e.actorPermissions.May(need) {
		return reject(ErrDenied, "%s", need.Rejection(e.actor))
	}
	return nil
}

// requireCanGrant returns ErrDenied if the rules contain permissions that the actor may not pass on.
func (e *editor) requireCanGrant(rules []Rule, what string) error {
	if !e.unrestricted && !e.actorPermissions.mayGrant(rules) {
		return reject(ErrDenied, "%s does not hold all rights of %s, and so cannot give them", e.actor, what)
	}
	return nil
}

func (e *editor) apply(c Change) error {
	e.hasUserChanges = true
	if err := c.check(); err != nil {
		return reject(ErrInvalid, "%v", err)
	}
	switch x := c.Item.(type) {
	case *Settings:
		return e.applySettings(x, c.Remove)
	case *Role:
		return e.applyRole(x, c.Remove)
	case *Grant:
		return e.applyGrant(x, c.Remove)
	case *Identity:
		return e.applyIdentity(x, c.Remove)
	case *Credential:
		return e.applyCredential(x, c.Remove)
	case *Password:
		return e.applyPassword(x, c.Remove)
	case *Issuer:
		return e.applyIssuer(x, c.Remove)
	case *RoleRule:
		return e.applyRoleRule(x, c.Remove)
	case *Quota:
		return e.applyQuota(x, c.Remove)
	case *Revocation:
		return e.applyRevocation(x, c.Remove)
	}
	return reject(ErrInvalid, "a %T is not known", c.Item)
}

func (e *editor) applySettings(x *Settings, remove bool) error {
	if remove {
		return reject(ErrInvalid, "the mode cannot be removed")
	}
	if err := e.requireAdminOf(Everything); err != nil {
		return err
	}
	if x.Mode != e.next.Mode() {
		s := e.next.settings
		s.Mode, s.Used = x.Mode, s.Used || x.Mode.Enabled()
		e.put(&s)
		e.restrictsAccess = true
	}
	return nil
}

func (e *editor) applyRole(x *Role, remove bool) error {
	if err := e.requireAdminOf(Everything); err != nil {
		return err
	}
	if findRole(fixedRoles, x.Name) != nil {
		return reject(ErrInvalid, "role %q is built in and cannot be changed: use another name", x.Name)
	}
	had := e.next.fixedOrStoredRole(x.Name) != nil
	if !remove {
		if !had && e.next.roleCount >= MaxRoles {
			return reject(ErrLimit, "%d roles, which is the limit", MaxRoles)
		}
		e.put(x)
		e.restrictsAccess = e.restrictsAccess || had || (IsReplaceable(x.Name) && e.next.firstGrantee(x.Name) != "")
		return nil
	}
	if !had && IsReplaceable(x.Name) {
		return reject(ErrMissing, "role %q is built in and cannot be removed", x.Name)
	}
	if !had {
		return reject(ErrMissing, "there is no role %q: conch auth role ls shows those that there are", x.Name)
	}
	if grantee := e.next.firstGrantee(x.Name); grantee != "" {
		return reject(ErrInvalid, "role %q is granted to %s: take it back first", x.Name, grantee)
	}
	e.remove(x.Key())
	return nil
}

// firstGrantee returns an identity or a path that has a grant of the role, or "".
func (t *Table) firstGrantee(role string) (grantee string) {
	t.Each(KeyGrant, "", func(_ string, g Item) bool {
		if g.(*Grant).Role == role {
			grantee = g.(*Grant).To
		}
		return grantee == ""
	})
	return grantee
}

func (e *editor) applyGrant(x *Grant, remove bool) error {
	if err := e.requireAdminOf(identityRange(x.To)); err != nil {
		return err
	}
	has, had := get[*Grant](e.next, x.Key())
	if remove {
		if !had {
			return reject(ErrMissing, "%s has no such grant of %q", x.To, x.Role)
		}
		e.remove(x.Key())
		return nil
	}
	role := e.next.Role(x.Role)
	if role == nil {
		return reject(ErrMissing, "there is no role %q: conch auth role ls shows those that there are", x.Role)
	}
	if !e.hasReplaceableRoles && slices.Contains(replaceableRoles, role) {
		return reject(ErrMissing, "the built-in role %q is not available yet: upgrade all nodes, and start them without --max-level", x.Role)
	}
	if err := e.requireCanGrant(x.NarrowRules(role.Rules), "this grant"); err != nil {
		return err
	}
	if len(role.Rules) > 0 && len(x.NarrowRules(role.Rules)) == 0 {
		return reject(ErrInvalid, "role %q has no rule for names %v: the grant would allow nothing", x.Role, x.Within)
	}
	grants := 0
	e.next.Each(KeyGrant+x.To+"\x00", "", func(string, Item) bool {
		grants++
		return true
	})
	if grants >= MaxGrants && !had {
		return reject(ErrLimit, "%s has %d grants, which is the limit: put their rules into a role", x.To, grants)
	}
	made := *x
	if made.Until != 0 {
		made.Until += e.at.Now
	}
	if !had || made.Until != has.Until {
		e.put(&made)
		e.restrictsAccess = e.restrictsAccess || (had && made.Until != 0 && (has.Until == 0 || made.Until < has.Until))
	}
	return nil
}

func (e *editor) applyIdentity(x *Identity, remove bool) error {
	if err := e.requireAdminOf(Exactly(x.Name)); err != nil {
		return err
	}
	if !remove {
		e.put(x)
		e.restrictsAccess = true
		return nil
	}
	keys := e.next.keysOfIdentity(x.Name)
	if len(keys) == 0 {
		return reject(ErrMissing, "identity %q has no records", x.Name)
	}
	for _, key := range keys {
		e.remove(key)
	}
	return nil
}

// keysOfIdentity returns the keys of all records that belong to an identity.
func (t *Table) keysOfIdentity(identity string) (keys []string) {
	collect := func(key string, x Item) bool {
		if c, ok := x.(*Credential); !ok || c.Identity == identity {
			keys = append(keys, key)
		}
		return true
	}
	t.Each(KeyCredential, "", collect)
	t.Each(KeyGrant+identity+"\x00", "", collect)
	for _, key := range []string{KeyIdentity + identity, KeyPassword + identity} {
		if x, ok := t.items.Get(key); ok {
			collect(key, x)
		}
	}
	return keys
}

func (e *editor) applyCredential(x *Credential, remove bool) error {
	has, had := get[*Credential](e.next, x.Key())
	if remove {
		if !had {
			return reject(ErrMissing, "there is no credential %s", x.ID)
		}
		if err := e.requireAdminOf(Exactly(has.Identity)); err != nil && has.Identity != e.actor {
			return err
		}
		e.remove(x.Key())
		return nil
	}
	if err := e.requireAdminOf(Exactly(x.Identity)); err != nil {
		return err
	}
	// The caller knows the secret and could act as this identity, so it must already hold the identity's permissions.
	if err := e.requireCanGrant(e.next.grantedRules(x.Identity), x.Identity); err != nil {
		return err
	}
	if had {
		if has.Identity == x.Identity && has.Hash == x.Hash {
			return nil // a retry of the same change
		}
		return reject(ErrInvalid, "there is a credential %s already", x.ID)
	}
	made := *x
	made.Created = e.at.Millis
	if made.Expires != 0 {
		made.Expires += e.at.Now
	}
	e.put(&made)
	return nil
}

// Open reports whether anybody may change the access control records, because authentication is off and there is no
// administrator yet. An administrator with only a password does not count until authentication has been enabled once: etcd
// clients set the first user's password, create further users, and only then enable authentication.
func (t *Table) Open(now int64) bool {
	return !t.Mode().Enabled() && !t.hasAdministrator(now, t != nil && t.settings.Used)
}

// Administers reports whether an identity may change all access control records.
func (t *Table) Administers(identity string) bool {
	return t.PermissionsOf(identity).May(adminPermission)
}

// Administered reports whether the cell has an administrator: an identity with a permanent grant to change all access control
// records, and with an access token, a password or a certificate.
func (t *Table) Administered(now int64) bool { return t.hasAdministrator(now, true) }

func (t *Table) hasAdministrator(now int64, passwords bool) bool {
	var holders []Range
	found := false
	t.Each(KeyGrant, "", func(_ string, x Item) bool {
		g := x.(*Grant)
		if role := t.Role(g.Role); role != nil && g.Until == 0 && newHeld(g.NarrowRules(role.Rules)).May(adminPermission) {
			holders = append(holders, identityRange(g.To))
			found = strings.HasPrefix(g.To, Certified) && !t.Blocked(g.To)
		}
		return !found
	})
	if found || len(holders) == 0 {
		return found
	}
	holders = mergeRanges(holders)
	t.Each(KeyCredential, "", func(id string, x Item) bool {
		c := x.(*Credential) // login tokens are short-lived, and do not count
		found = !c.Login && rangesCover(holders, Exactly(c.Identity)) && t.Valid(c.Identity, c.ID, now)
		return !found
	})
	if found || !passwords {
		return found
	}
	t.Each(KeyPassword, "", func(_ string, x Item) bool {
		p := x.(*Password)
		found = rangesCover(holders, Exactly(p.Identity)) && !t.Blocked(p.Identity)
		return !found
	})
	return found
}

// AppendChanges encodes changes.
func AppendChanges(b []byte, changes []Change) []byte {
	b = record.AppendUint(b, uint64(len(changes)))
	for _, c := range changes {
		b = record.AppendBool(b, c.Remove)
		b = append(b, c.Item.Key()[0])
		b = c.Item.serialize(record.Encoder(b)).Encoded()
	}
	return b
}

// ReadChanges decodes changes that were encoded by AppendChanges.
func ReadChanges(r *record.Reader) []Change {
	n := r.Count()
	if n > MaxChanges {
		r.Fail("%d changes of rights: at most %d are allowed", n, MaxChanges)
		return nil
	}
	changes := make([]Change, 0, n)
	for range n {
		c := Change{Remove: r.Bool()}
		c.Item = newItem(string(rune(r.Byte())))
		if c.Item == nil {
			r.Fail("a record of an unknown kind")
			return nil
		}
		c.Item.serialize(record.Decoder(r))
		changes = append(changes, c)
	}
	return changes
}

// CheckChanges validates changes without regard to the contents of any table.
func CheckChanges(changes []Change) error {
	if len(changes) < 1 || len(changes) > MaxChanges {
		return fmt.Errorf("%d changes of rights: 1 to %d are allowed", len(changes), MaxChanges)
	}
	for _, c := range changes {
		if err := c.check(); err != nil {
			return err
		}
	}
	return nil
}

// check returns an error if the change is invalid. A removal needs only the record's key, and is always valid.
func (c Change) check() error {
	if c.Remove {
		return nil
	}
	return c.Item.check()
}
