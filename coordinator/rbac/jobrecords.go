package rbac

import "strings"

// Runs is the key prefix of the run records of periodic jobs: the job with the lock NAME stores its record at once/NAME.
const Runs = "once/"

// EffectivePermissions returns the permissions that a node applies to an identity's requests. They extend [Table.PermissionsOf], so that
// permission on a lock also covers the run record of the job with that name. The state machine uses Of instead, because an access control
// change must have the same outcome on nodes of all versions.
func (t *Table) EffectivePermissions(identity string) *Permissions {
	return EffectivePermissionsOf(t.RulesOf(identity))
}

// EffectivePermissionsOf is like [Table.EffectivePermissions] for an identity with the given rules.
func EffectivePermissionsOf(rules []Rule) *Permissions {
	for _, r := range rules[:len(rules):len(rules)] {
		if r.Kind != Locks {
			continue
		}
		names := Beginning(Runs)
		names.From += r.Names.From
		if r.Names.To != "" {
			names.To = Runs + r.Names.To
		}
		if r.Verbs&Acquire != 0 {
			rules = append(rules, Rule{Keys, Read | Write, names})
		} else if r.Verbs&Observe != 0 {
			rules = append(rules, Rule{Keys, Read, names})
		}
	}
	return newHeld(rules)
}

// ReadableJobs returns the names of the jobs whose records the permissions allow to read, as sorted ranges that do not overlap.
func (h *Permissions) ReadableJobs() (jobs []Range) {
	for _, x := range h.allowed[Keys] {
		for _, keys := range x.ranges {
			if records, ok := keys.intersect(Beginning(Runs)); ok && x.verb == Read {
				jobs = append(jobs, jobNamesOf(records))
			}
		}
	}
	return jobs
}

// JobQuotaPath returns the path that contains the records of the jobs under a quota's path. It returns false if the quota needs no
// second one: a single identity has no key limits, the root path covers all keys, and a path under Runs covers records itself.
func JobQuotaPath(path string) (string, bool) {
	if path == Everybody || !strings.HasSuffix(path, "/") || strings.HasPrefix(path, Runs) {
		return "", false
	}
	return Runs + path, true
}
