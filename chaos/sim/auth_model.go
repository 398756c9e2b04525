package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/rights"
)

// rulebook is the rights after an entry. It is a second implementation of their specification, independent of package
// rights: it is made of the changes alone, and judges one name at a time. It never changes.
type rulebook struct {
	from    uint64 // the entry
	on      bool
	grants  map[rights.Grant]bool
	roles   map[string][]rights.Rule
	blocked map[string]bool
}

func newRulebook() *rulebook {
	return &rulebook{grants: map[rights.Grant]bool{}, blocked: map[string]bool{}, roles: map[string][]rights.Rule{
		"reader":   {{Kind: rights.Locks, Verbs: rights.Observe}, {Kind: rights.Elections, Verbs: rights.Observe}, {Kind: rights.Keys, Verbs: rights.Read}},
		"client":   {{Kind: rights.Locks, Verbs: rights.Acquire}, {Kind: rights.Elections, Verbs: rights.Acquire}, {Kind: rights.Keys, Verbs: rights.Read | rights.Write}},
		"operator": {{Kind: rights.Locks, Verbs: rights.Break}, {Kind: rights.Elections, Verbs: rights.Break}, {Kind: rights.Keys, Verbs: rights.Read}},
	}}
}

// with returns the rules after a change.
func (b *rulebook) with(o *machine.ChangeRights) *rulebook {
	next := &rulebook{on: b.on, grants: maps.Clone(b.grants), roles: maps.Clone(b.roles), blocked: maps.Clone(b.blocked)}
	for _, x := range o.Changes {
		switch it := x.Item.(type) {
		case *rights.Settings:
			next.on = it.Mode == rights.On
		case *rights.Role:
			next.roles[it.Name] = it.Rules
		case *rights.Identity:
			next.blocked[it.Name] = it.Blocked
		case *rights.Grant:
			if next.grants[*it] = true; x.Remove {
				delete(next.grants, *it)
			}
		}
	}
	return next
}

// restricts reports whether an identity has lost a right since an earlier rulebook.
func (b *rulebook) restricts(was *rulebook) bool {
	for g := range was.grants {
		if !b.grants[g] || !slices.Equal(b.roles[g.Role], was.roles[g.Role]) {
			return true
		}
	}
	return b.on != was.on || !maps.Equal(b.blocked, was.blocked)
}

// permits returns an error if an identity may not send a command.
func (b *rulebook) permits(who string, op machine.Op) error {
	if b.on && b.blocked[who] {
		return fmt.Errorf("%s is blocked", who)
	}
	if _, opens := op.(*machine.OpenSession); opens && b.on && !b.takes(who) {
		return fmt.Errorf("%s may acquire and write nothing, and needs no session", who)
	}
	if o, opens := op.(*machine.OpenSession); opens && o.FirstClaim != nil {
		op = o.FirstClaimOf(1) // any session needs the same permissions
	}
	needs, _ := wants(op)
	for _, n := range needs {
		if err := b.forbids(who, n); err != nil {
			return err
		}
	}
	return nil
}

// takes reports whether an identity may acquire or write something.
func (b *rulebook) takes(who string) bool {
	for g := range b.grants {
		for _, r := range b.roles[g.Role] {
			if v := r.Verbs & (rights.Acquire | rights.Write); v != 0 && b.allows(who, r.Kind, v, max(g.Within.From, r.Names.From)) {
				return true
			}
		}
	}
	return false
}

// forbids returns an error if an identity may not do something with all names of a range. Its rights change only where a
// grant or a rule begins or ends, so it is enough to judge those names and the first one.
func (b *rulebook) forbids(who string, n rights.Need) error {
	if !b.on {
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
		if !b.allows(who, n.Kind, n.Verb, name) {
			return fmt.Errorf("%s may not %v %v %q", who, n.Verb, n.Kind, name)
		}
	}
	return nil
}

// inRange reports whether a name is in a range, whose end may be open.
func inRange(name string, r rights.Range) bool { return name >= r.From && (r.To == "" || name < r.To) }

// allows reports whether some grant allows a verb on one name.
func (b *rulebook) allows(who string, k rights.Kind, v rights.Verbs, name string) bool {
	for g := range b.grants {
		path, all := strings.CutSuffix(g.To, "/")
		if all && !strings.HasPrefix(who, path+"/") || !all && who != path || !inRange(name, g.Within) {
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
