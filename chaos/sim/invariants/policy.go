package invariants

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// Policy holds the permissions after an entry, and is immutable. It implements their specification independently of package
// rights: it is built only from the changes, and checks one name at a time.
type Policy struct {
	index   uint64 // the entry that made this policy
	enabled bool
	grants  map[rights.Grant]bool
	roles   map[string][]rights.Rule
	blocked map[string]bool
}

func newPolicy() *Policy {
	return &Policy{grants: map[rights.Grant]bool{}, blocked: map[string]bool{}, roles: map[string][]rights.Rule{
		"reader": {
			{Kind: rights.Locks, Verbs: rights.Observe},
			{Kind: rights.Elections, Verbs: rights.Observe},
			{Kind: rights.Keys, Verbs: rights.Read},
		},
		"client": {
			{Kind: rights.Locks, Verbs: rights.Acquire},
			{Kind: rights.Elections, Verbs: rights.Acquire},
			{Kind: rights.Keys, Verbs: rights.Read | rights.Write},
		},
		"operator": {
			{Kind: rights.Locks, Verbs: rights.Break},
			{Kind: rights.Elections, Verbs: rights.Break},
			{Kind: rights.Keys, Verbs: rights.Read},
		},
	}}
}

// withChanges returns a copy of the policy with the changes applied.
func (b *Policy) withChanges(o *machine.ChangeRights) *Policy {
	next := &Policy{enabled: b.enabled, grants: maps.Clone(b.grants), roles: maps.Clone(b.roles), blocked: maps.Clone(b.blocked)}
	for _, x := range o.Changes {
		switch it := x.Item.(type) {
		case *rights.Settings:
			next.enabled = it.Mode == rights.On
		case *rights.Role:
			next.roles[it.Name] = it.Rules
		case *rights.Identity:
			next.blocked[it.Name] = it.Blocked
		case *rights.Grant:
			next.grants[*it] = true
			if x.Remove {
				delete(next.grants, *it)
			}
		}
	}
	return next
}

// isStricterThan reports whether an identity may have lost a permission since the policy was.
func (b *Policy) isStricterThan(was *Policy) bool {
	for g := range was.grants {
		if !b.grants[g] || !slices.Equal(b.roles[g.Role], was.roles[g.Role]) {
			return true
		}
	}
	return b.enabled != was.enabled || !maps.Equal(b.blocked, was.blocked)
}

// CheckCommand returns an error if an identity may not send a command.
func (b *Policy) CheckCommand(who string, op machine.Op) error {
	if b.enabled && b.blocked[who] {
		return fmt.Errorf("%s is blocked", who)
	}
	if _, opens := op.(*machine.OpenSession); opens && b.enabled && !b.mayAcquireOrWrite(who) {
		return fmt.Errorf("%s may acquire and write nothing, and needs no session", who)
	}
	if o, opens := op.(*machine.OpenSession); opens && o.FirstClaim != nil {
		op = o.FirstClaimOf(1) // any session needs the same permissions
	}
	needs, _ := RequiredPermissions(op)
	for _, n := range needs {
		if err := b.CheckPermission(who, n); err != nil {
			return err
		}
	}
	return nil
}

// mayAcquireOrWrite reports whether an identity may acquire or write something.
func (b *Policy) mayAcquireOrWrite(who string) bool {
	for g := range b.grants {
		for _, r := range b.roles[g.Role] {
			if v := r.Verbs & (rights.Acquire | rights.Write); v != 0 && b.allowsName(who, r.Kind, v, max(g.Within.From, r.Names.From)) {
				return true
			}
		}
	}
	return false
}

