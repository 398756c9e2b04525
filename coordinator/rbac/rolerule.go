package rbac

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/internal/record"
)

// RoleRule changes a single rule of an existing role, so that concurrent edits of a role do not overwrite each other. It
// replaces the rule with the same kind and names. It appears only in changes, and is never stored.
type RoleRule struct {
	Role string
	Rule Rule
}

// Key implements [Item].
func (x *RoleRule) Key() string { return keyRoleRule + x.Role }

func (x *RoleRule) serialize(c record.Codec) record.Codec {
	record.String(&c, &x.Role)
	x.Rule.serialize(&c)
	return c
}

func (x *RoleRule) check() error {
	return (&Role{x.Role, []Rule{x.Rule}}).check()
}

func (r *Rule) serialize(c *record.Codec) {
	record.Byte(c, &r.Kind)
	record.Byte(c, &r.Verbs)
	r.Names.serialize(c)
}

// applyRoleRule adds, replaces or removes one rule of a role.
func (e *editor) applyRoleRule(x *RoleRule, remove bool) error {
	role := e.next.fixedOrStoredRole(x.Role)
	if role == nil {
		return reject(ErrMissing, "there is no role %q", x.Role)
	}
	next := &Role{Name: x.Role, Rules: slices.Clone(role.Rules)}
	i := slices.IndexFunc(next.Rules, func(r Rule) bool { return r.Kind == x.Rule.Kind && r.Names == x.Rule.Names })
	switch {
	case remove && i < 0:
		return reject(ErrMissing, "role %q has no rule for %v %v", x.Role, x.Rule.Kind, x.Rule.Names)
	case remove:
		next.Rules = slices.Delete(next.Rules, i, i+1)
	case i >= 0:
		next.Rules[i] = x.Rule
	default:
		next.Rules = append(next.Rules, x.Rule)
	}
	if len(next.Rules) > MaxRules {
		return reject(ErrLimit, "role %q has %d rules, which is the limit", x.Role, MaxRules)
	}
	return e.applyRole(next, false)
}

func (o *Role) checkRules() error {
	if len(o.Rules) > MaxRules {
		return fmt.Errorf("role %q has %d rules: at most %d are allowed", o.Name, len(o.Rules), MaxRules)
	}
	for _, r := range o.Rules {
		if r.Kind >= numKinds || r.Verbs == 0 || r.Verbs&^validVerbs[r.Kind] != 0 || (!r.Kind.hasNames() && r.Names != Everything) {
			return fmt.Errorf("role %q: the rule %q is not known", o.Name, r)
		}
		if err := r.Names.check(); err != nil {
			return fmt.Errorf("role %q: %w", o.Name, err)
		}
	}
	return nil
}
