package rights

import (
	"crypto/subtle"
	"fmt"
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
	"github.com/conch-lock/conch/record"
)

// Table has all records of a cell's rights. It never changes, and any goroutine may read it.
// The nil table has no records.
type Table struct {
	items    ordered.Map[string, Item]
	quotas   ordered.Map[string, *Quota]      // the quotas in items, by identity or path
	ending   ordered.Map[string, *Grant]      // the temporary grants in items, by expiry time
	expiring ordered.Map[string, *Credential] // the expiring access tokens in items, by expiry time
	settings Settings
	roles    int
	each     int // quotas that limit each identity, and nothing together
	bytes    int // of all keys and rows
}

// newTable returns an empty table that can be changed. It is not inlined, see [ordered.NewMap].
//
//go:noinline
func newTable() *Table {
	return &Table{
		items: ordered.NewMap[string, Item](), quotas: ordered.NewMap[string, *Quota](),
		ending: ordered.NewMap[string, *Grant](), expiring: ordered.NewMap[string, *Credential](),
	}
}

// empty reports whether the table is nil or the zero Table, which have no maps.
func (t *Table) empty() bool { return t == nil || t.items == nil }

// Mode says whether requests are judged.
func (t *Table) Mode() Mode {
	if t == nil {
		return Off
	}
	return t.settings.Mode
}

// Restriction is the number of the newest change that may have taken a right away.
func (t *Table) Restriction() uint64 {
	if t == nil {
		return 0
	}
	return t.settings.Restriction
}

// Changes is how many requests have changed the table; logins do not count.
func (t *Table) Changes() uint64 {
	if t == nil {
		return 0
	}
	return t.settings.Changes
}

// Judged is the number that a request must have been judged at to take effect: that of the
// newest restriction, or 0 while nothing is refused.
func (t *Table) Judged() uint64 {
	if t.Mode() != On {
		return 0
	}
	return t.settings.Restriction
}

// get finds a record.
func get[T Item](t *Table, key string) (item T, ok bool) {
	if t.empty() {
		return item, false
	}
	x, _ := t.items.Get(key)
	item, ok = x.(T)
	return item, ok
}

// Role finds a role, also a built-in one; nil: there is none.
func (t *Table) Role(name string) *Role {
	if r := builtInRole(name); r != nil {
		return r
	}
	r, _ := get[*Role](t, KeyRole+name)
	return r
}

// Of returns what an identity may do.
func (t *Table) Of(identity string) *Held { return newHeld(t.RulesOf(identity)) }

// RulesOf returns what an identity may do: the rules of all grants to it, and that it may look at
// its own sessions and end them.
func (t *Table) RulesOf(identity string) []Rule {
	rules := t.granted(identity)
	if identity != Anonymous && identity != "" {
		rules = append(rules, Rule{Sessions, Observe | Break, Exactly(identity)})
	}
	return rules
}

// granted returns the rules of all grants to an identity.
func (t *Table) granted(identity string) (rules []Rule) {
	t.grants(identity, func(g *Grant) {
		if role := t.Role(g.Role); role != nil {
			rules = append(rules, g.narrowed(role.Rules)...)
		}
	})
	return rules
}

// Each calls f with the records whose keys begin with prefix and come after a key, in order,
// until it returns false.
func (t *Table) Each(prefix, after string, f func(key string, x Item) bool) {
	if t.empty() {
		return
	}
	ordered.Ascend(t.items, max(prefix, after), func(key string, x Item) bool {
		return strings.HasPrefix(key, prefix) && (key == after || f(key, x))
	})
}

// Blocked reports whether an identity is refused.
func (t *Table) Blocked(identity string) bool {
	i, ok := get[*Identity](t, KeyIdentity+identity)
	return ok && i.Blocked
}

// OfCertificate returns the identity of a certificate, given the one below cert/.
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

// Has reports whether an identity has a role, in whole or in part.
func (t *Table) Has(identity, role string) (has bool) {
	t.grants(identity, func(g *Grant) { has = has || g.Role == role })
	return has
}

// grants calls f with all grants to an identity.
func (t *Table) grants(identity string, f func(g *Grant)) {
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

// Credential finds a credential by its id, whatever its state; nil: there is none.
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

// Valid reports whether an identity that was established earlier still is: by an access token
// with this id, or by a certificate if it is empty.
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

// Restore makes a table of the rows that changes gave. rows calls its function with all of them.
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
	x.code(record.Decoder(r))
	if more, ok := x.(fielded); ok && r.Len() > 0 {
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
	key, row := x.Key(), rowOf(x)
	t.remove(key)
	t.items.Set(key, x)
	t.bytes += len(key) + len(row)
	switch x := x.(type) {
	case *Settings:
		t.settings = *x
	case *Role:
		t.roles++
	case *Quota:
		t.quotas.Set(x.Of, x)
		t.each += x.onlyEach()
	case *Grant:
		if x.Until != 0 {
			t.ending.Set(x.endKey(), x)
		}
	case *Credential:
		if x.replaced() {
			t.expiring.Set(x.endKey(), x)
		}
	}
	return row
}

// remove removes a record and reports whether there was one.
func (t *Table) remove(key string) bool {
	x, had := t.items.Delete(key)
	if had {
		t.bytes -= len(key) + len(rowOf(x))
		switch x := x.(type) {
		case *Role:
			t.roles--
		case *Quota:
			t.quotas.Delete(x.Of)
			t.each -= x.onlyEach()
		case *Grant:
			if x.Until != 0 {
				t.ending.Delete(x.endKey())
			}
		case *Credential:
			if x.replaced() {
				t.expiring.Delete(x.endKey())
			}
		}
	}
	return had
}
