package rbac

import (
	"crypto/subtle"
	"fmt"
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
	"github.com/conch-lock/conch/internal/record"
)

// Table holds all access control records of a cell. It is immutable, and safe for concurrent use. A nil Table has no records.
type Table struct {
	items                 ordered.Map[string, Item]
	quotas                ordered.Map[string, *Quota]      // the quotas in items, by identity or path
	expiringGrants        ordered.Map[string, *Grant]      // the temporary grants in items, by expiry time
	expiringTokens        ordered.Map[string, *Credential] // the expiring access tokens in items, by expiry time
	expiringLogins        ordered.Map[string, *Credential] // the login tokens in items, by expiry time
	settings              Settings
	roleCount             int
	perIdentityOnlyQuotas int // number of quotas that have only per-identity limits
	bytes                 int // total size of all keys and rows
}

// newTable returns an empty table that can be changed. It is not inlined, see [ordered.NewMap].
//
//go:noinline
func newTable() *Table {
	return &Table{
		items: ordered.NewMap[string, Item](), quotas: ordered.NewMap[string, *Quota](),
		expiringGrants: ordered.NewMap[string, *Grant](), expiringTokens: ordered.NewMap[string, *Credential](),
		expiringLogins: ordered.NewMap[string, *Credential](),
	}
}

// empty reports whether the table is nil or the zero Table, which have no maps.
func (t *Table) empty() bool { return t == nil || t.items == nil }

// Mode returns whether access control is off, in a dry run, or enforced.
func (t *Table) Mode() Mode {
	if t == nil {
		return Off
	}
	return t.settings.Mode
}

// Restriction returns the number of changes so far that may have removed a permission.
func (t *Table) Restriction() uint64 {
	if t == nil {
		return 0
	}
	return t.settings.Restriction
}

// Changes returns the number of requests that have changed the table, not counting logins.
func (t *Table) Changes() uint64 {
	if t == nil {
		return 0
	}
	return t.settings.Changes
}

// AuthRevision returns the authorization revision that a request must carry to take effect: the current restriction counter, or 0
// unless access control is enforced.
func (t *Table) AuthRevision() uint64 {
	if !t.Mode().Enforced() {
		return 0
	}
	return t.settings.Restriction
}

// get returns the record with the key, if it exists and has type T.
func get[T Item](t *Table, key string) (item T, ok bool) {
	if t.empty() {
		return item, false
	}
	x, _ := t.items.Get(key)
	item, ok = x.(T)
	return item, ok
}

// PermissionsOf returns the permissions of an identity.
func (t *Table) PermissionsOf(identity string) *Permissions { return newHeld(t.RulesOf(identity)) }

// RulesOf returns the rules of all grants to an identity, plus the implicit rule that lets it observe and end its own sessions.
func (t *Table) RulesOf(identity string) []Rule {
	rules := t.grantedRules(identity)
	if identity != Anonymous && identity != "" {
		rules = append(rules, Rule{Sessions, Observe | Break, Exactly(identity)})
	}
	return rules
}

// grantedRules returns the rules of all grants to an identity.
func (t *Table) grantedRules(identity string) (rules []Rule) {
	t.forEachGrant(identity, func(g *Grant) {
		if role := t.Role(g.Role); role != nil {
			rules = append(rules, g.NarrowRules(role.Rules)...)
		}
	})
	return rules
}

// Each calls f, in key order, for each record whose key has the prefix and sorts after the key after, until f returns false.
func (t *Table) Each(prefix, after string, f func(key string, x Item) bool) {
	if t.empty() {
		return
	}
	ordered.Ascend(t.items, max(prefix, after), func(key string, x Item) bool {
		return strings.HasPrefix(key, prefix) && (key == after || f(key, x))
	})
}

// Blocked reports whether an identity is blocked from authenticating.
func (t *Table) Blocked(identity string) bool {
	i, ok := get[*Identity](t, KeyIdentity+identity)
	return ok && i.Blocked
}

// OfCertificate maps the name cert/NAME of a client certificate to its identity. The result is NAME if that identity has
// ByCertificate set, and the unchanged name otherwise.
func (t *Table) OfCertificate(certified string) string {
	name := strings.TrimPrefix(certified, Certified)
	if name == Root {
		name = Administrator
	}
	if i, ok := get[*Identity](t, KeyIdentity+name); ok && i.ByCertificate {
		return name
	}
	return certified
}

// Has reports whether an identity has a grant of the role, even a narrowed grant.
func (t *Table) Has(identity, role string) (has bool) {
	t.forEachGrant(identity, func(g *Grant) { has = has || g.Role == role })
	return has
}

