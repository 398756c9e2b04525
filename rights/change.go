package rights

import (
	"errors"
	"fmt"
	"strings"

	"github.com/conch-lock/conch/record"
)

// Change sets a record, or removes the one with its key.
type Change struct {
	Item   Item
	Remove bool
}

// MaxChanges is how many changes one request may have.
const MaxChanges = 64

// Refusals of changes. Nothing has changed after each of them.
var (
	ErrDenied  = errors.New("not allowed")
	ErrMissing = errors.New("not found")
	ErrLimit   = errors.New("limit reached")
	ErrInvalid = errors.New("invalid")
)

// Refusal wraps such an error with a sentence for people.
type Refusal struct {
	Kind error // one of the above
	text string
}

// Error is the sentence.
func (r *Refusal) Error() string { return r.text }

// Unwrap gives the kind of the refusal.
func (r *Refusal) Unwrap() error { return r.Kind }

func refuse(kind error, format string, args ...any) error {
	return &Refusal{kind, fmt.Sprintf(format, args...)}
}

// Row is a record that a change has written; without a value it is removed.
type Row struct {
	Key   string
	Value []byte
}

// Moment is when a change is made.
type Moment struct {
	Now    int64 // cluster time in microseconds
	Millis int64 // wall time, for people
}

// Change makes changes in order, all or none, in the name of an identity. It returns the next
// table and the rows that differ. While the table is [Table.Open], anybody may change anything:
// the caller decides who gets that far.
func (t *Table) Change(by string, at Moment, changes []Change) (*Table, []Row, error) {
	next := t.copy()
	e := &editor{next: next, at: at, anybody: t.Open(at.Now), holder: t.Of(by), by: by}
	for i, c := range changes {
		if err := e.change(c); err != nil {
			if len(changes) > 1 {
				err = fmt.Errorf("change %d: %w", i+1, err)
			}
			return nil, nil, err
		}
	}
	if next.bytes > MaxBytes {
		return nil, nil, refuse(ErrLimit, "the records of rights have %d bytes: at most %d are allowed", next.bytes, MaxBytes)
	}
	if (next.Mode() != Off || !e.anybody) && !next.Administered(at.Now) {
		return nil, nil, refuse(ErrDenied, "the cell would have no administrator: first give another identity the role admin and a credential")
	}
	e.finish()
	return next, e.rows, nil
}

// copy returns a table that can be changed.
func (t *Table) copy() *Table {
	if t.empty() {
		return newTable()
	}
	next := *t
	next.items, next.quotas, next.ending, next.expiring = t.items.Clone(), t.quotas.Clone(), t.ending.Clone(), t.expiring.Clone()
	return &next
}

// finish counts the request if it changes anything, and numbers it if it restricts anybody.
func (e *editor) finish() {
	s := e.next.settings
	if e.asked && len(e.rows) > 0 {
		s.Changes++
	}
	if e.restricts {
		s.Restriction++
	}
	if s != e.next.settings {
		e.put(&s)
	}
}

// editor makes the changes of one request.
type editor struct {
	next      *Table
	at        Moment
	by        string
	holder    *Held // what by may do
	anybody   bool  // may make changes
	restricts bool
	asked     bool // for changes; a login is none
	rows      []Row
}

func (e *editor) put(x Item) { e.rows = append(e.rows, Row{x.Key(), e.next.put(x)}) }

func (e *editor) remove(key string) {
	e.next.remove(key)
	e.rows = append(e.rows, Row{Key: key})
	e.restricts = true
}

// administer refuses a change about identities that the holder does not administer.
func (e *editor) administer(names Range) error {
	if need := (Need{Identities, Admin, names}); !e.anybody && !e.holder.May(need) {
		return refuse(ErrDenied, "%s", need.Refusal(e.by))
	}
	return nil
}

// give refuses to give others rights that the holder does not have.
func (e *editor) give(rules []Rule, what string) error {
	if !e.anybody && !e.holder.grants(rules) {
		return refuse(ErrDenied, "%s does not hold all rights of %s, and so cannot give them", e.by, what)
	}
	return nil
}

