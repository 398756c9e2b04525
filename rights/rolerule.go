package rights

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/record"
)

// RoleRule is a single rule of a role that is there. It stands only in changes, where it replaces the
// rule for the same names of the same kind: so two who change a role at once lose nothing.
type RoleRule struct {
	Role string
	Rule Rule
}

// Key implements [Item].
func (x *RoleRule) Key() string { return keyRoleRule + x.Role }

func (x *RoleRule) code(c record.Codec) record.Codec {
	record.String(&c, &x.Role)
	x.Rule.code(&c)
	return c
}

func (x *RoleRule) check() error {
	return (&Role{x.Role, []Rule{x.Rule}}).check()
}

func (r *Rule) code(c *record.Codec) {
	record.Byte(c, &r.Kind)
	record.Byte(c, &r.Verbs)
	r.Names.code(c)
}

// roleRule changes one rule of a role.
func (e *editor) roleRule(x *RoleRule, remove bool) error {
	role := e.next.Role(x.Role)
	if role == nil {
		return refuse(ErrMissing, "there is no role %q", x.Role)
	}
	next := &Role{Name: x.Role, Rules: slices.Clone(role.Rules)}
	i := slices.IndexFunc(next.Rules, func(r Rule) bool { return r.Kind == x.Rule.Kind && r.Names == x.Rule.Names })
	switch {
	case remove && i < 0:
		return refuse(ErrMissing, "role %q has no rule for %v %v", x.Role, x.Rule.Kind, x.Rule.Names)
	case remove:
		next.Rules = slices.Delete(next.Rules, i, i+1)
	case i >= 0:
		next.Rules[i] = x.Rule
	default:
		next.Rules = append(next.Rules, x.Rule)
	}
	if len(next.Rules) > MaxRules {
		return refuse(ErrLimit, "role %q has %d rules, which is the limit", x.Role, MaxRules)
	}
	return e.role(next, false)
}

func (o *Role) checkRules() error {
	if len(o.Rules) > MaxRules {
		return fmt.Errorf("role %q has %d rules: at most %d are allowed", o.Name, len(o.Rules), MaxRules)
	}
	for _, r := range o.Rules {
		if r.Kind >= kinds || r.Verbs == 0 || r.Verbs&^verbsOf[r.Kind] != 0 || !r.Kind.named() && r.Names != Everything {
			return fmt.Errorf("role %q: the rule %q is not known", o.Name, r)
		}
		if err := r.Names.check(); err != nil {
			return fmt.Errorf("role %q: %w", o.Name, err)
		}
	}
	return nil
}
