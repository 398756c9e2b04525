package auth

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/sdk/admin"
)

// adviser writes the advice of conch auth report. Administrators paste that advice, and any client can cause a denial, so the suggested
// commands allow nothing outside the names of the denied requests.
type adviser struct {
	app    *app.App
	policy // also has the roles that earlier advice in the report creates
}

// advise returns the lines of advice for an identity that lacked the given rules.
func (a *adviser) advise(identity string, missing []string) (lines []string) {
	if identity == rbac.Anonymous {
		return []string{"give the client an access token from conch access NAME, or from conch auth credential create NAME"}
	}
	held := rbac.EffectivePermissionsOf(a.rulesOf(a.grantsOf(identity)...))
	var suggested []rbac.Rule
	for _, r := range parseRules(missing) {
		need := rbac.Need{Kind: r.Kind, Verb: r.Verbs, Names: r.Names}
		switch {
		case held.May(need):
			lines = append(lines, report.Escape(fmt.Sprintf("now allowed: %v", need)))
		case need.Kind == rbac.Keys && jobrecord.IsListingKey(need.Names.From):
			lines = append(lines, "not suggested, because all jobs under a path share it: the list of replicas")
		case !isLimitedToItsName(need):
			lines = append(lines, report.Escape(fmt.Sprintf("not suggested, because it concerns other clients too: %v", need)))
		default:
			suggested = append(suggested, rulesFor(need)...)
		}
	}
	lines = slices.Compact(lines)
	if len(suggested) > 0 {
		suggested = suggested[:min(len(suggested), rbac.MaxRules)] // The next report has the rest.
		lines = append(lines, "to allow it: "+a.grantCommands(identity, suggested))
	}
	return lines
}

// isLimitedToItsName reports whether a permission concerns one name or one prefix. Observing the cluster also counts, because every
// built-in role allows it.
func isLimitedToItsName(n rbac.Need) bool {
	switch {
	case n.Verb == rbac.Admin:
		return false
	case n.Kind == rbac.Cluster:
		return true
	case n.Kind == rbac.Keys && n.Names.Has(rbac.Beginning(rbac.Runs)):
		return false
	}
	parent := n.Names.From[:max(len(n.Names.From)-1, 0)] // The range of a numbered key ends in the digits 0 to 9.
	return n.Names.From != "" && (rbac.Beginning(n.Names.From).Has(n.Names) || n.Names == rbac.Range{From: parent + "0", To: parent + ":"})
}

// rulesFor returns the rules with which a client can finish the task for which it lacked a permission. A job needs its lock beside its
// record, and a holder checks its fencing token against both the lock and the election of its name.
func rulesFor(n rbac.Need) []rbac.Rule {
	if jobs, ok := n.Jobs(); ok && n.Verb == rbac.Write {
		n = rbac.Need{Kind: rbac.Locks, Verb: rbac.Acquire, Names: jobs}
	} else if ok {
		n = rbac.Need{Kind: rbac.Locks, Verb: rbac.Observe, Names: jobs}
	}
	rules := []rbac.Rule{{Kind: n.Kind, Verbs: n.Verb, Names: n.Names}}
	if n.Kind == rbac.Locks || n.Kind == rbac.Elections {
		for _, kind := range []rbac.Kind{rbac.Locks, rbac.Elections} {
			rules = append(rules, rbac.Rule{Kind: kind, Verbs: rbac.Observe, Names: n.Names})
		}
	}
	return rules
}

// grantCommands returns the commands that give an identity the rules through a new role. An existing role may have other holders, or
// rules that were taken away from this identity.
func (a *adviser) grantCommands(identity string, rules []rbac.Rule) string {
	base := fmt.Sprintf("for-%.50s", strings.ReplaceAll(identity, "/", "-"))
	role := strings.TrimSpace(base)
	for n := 2; a.findRole(role) != nil; n++ {
		role = fmt.Sprintf("%s-%d", base, n)
	}
	a.roles = append(a.roles, admin.Role{Name: role})
	define := shellcmd.Format("conch auth role set %s", role)
	for _, r := range withoutImplied(rules) {
		define += " " + shellcmd.Quote(r.String())
	}
	grant := shellcmd.Format("conch auth grant add %s %s", role, identity)
	return app.InSelectedCell(a.app, define) + " && " + app.InSelectedCell(a.app, grant)
}

// withoutImplied removes each rule that one of the other rules implies.
func withoutImplied(rules []rbac.Rule) (kept []rbac.Rule) {
	implies := func(a, b rbac.Rule) bool { return rbac.EffectivePermissionsOf([]rbac.Rule{a}).Covers([]rbac.Rule{b}) }
	for _, r := range rules {
		if !slices.ContainsFunc(kept, func(k rbac.Rule) bool { return implies(k, r) }) {
			kept = append(slices.DeleteFunc(kept, func(k rbac.Rule) bool { return implies(r, k) }), r)
		}
	}
	return kept
}
