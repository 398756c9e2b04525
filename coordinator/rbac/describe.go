package rbac

import (
	"fmt"
	"strings"
)

// About returns a human-readable description of the change, such as "role deploys (acquire locks under deploy)", and the
// identity that it concerns, if any. The description contains no secrets or hashes.
func (c Change) About() (what, identity string) { return c.Item.describe(), c.Item.subject() }

// Of returns the identity that a record concerns, or a path ending in a slash if it concerns all identities under that path. It
// returns "" for records such as roles, which concern no identity.
func Of(x Item) string { return x.subject() }

func (s *Settings) describe() string { return fmt.Sprintf("mode %v", s.Mode) }
func (*Settings) subject() string    { return "" }

func (o *Role) describe() string {
	what := "role " + o.Name
	if len(o.Rules) == 0 {
		return what // a removal names the role without its rules
	}
	rules := make([]string, len(o.Rules))
	for i, r := range o.Rules {
		rules[i] = r.String()
	}
	return what + " (" + strings.Join(rules, "; ") + ")"
}
func (*Role) subject() string { return "" }

func (g *Grant) describe() string {
	what := "grant of role " + g.Role
	if g.Within != Everything {
		what += " " + g.Within.String()
	}
	return what
}
func (g *Grant) subject() string { return g.To }

func (i *Identity) describe() string {
	if i.Blocked {
		return "block of identity"
	}
	return "identity"
}
func (i *Identity) subject() string { return i.Name }

func (c *Credential) describe() string { return "credential " + c.ID }
func (c *Credential) subject() string  { return c.Identity }

func (*Password) describe() string  { return "password" }
func (p *Password) subject() string { return p.Identity }

func (x *RoleRule) describe() string { return fmt.Sprintf("rule of role %s (%v)", x.Role, x.Rule) }
func (*RoleRule) subject() string    { return "" }

func (q *Quota) describe() string {
	what := "quota"
	for r := OpenSessions; r < numResources; r++ {
		if q.Limits[r] > 0 {
			what += fmt.Sprintf(" %s=%d", r.Label(), q.Limits[r])
		}
	}
	return what
}
func (q *Quota) subject() string { return q.Of }

func (i *Issuer) describe() string { return "issuer " + i.Name }
func (i *Issuer) subject() string  { return i.Name + "/" }

func (*Revocation) describe() string  { return "revocation by time" }
func (x *Revocation) subject() string { return x.Of }
