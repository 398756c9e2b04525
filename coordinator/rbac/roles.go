package rbac

import "slices"

// builtInRoles are the predefined roles of every cell. They cannot be changed.
var builtInRoles = []*Role{
	{Name: "admin", Rules: allowAllRules()},
	{Name: "client", Rules: []Rule{
		{Locks, Acquire, Everything}, {Elections, Acquire, Everything}, {Keys, Read | Write, Everything}, {Cluster, Observe, Everything},
	}},
	{Name: "operator", Rules: []Rule{
		{Locks, Break, Everything}, {Elections, Break, Everything}, {Keys, Read, Everything},
		{Sessions, Break, Everything}, {Cluster, Admin, Everything}, {Identities, Observe, Everything},
	}},
	{Name: "reader", Rules: []Rule{
		{Locks, Observe, Everything}, {Elections, Observe, Everything}, {Keys, Read, Everything}, {Cluster, Observe, Everything},
	}},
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

// BuiltIn returns the predefined roles, sorted by name.
func BuiltIn() []*Role { return slices.Clone(builtInRoles) }

// IsBuiltIn reports whether name is a predefined role.
func IsBuiltIn(name string) bool { return builtInRole(name) != nil }

func builtInRole(name string) *Role {
	for _, r := range builtInRoles {
		if r.Name == name {
			return r
		}
	}
	return nil
}