// CheckPermission returns an error unless an identity has a permission for all names of a range. Permissions change only where a
// grant or rule begins or ends, so it is enough to check those names and the range's first name.
func (b *Policy) CheckPermission(who string, n rights.Need) error {
	if !b.enabled {
		return nil
	}
	if b.blocked[who] {
		return fmt.Errorf("%s is blocked", who)
	}
	names := []string{n.Names.From}
	edges := func(r rights.Range) {
		for _, edge := range [...]string{r.From, r.To} {
			if inRange(edge, n.Names) {
				names = append(names, edge)
			}
		}
	}
	for g := range b.grants {
		edges(g.Within)
		for _, r := range b.roles[g.Role] {
			edges(r.Names)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if !b.allowsName(who, n.Kind, n.Verb, name) {
			return fmt.Errorf("%s may not %v %v %q", who, n.Verb, n.Kind, name)
		}
	}
	return nil
}

// inRange reports whether a name is in a range, whose end may be open.
func inRange(name string, r rights.Range) bool { return name >= r.From && (r.To == "" || name < r.To) }

// allowsName reports whether some grant allows a verb on one name.
func (b *Policy) allowsName(who string, k rights.Kind, v rights.Verbs, name string) bool {
	for g := range b.grants {
		path, all := strings.CutSuffix(g.To, "/")
		if (all && !strings.HasPrefix(who, path+"/")) || (!all && who != path) || !inRange(name, g.Within) {
			continue
		}
		for _, r := range b.roles[g.Role] {
			can := r.Verbs
			if can&(rights.Acquire|rights.Break) != 0 {
				can |= rights.Observe // of locks and elections; writing a key does not include reading it
			}
			if r.Kind == k && can&v != 0 && inRange(name, r.Names) {
				return true
			}
		}
	}
	return false
}

// RequiredPermissions lists the permissions that a command needs. taker is the session that gains a lock or key by the command, or
// 0.
func RequiredPermissions(op machine.Op) (list []rights.Need, taker sessions.ID) {
	add := func(k rights.Kind, v rights.Verbs, names rights.Range) {
		list = append(list, rights.Need{Kind: k, Verb: v, Names: names})
	}
	lead := func(id sessions.ID, election locks.Name) {
		verb := rights.Acquire
		taker = id
		if id == 0 { // an operator
			verb = rights.Break
		}
		add(rights.Elections, verb, rights.Exactly(string(election)))
	}
	switch o := op.(type) {
	case *machine.Acquire:
		taker = o.Session
		for _, it := range o.Items {
			add(rights.Locks, rights.Acquire, rights.Exactly(string(it.Name)))
		}
	case *machine.Break:
		add(rights.Locks, rights.Break, rights.Exactly(string(o.Name)))
	case *machine.Resize:
		add(rights.Locks, rights.Break, rights.Exactly(string(o.Name)))
	case *machine.Campaign:
		lead(o.Session, o.Name)
	case *machine.Proclaim:
		lead(o.Session, o.Name)
	case *machine.Transfer:
		lead(o.Session, o.Name)
	case *machine.Resign:
		if o.Session == 0 {
			lead(0, o.Name)
		}
	case *machine.Txn:
		taker = addTxnPermissions(&o.Txn, add)
	}
	return list, taker
}

// addTxnPermissions calls add for each permission that a transaction needs, for its conditions and for both branches.
func addTxnPermissions(t *store.Txn, add func(rights.Kind, rights.Verbs, rights.Range)) (taker sessions.ID) {
	for _, x := range t.Compares {
		if name := rights.Exactly(x.Key); x.Target == store.TargetHeldLock {
			add(rights.Locks, rights.Observe, name)
			add(rights.Elections, rights.Observe, name)
		} else {
			add(rights.Keys, rights.Read, name)
		}
	}
	change := func(key string, prev bool) {
		add(rights.Keys, rights.Write, rights.Exactly(key))
		if prev {
			add(rights.Keys, rights.Read, rights.Exactly(key))
		}
	}
	for _, x := range slices.Concat(t.Success, t.Failure) {
		switch {
		case x.Put != nil:
			change(x.Put.Key, x.Put.Prev)
			taker = max(taker, sessions.ID(x.Put.Session))
		case x.Delete != nil:
			change(x.Delete.Key, x.Delete.Prev)
		case x.Range != nil:
			add(rights.Keys, rights.Read, rights.OfKeys(x.Range.Key, x.Range.End))
		}
	}
	return taker
}
