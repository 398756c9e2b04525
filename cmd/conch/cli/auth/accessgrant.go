package auth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/sdk/admin"
)

// This file decides which grant conch access makes. Roles belong to an identity and not to a token, so a grant also reaches the identity's
// other credentials, and the new token also gets the identity's other grants.

const (
	defaultAccessRole = "client"  // the role that conch access grants without --role
	monitorRole       = "monitor" // the built-in role whose only rule takes no names, so a path would leave nothing of it
)

// credentialHolders knows which identities a client can already authenticate as.
type credentialHolders struct {
	names    []string
	prefixes []string // of the identities from certificates and JWTs
}

func (e *authEditor) readCredentialHolders() (credentialHolders, error) {
	c := admin.New(e.c)
	tokens, tokensErr := c.Credentials(e.ctx)
	passwords, passwordsErr := c.Passwords(e.ctx)
	issuers, issuersErr := c.Issuers(e.ctx)
	identities, identitiesErr := c.Identities(e.ctx)
	h := credentialHolders{names: append(passwords, rbac.Anonymous), prefixes: []string{rbac.Certified}}
	for _, token := range tokens {
		if !token.Expired {
			h.names = append(h.names, token.Identity)
		}
	}
	for _, identity := range identities {
		if identity.ByCertificate {
			h.names = append(h.names, identity.Name)
		}
	}
	for _, issuer := range issuers {
		h.prefixes = append(h.prefixes, issuer.Name+"/")
	}
	return h, cmp.Or(tokensErr, passwordsErr, issuersErr, identitiesErr)
}

func (h credentialHolders) has(identity string) bool {
	return slices.Contains(h.names, identity) || h.isExternal(identity)
}

// isExternal reports whether a CA or an issuer, and not the cluster, gives out the identity's credentials.
func (h credentialHolders) isExternal(identity string) bool {
	return slices.ContainsFunc(h.prefixes, func(prefix string) bool { return strings.HasPrefix(identity, prefix) })
}

// newGrant returns the grant that the identity gets, or nil if the identity only gets another token.
func (r *accessRequest) newGrant(p policy, holders credentialHolders) (*admin.RoleGrant, error) {
	applied, inUse := p.grantsOf(r.identity), holders.has(r.identity)
	own := slices.DeleteFunc(slices.Clone(applied), func(g admin.RoleGrant) bool { return g.Identity != r.identity })
	if r.role == "" && r.under == "" && (len(own) > 0 || (inUse && len(applied) > 0)) {
		return nil, nil
	}
	wanted, err := r.requestedGrant()
	if err != nil {
		return nil, err
	}
	permanent := slices.DeleteFunc(slices.Clone(applied), func(g admin.RoleGrant) bool { return g.Expires != nil })
	switch {
	case slices.ContainsFunc(own, func(g admin.RoleGrant) bool { return !p.covers([]admin.RoleGrant{wanted}, g) }):
		return nil, r.reject(p, holders, wanted, "every URL of %s has %s, which is more than you ask for",
			describeRoles(own), "for another URL with all of that", shellcmd.Format("conch access %s", r.identity)+r.urlFlags())
	case inUse && !p.covers(permanent, wanted):
		return nil, r.reject(p, holders, wanted, "%s already has a credential, which would also get %s without an end",
			describeRoles([]admin.RoleGrant{wanted}), "to give the role to all its credentials",
			shellcmd.Format("conch auth grant add %s %s", wanted.Role, r.identity)+pathFlag(wanted)+r.lifetimeFlag())
	case inUse || slices.ContainsFunc(own, func(g admin.RoleGrant) bool { return isSameGrant(g, wanted) }):
		return nil, nil // Granting a role again would remove its expiry.
	}
	return &wanted, nil
}

// requestedGrant returns the grant that the name and the flags describe.
func (r *accessRequest) requestedGrant() (admin.RoleGrant, error) {
	grant := admin.RoleGrant{Identity: r.identity, Role: cmp.Or(r.role, defaultAccessRole)}
	path := r.identity[:max(0, strings.LastIndexByte(r.identity, '/'))]
	switch under := cmp.Or(r.under, path); {
	case under == "" && r.role == "":
		return grant, app.UsageErrorf("say what %s may use: write TEAM/NAME for the names under TEAM/, or pass --role for all names",
			app.Quote(r.identity))
	case under == "":
		return grant, nil
	case r.role == monitorRole:
		return grant, app.UsageErrorf("the role %s covers the whole cluster, so give it to a name without a slash, and omit --under", r.role)
	default:
		grant.Names = "under " + under
	}
	_, err := rbac.ParseNames(grant.Names)
	return grant, err
}

// reject returns the error for a request that would give some credential more than was asked for. cause formats the identity and the
// roles. The error suggests a new identity, and the command for the user's other possible purpose.
func (r *accessRequest) reject(p policy, holders credentialHolders, wanted admin.RoleGrant, cause, roles, purpose, command string) error {
	if p.findRole(wanted.Role) == nil {
		return fmt.Errorf("role %s not found: list the roles with conch auth role ls", app.Quote(wanted.Role))
	}
	base := r.identity + "-" + wanted.Role
	if holders.isExternal(base) {
		base = strings.ReplaceAll(base, "/", "-")
	}
	name := base
	for n := 2; holders.has(name) || slices.ContainsFunc(p.grants, func(g admin.RoleGrant) bool { return g.Identity == name }); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return fmt.Errorf("%s, so nothing was changed; for a URL with only this role, run %s; %s, run %s",
		fmt.Sprintf(cause, report.Escape(r.identity), roles),
		r.inCell(shellcmd.Format("conch access %s --role=%s", name, wanted.Role))+pathFlag(wanted)+r.urlFlags(), purpose, r.inCell(command))
}

// pathFlag, lifetimeFlag and urlFlags repeat the user's settings at the end of a suggested command.
func pathFlag(g admin.RoleGrant) string {
	if path, ok := strings.CutPrefix(g.Names, "under "); ok {
		return " --under " + shellcmd.Quote(path)
	}
	return ""
}

func (r *accessRequest) lifetimeFlag() string {
	if r.lifetime == 0 {
		return ""
	}
	return " --lifetime " + shellcmd.Quote(report.ExactDuration(r.lifetime))
}

func (r *accessRequest) urlFlags() string {
	flags := r.lifetimeFlag()
	if len(r.hosts) > 0 {
		flags += " --hosts " + shellcmd.Quote(strings.Join(r.hosts, ","))
	}
	if r.noKey {
		flags += " --no-key"
	}
	return flags
}

// describeRoles names the roles of grants.
func describeRoles(grants []admin.RoleGrant) string {
	var roles []string
	for _, g := range grants {
		text := strings.TrimSpace("the role " + g.Role + " " + g.Names)
		if g.Expires != nil {
			text += " until " + g.Expires.UTC().Format("2006-01-02 15:04:05 MST")
		}
		roles = append(roles, report.Escape(text))
	}
	slices.Sort(roles)
	return strings.Join(slices.Compact(roles), " and ")
}
