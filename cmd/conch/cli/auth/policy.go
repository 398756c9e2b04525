package auth

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/sdk/admin"
)

// policy holds the roles and grants that the caller may see.
type policy struct {
	roles  []admin.Role
	grants []admin.RoleGrant
}

func (e *authEditor) readPolicy() (p policy, err error) {
	p.roles, err = admin.New(e.c).Roles(e.ctx)
	if err == nil {
		p.grants, err = admin.New(e.c).Grants(e.ctx)
	}
	return p, err
}

// grantsOf returns the grants that apply to an identity: its own, and those of the prefixes of its name.
func (p policy) grantsOf(identity string) []admin.RoleGrant {
	return slices.DeleteFunc(slices.Clone(p.grants), func(g admin.RoleGrant) bool {
		return g.Identity != identity && !(strings.HasSuffix(g.Identity, "/") && strings.HasPrefix(identity, g.Identity))
	})
}

func (p policy) findRole(name string) *admin.Role {
	if i := slices.IndexFunc(p.roles, func(r admin.Role) bool { return r.Name == name }); i >= 0 {
		return &p.roles[i]
	}
	return nil
}

// rulesOf returns what the grants allow. A grant whose role the caller cannot see adds nothing.
func (p policy) rulesOf(grants ...admin.RoleGrant) (rules []rbac.Rule) {
	for _, g := range grants {
		role, scope := p.findRole(g.Role), rbac.Grant{Within: scopeOf(g)}
		if role != nil {
			rules = append(rules, scope.NarrowRules(parseRules(role.Rules))...)
		}
	}
	return rules
}

// covers reports whether the grants allow everything that the grant g allows.
func (p policy) covers(grants []admin.RoleGrant, g admin.RoleGrant) bool {
	if slices.ContainsFunc(grants, func(other admin.RoleGrant) bool { return isSameGrant(other, g) }) {
		return true
	}
	return p.findRole(g.Role) != nil && rbac.EffectivePermissionsOf(p.rulesOf(grants...)).Covers(p.rulesOf(g))
}

// isSameGrant reports whether two grants give the same role for the same names.
func isSameGrant(a, b admin.RoleGrant) bool { return a.Role == b.Role && scopeOf(a) == scopeOf(b) }

// scopeOf returns the names to which a grant is restricted. The cluster and conch access have already validated them.
func scopeOf(g admin.RoleGrant) rbac.Range {
	names, _ := rbac.ParseNames(g.Names) // no restriction is an error, whose range is Everything
	return names
}

// parseRules parses rules from the cluster, and leaves out those that this version does not know.
func parseRules(texts []string) (rules []rbac.Rule) {
	for _, text := range texts {
		if r, err := rbac.ParseRule(text); err == nil {
			rules = append(rules, r)
		}
	}
	return rules
}
