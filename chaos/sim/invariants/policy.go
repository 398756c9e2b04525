package invariants

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Policy holds the permissions after an entry, and is immutable. It implements their specification independently of package
// rights: it is built only from the changes, and checks one name at a time.
type Policy struct {
	index   uint64 // the entry that made this policy
	enabled bool
	grants  map[rbac.Grant]bool
	roles   map[string][]rbac.Rule
	blocked map[string]bool
}

func newPolicy() *Policy {
	return &Policy{grants: map[rbac.Grant]bool{}, blocked: map[string]bool{}, roles: map[string][]rbac.Rule{
		"reader": {
			{Kind: rbac.Locks, Verbs: rbac.Observe},
			{Kind: rbac.Elections, Verbs: rbac.Observe},
			{Kind: rbac.Keys, Verbs: rbac.Read},
		},
		"client": {
			{Kind: rbac.Locks, Verbs: rbac.Acquire},
			{Kind: rbac.Elections, Verbs: rbac.Acquire},
			{Kind: rbac.Keys, Verbs: rbac.Read | rbac.Write},
		},
		"operator": {
			{Kind: rbac.Locks, Verbs: rbac.Break},
			{Kind: rbac.Elections, Verbs: rbac.Break},
			{Kind: rbac.Keys, Verbs: rbac.Read},
		},
	}}
}

// withChanges returns a copy of the policy with the changes applied.
func (b *Policy) withChanges(o *machine.ChangeRights) *Policy {
	next := &Policy{enabled: b.enabled, grants: maps.Clone(b.grants), roles: maps.Clone(b.roles), blocked: maps.Clone(b.blocked)}
	for _, x := range o.Changes {
		switch it := x.Item.(type) {
		case *rbac.Settings:
			next.enabled = it.Mode == rbac.On
		case *rbac.Role:
			next.roles[it.Name] = it.Rules
		case *rbac.Identity:
			next.blocked[it.Name] = it.Blocked
		case *rbac.Grant:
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
			if v := r.Verbs & (rbac.Acquire | rbac.Write); v != 0 && b.allowsName(who, r.Kind, v, max(g.Within.From, r.Names.From)) {
				return true
			}
		}
	}
	return false
}

// CheckPermission returns an error unless an identity has a permission for all names of a range. Permissions change only where a
// grant or rule begins or ends, so it is enough to check those names and the range's first name.
func (b *Policy) CheckPermission(who string, n rbac.Need) error {
	if !b.enabled {
		return nil
	}
	if b.blocked[who] {
		return fmt.Errorf("%s is blocked", who)
	}
	names := []string{n.Names.From}
	edges := func(r rbac.Range) {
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
func inRange(name string, r rbac.Range) bool { return name >= r.From && (r.To == "" || name < r.To) }

// allowsName reports whether some grant allows a verb on one name.
func (b *Policy) allowsName(who string, k rbac.Kind, v rbac.Verbs, name string) bool {
	for g := range b.grants {
		path, all := strings.CutSuffix(g.To, "/")
		if (all && !strings.HasPrefix(who, path+"/")) || (!all && who != path) || !inRange(name, g.Within) {
			continue
		}
		for _, r := range b.roles[g.Role] {
			can := r.Verbs
			if can&(rbac.Acquire|rbac.Break) != 0 {
				can |= rbac.Observe // of locks and elections; writing a key does not include reading it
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
func RequiredPermissions(op machine.Op) (list []rbac.Need, taker sessions.ID) {
	add := func(k rbac.Kind, v rbac.Verbs, names rbac.Range) {
		list = append(list, rbac.Need{Kind: k, Verb: v, Names: names})
	}
	lead := func(id sessions.ID, election locks.Name) {
		verb := rbac.Acquire
		taker = id
		if id == 0 { // an operator
			verb = rbac.Break
		}
		add(rbac.Elections, verb, rbac.Exactly(string(election)))
	}
	switch o := op.(type) {
	case *machine.Acquire:
		taker = o.Session
		for _, it := range o.Items {
			add(rbac.Locks, rbac.Acquire, rbac.Exactly(string(it.Name)))
		}
	case *machine.Break:
		add(rbac.Locks, rbac.Break, rbac.Exactly(string(o.Name)))
	case *machine.Resize:
		add(rbac.Locks, rbac.Break, rbac.Exactly(string(o.Name)))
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
func addTxnPermissions(t *store.Txn, add func(rbac.Kind, rbac.Verbs, rbac.Range)) (taker sessions.ID) {
	for _, x := range t.Compares {
		if name := rbac.Exactly(x.Key); x.Target == store.TargetHeldLock {
			add(rbac.Locks, rbac.Observe, name)
			add(rbac.Elections, rbac.Observe, name)
		} else {
			add(rbac.Keys, rbac.Read, name)
		}
	}
	change := func(key string, prev bool) {
		add(rbac.Keys, rbac.Write, rbac.Exactly(key))
		if prev {
			add(rbac.Keys, rbac.Read, rbac.Exactly(key))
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
			add(rbac.Keys, rbac.Read, rbac.OfKeys(x.Range.Key, x.Range.End))
		}
	}
	return taker
}