func (e *editor) change(c Change) error {
	e.asked = true
	if err := c.check(); err != nil {
		return refuse(ErrInvalid, "%v", err)
	}
	switch x := c.Item.(type) {
	case *Settings:
		return e.settings(x, c.Remove)
	case *Role:
		return e.role(x, c.Remove)
	case *Grant:
		return e.grant(x, c.Remove)
	case *Identity:
		return e.identity(x, c.Remove)
	case *Credential:
		return e.credential(x, c.Remove)
	case *Password:
		return e.password(x, c.Remove)
	case *Issuer:
		return e.issuer(x, c.Remove)
	case *RoleRule:
		return e.roleRule(x, c.Remove)
	case *Quota:
		return e.quota(x, c.Remove)
	case *Revocation:
		return e.revocation(x, c.Remove)
	}
	return refuse(ErrInvalid, "a %T is not known", c.Item)
}

func (e *editor) settings(x *Settings, remove bool) error {
	if remove {
		return refuse(ErrInvalid, "the mode cannot be removed")
	}
	if err := e.administer(Everything); err != nil {
		return err
	}
	if x.Mode != e.next.Mode() {
		s := e.next.settings
		s.Mode, s.Used = x.Mode, s.Used || x.Mode != Off
		e.put(&s)
		e.restricts = true
	}
	return nil
}

func (e *editor) role(x *Role, remove bool) error {
	if err := e.administer(Everything); err != nil {
		return err
	}
	if builtInRole(x.Name) != nil {
		return refuse(ErrInvalid, "role %q is built in and cannot be changed: use another name", x.Name)
	}
	had := e.next.Role(x.Name) != nil
	if !remove {
		if !had && e.next.roles >= MaxRoles {
			return refuse(ErrLimit, "%d roles, which is the limit", MaxRoles)
		}
		e.put(x)
		e.restricts = e.restricts || had
		return nil
	}
	if !had {
		return refuse(ErrMissing, "there is no role %q: conch auth role ls shows those that there are", x.Name)
	}
	holder := ""
	e.next.Each(KeyGrant, "", func(_ string, g Item) bool {
		if g.(*Grant).Role == x.Name {
			holder = g.(*Grant).To
		}
		return holder == ""
	})
	if holder != "" {
		return refuse(ErrInvalid, "role %q is granted to %s: take it back first", x.Name, holder)
	}
	e.remove(x.Key())
	return nil
}

func (e *editor) grant(x *Grant, remove bool) error {
	if err := e.administer(identities(x.To)); err != nil {
		return err
	}
	has, had := get[*Grant](e.next, x.Key())
	if remove {
		if !had {
			return refuse(ErrMissing, "%s has no such grant of %q", x.To, x.Role)
		}
		e.remove(x.Key())
		return nil
	}
	role := e.next.Role(x.Role)
	if role == nil {
		return refuse(ErrMissing, "there is no role %q: conch auth role ls shows those that there are", x.Role)
	}
	if err := e.give(x.narrowed(role.Rules), "this grant"); err != nil {
		return err
	}
	if len(role.Rules) > 0 && len(x.narrowed(role.Rules)) == 0 {
		return refuse(ErrInvalid, "role %q has no rule for names %v: the grant would allow nothing", x.Role, x.Within)
	}
	grants := 0
	e.next.Each(KeyGrant+x.To+"\x00", "", func(string, Item) bool { grants++; return true })
	if grants >= MaxGrants && !had {
		return refuse(ErrLimit, "%s has %d grants, which is the limit: put their rules into a role", x.To, grants)
	}
	made := *x
	if made.Until != 0 {
		made.Until += e.at.Now
	}
	if !had || made.Until != has.Until {
		e.put(&made)
		e.restricts = e.restricts || had && made.Until != 0 && (has.Until == 0 || made.Until < has.Until)
	}
	return nil
}

