package rbac

import (
	"cmp"
	"slices"
	"strings"
)

// fixedRoles are the built-in roles that no cell can replace.
var fixedRoles = []*Role{
	{Name: "admin", Rules: allowAllRules()},
	{Name: "client", Rules: []Rule{
		{Locks, Acquire, Everything}, {Elections, Acquire, Everything}, {Keys, Read | Write, Everything}, {Cluster, Observe, Everything},
	}},
	{Name: "operator", Rules: operatorRules(Break)},
	{Name: "reader", Rules: []Rule{
		{Locks, Observe, Everything}, {Elections, Observe, Everything}, {Keys, Read, Everything}, {Cluster, Observe, Everything},
	}},
}

// replaceableRoles are the built-in roles that apply unless the cell has its own role of the same name.
var replaceableRoles = []*Role{
	{Name: "monitor", Rules: []Rule{{Cluster, Observe, Everything}}},
	{Name: "on-call", Rules: operatorRules(Acquire | Break)}, // acquiring a lock covers the run record of its job
}

// operatorRules returns the rules of an operator who has the given verbs on all locks.
func operatorRules(onLocks Verbs) []Rule {
	return []Rule{
		{Locks, onLocks, Everything}, {Elections, Break, Everything}, {Keys, Read, Everything},
		{Sessions, Break, Everything}, {Cluster, Admin, Everything}, {Identities, Observe, Everything},
	}
}

// allowAllRules returns rules that allow every verb on every resource.
func allowAllRules() (rules []Rule) {
	for k := range numKinds {
		rules = append(rules, Rule{k, validVerbs[k], Everything})
	}
	return rules
}

var allPermissions = newHeld(allowAllRules())

// All returns the set of all permissions, which a node uses for its own requests.
func All() *Permissions { return allPermissions }

// Role returns the stored or built-in role with the name, or nil.
func (t *Table) Role(name string) *Role {
	return cmp.Or(t.fixedOrStoredRole(name), findRole(replaceableRoles, name))
}

// fixedOrStoredRole is like Role, but does not know the replaceable built-in roles.
func (t *Table) fixedOrStoredRole(name string) *Role {
	if r := findRole(fixedRoles, name); r != nil {
		return r
	}
	r, _ := get[*Role](t, KeyRole+name)
	return r
}

// BuiltInRoles returns the built-in roles that the cell has not replaced, sorted by name.
func (t *Table) BuiltInRoles() []*Role {
	list := slices.DeleteFunc(slices.Concat(fixedRoles, replaceableRoles), func(r *Role) bool { return t.Role(r.Name) != r })
	slices.SortFunc(list, func(a, b *Role) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// IsBuiltIn reports whether the role is predefined, and not a record of a cell.
func (o *Role) IsBuiltIn() bool {
	return slices.Contains(fixedRoles, o) || slices.Contains(replaceableRoles, o)
}

// IsReplaceable reports whether name is a built-in role that a cell may replace with its own role.
func IsReplaceable(name string) bool { return findRole(replaceableRoles, name) != nil }

func findRole(list []*Role, name string) *Role {
	for _, r := range list {
		if r.Name == name {
			return r
		}
	}
	return nil
}