// forEachGrant calls f for each grant to the identity or to a path above it.
func (t *Table) forEachGrant(identity string, f func(g *Grant)) {
	to := func(to string) {
		t.Each(KeyGrant+to+"\x00", "", func(_ string, x Item) bool {
			f(x.(*Grant))
			return true
		})
	}
	for i := range len(identity) {
		if identity[i] == '/' {
			to(identity[:i+1])
		}
	}
	to(identity)
}

// HasOwnGrant reports whether a grant names the identity itself, and not only a path above it.
func (t *Table) HasOwnGrant(identity string) (found bool) {
	t.forEachGrant(identity, func(g *Grant) { found = found || g.To == identity })
	return found
}

// IsInTeamOf reports whether an identity belongs to a viewer's team: the viewer may observe the identity's sessions, or the lock with the
// identity's name. Access to the same locks shows nothing, because teams can share those.
func IsInTeamOf(viewer *Permissions, identity string) bool {
	name := Exactly(identity)
	return viewer.May(Need{Sessions, Observe, name}) || viewer.May(Need{Locks, Observe, name})
}

// Credential returns the credential with the ID, even if it is expired or revoked, or nil.
func (t *Table) Credential(id string) *Credential {
	c, _ := get[*Credential](t, KeyCredential+id)
	return c
}

// Identify returns the identity of an access token, given its id and the SHA-256 of its secret,
// at a cluster time. ok is false if the token is wrong, expired or revoked, or if its identity is blocked.
func (t *Table) Identify(id string, hash [32]byte, now int64) (identity string, ok bool) {
	c, known := get[*Credential](t, KeyCredential+id)
	if !known || subtle.ConstantTimeCompare(hash[:], c.Hash[:]) != 1 {
		return "", false
	}
	return c.Identity, t.Valid(c.Identity, id, now)
}

// Valid reports whether an earlier authentication of the identity is still valid. id is the ID of the access token that was
// used, or empty for a certificate.
func (t *Table) Valid(identity, id string, now int64) bool {
	if t.Blocked(identity) {
		return false
	}
	if id == "" {
		return true
	}
	c, ok := get[*Credential](t, KeyCredential+id)
	return ok && c.Identity == identity && (c.Expires == 0 || now < c.Expires) && !t.revoked(c)
}

// Restore rebuilds a table from its stored rows. rows must call its argument once for each row.
func Restore(rows func(f func(key, row string) error) error) (*Table, error) {
	t := newTable()
	err := rows(func(key, row string) error {
		x, err := readItem(key, row)
		if err != nil {
			return err
		}
		t.put(x)
		return nil
	})
	if err != nil || t.items.Len() == 0 {
		return nil, err
	}
	return t, nil
}

func readItem(key, row string) (Item, error) {
	x := newItem(key)
	if x == nil || key[:1] == keyRoleRule {
		return nil, fmt.Errorf("rights: a record with the key %q is not known", key)
	}
	r := record.NewReader([]byte(row))
	x.serialize(record.Decoder(r))
	if more, ok := x.(optionalFieldsItem); ok && r.Len() > 0 {
		r.Block(record.FieldReader(more.fields))
	}
	err := r.Done()
	if err == nil && x.Key() != key {
		err = fmt.Errorf("it belongs to the key %q", x.Key())
	}
	if err != nil {
		return nil, fmt.Errorf("rights: the record with the key %q: %w", key, err)
	}
	return x, nil
}

// put sets a record and returns its row.
func (t *Table) put(x Item) []byte {
	key, row := x.Key(), encodeRow(x)
	t.remove(key)
	t.items.Set(key, x)
	t.bytes += len(key) + len(row)
	switch x := x.(type) {
	case *Settings:
		t.settings = *x
	case *Role:
		t.roleCount++
	case *Quota:
		t.quotas.Set(x.Of, x)
		t.perIdentityOnlyQuotas += x.countIfPerIdentityOnly()
	case *Grant:
		if x.Until != 0 {
			t.expiringGrants.Set(x.expiryKey(), x)
		}
	case *Credential:
		if x.Expires != 0 {
			t.expiryIndex(x).Set(x.expiryKey(), x)
		}
	}
	return row
}

// remove removes a record and reports whether there was one.
func (t *Table) remove(key string) bool {
	x, had := t.items.Delete(key)
	if had {
		t.bytes -= len(key) + len(encodeRow(x))
		switch x := x.(type) {
		case *Role:
			t.roleCount--
		case *Quota:
			t.quotas.Delete(x.Of)
			t.perIdentityOnlyQuotas -= x.countIfPerIdentityOnly()
		case *Grant:
			if x.Until != 0 {
				t.expiringGrants.Delete(x.expiryKey())
			}
		case *Credential:
			if x.Expires != 0 {
				t.expiryIndex(x).Delete(x.expiryKey())
			}
		}
	}
	return had
}