func (e *editor) identity(x *Identity, remove bool) error {
	if err := e.administer(Exactly(x.Name)); err != nil {
		return err
	}
	if !remove {
		e.put(x)
		e.restricts = true
		return nil
	}
	keys := e.next.belongings(x.Name)
	if len(keys) == 0 {
		return refuse(ErrMissing, "identity %q has no records", x.Name)
	}
	for _, key := range keys {
		e.remove(key)
	}
	return nil
}

// belongings are the keys of all records of an identity.
func (t *Table) belongings(identity string) (keys []string) {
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

func (e *editor) credential(x *Credential, remove bool) error {
	has, had := get[*Credential](e.next, x.Key())
	if remove {
		if !had {
			return refuse(ErrMissing, "there is no credential %s", x.ID)
		}
		if err := e.administer(Exactly(has.Identity)); err != nil && has.Identity != e.by {
			return err
		}
		e.remove(x.Key())
		return nil
	}
	if err := e.administer(Exactly(x.Identity)); err != nil {
		return err
	}
	// The caller knows the secret, and so could use these rights.
	if err := e.give(e.next.granted(x.Identity), x.Identity); err != nil {
		return err
	}
	if had {
		if has.Identity == x.Identity && has.Hash == x.Hash {
			return nil // repeated
		}
		return refuse(ErrInvalid, "there is a credential %s already", x.ID)
	}
	made := *x
	made.Created = e.at.Millis
	if made.Expires != 0 {
		made.Expires += e.at.Now
	}
	e.put(&made)
	return nil
}

// Open reports whether anybody may change the rights: nothing is judged, and there is no
// administrator yet. One with a password alone does not count until the cell has judged requests
// once: clients of etcd give the first user its password, go on with others, and then switch rights on.
func (t *Table) Open(now int64) bool {
	return t.Mode() == Off && !t.administered(now, t != nil && t.settings.Used)
}

// Administers reports whether an identity may change all rights.
func (t *Table) Administers(identity string) bool { return t.Of(identity).May(administers) }

// Administered reports whether there is an administrator: an identity that may change all
// rights, not only for a time, and has a credential, a password or a certificate.
func (t *Table) Administered(now int64) bool { return t.administered(now, true) }

func (t *Table) administered(now int64, passwords bool) bool {
	var holders []Range
	found := false
	t.Each(KeyGrant, "", func(_ string, x Item) bool {
		g := x.(*Grant)
		if role := t.Role(g.Role); role != nil && g.Until == 0 && newHeld(g.narrowed(role.Rules)).May(administers) {
			holders = append(holders, identities(g.To))
			found = strings.HasPrefix(g.To, Certified) && !t.Blocked(g.To)
		}
		return !found
	})
	if found || len(holders) == 0 {
		return found
	}
	holders = merged(holders)
	t.Each(KeyCredential, "", func(id string, x Item) bool {
		c := x.(*Credential) // a login is soon over
		found = !c.Login && covered(holders, Exactly(c.Identity)) && t.Valid(c.Identity, c.ID, now)
		return !found
	})
	if found || !passwords {
		return found
	}
	t.Each(KeyPassword, "", func(_ string, x Item) bool {
		p := x.(*Password)
		found = covered(holders, Exactly(p.Identity)) && !t.Blocked(p.Identity)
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
		b = c.Item.code(record.Encoder(b)).Encoded()
	}
	return b
}

// ReadChanges reads what AppendChanges wrote.
func ReadChanges(r *record.Reader) []Change {
	n := r.Count()
	if n > MaxChanges {
		r.Fail("%d changes of rights: at most %d are allowed", n, MaxChanges)
		return nil
	}
	changes := make([]Change, 0, n)
	for range n {
		c := Change{Remove: r.Bool()}
		if c.Item = newItem(string(rune(r.Byte()))); c.Item == nil {
			r.Fail("a record of an unknown kind")
			return nil
		}
		c.Item.code(record.Decoder(r))
		changes = append(changes, c)
	}
	return changes
}

// CheckChanges returns an error if changes are invalid whatever the table has.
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

// check returns an error if the change is invalid. To remove a record its key is enough.
func (c Change) check() error {
	if c.Remove {
		return nil
	}
	return c.Item.check()
}
