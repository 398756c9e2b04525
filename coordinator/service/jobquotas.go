package service

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
)

// A team that may acquire the locks under PATH may also write any key under once/PATH, where its jobs keep their records. The node
// that takes a change of the quota of PATH therefore adds a change of a second, ordinary quota on once/PATH to the same command.

// maxMeasuredRecords limits how many job records one request reads to check that they fit their new quotas.
const maxMeasuredRecords = 100_000

// withJobQuotas makes the handler of permission changes add the changes of the quotas of job records.
func withJobQuotas(h requestHandler) requestHandler {
	prepare := h.prepare
	h.prepare = func(s *Service, c *Call, q any) (func(), *api.Error) {
		submit, e := prepare(s, c, q)
		if e != nil {
			return nil, e
		}
		op := c.request.(*machine.ChangeRights)
		if !slices.ContainsFunc(op.Changes, func(x rbac.Change) bool { return jobQuotaPath(x) != "" }) {
			return submit, nil
		}
		return func() {
			s.reads.runAfterCatchUp(c, func() { // The previous quotas may just have been set through another node.
				op.Changes = addJobQuotas(s.machine(), s.authorizer.authInfoOf(c.Caller).Identity, op.Changes)
				submit()
			})
		}, nil
	}
	return h
}

// jobQuotaPath returns once/PATH if c sets or removes the shared limits of PATH, and otherwise "".
func jobQuotaPath(c rbac.Change) string {
	q, ok := c.Item.(*rbac.Quota)
	if !ok || (!c.Remove && q.Limits == rbac.Amounts{}) {
		return ""
	}
	path, _ := rbac.JobQuotaPath(q.Of)
	return path
}

// addJobQuotas returns the changes that the identity by requests, followed by those that keep the quotas of job records in step.
// It leaves out a change that the cell would reject: the administrator of a team may change the quotas below the team's path, but
// none under once/.
func addJobQuotas(m *machine.Machine, by string, changes []rbac.Change) []rbac.Change {
	at := rbac.Moment{Now: int64(m.Now()), Millis: m.WallMillis()}
	before := m.PermissionTable()
	after, _, err := before.Change(by, at, changes)
	if err != nil {
		return changes
	}
	all, budget := slices.Clone(changes), maxMeasuredRecords
	for _, c := range changes {
		path := jobQuotaPath(c)
		isNamed := slices.ContainsFunc(all, func(x rbac.Change) bool { return x.Item.Key() == rbac.KeyQuota+path })
		if path == "" || isNamed || len(all) == rbac.MaxChanges {
			continue
		}
		of := c.Item.(*rbac.Quota).Of
		second, follows := followKeyLimits(path, before.Quota(path), keyLimitsOf(before.Quota(of)), keyLimitsOf(after.Quota(of)))
		if !follows || !recordsFit(m.Store(), second.Item.(*rbac.Quota), &budget) {
			continue
		}
		if next, _, err := after.Change(by, at, []rbac.Change{second}); err == nil {
			all, after = append(all, second), next
		}
	}
	return all
}

// followKeyLimits returns the change of the current quota of job records, which may be nil, when the key limits of their team change.
// A quota to which an administrator has given other limits does not follow.
func followKeyLimits(path string, current *rbac.Quota, from, to rbac.Amounts) (_ rbac.Change, follows bool) {
	var none rbac.Amounts
	if current == nil {
		current = &rbac.Quota{}
	}
	hasOwnLimits := (current.Limits != none && current.Limits != from) || (to == none && current.Each != none)
	return rbac.Change{Item: &rbac.Quota{Of: path, Limits: to}, Remove: to == none}, !hasOwnLimits && current.Limits != to
}

// keyLimitsOf returns only the limits on keys of a quota, which may be nil.
func keyLimitsOf(q *rbac.Quota) rbac.Amounts {
	if q == nil {
		return rbac.Amounts{}
	}
	return rbac.Amounts{rbac.StoredKeys: q.Limits[rbac.StoredKeys], rbac.KeyBytes: q.Limits[rbac.KeyBytes]}
}

// recordsFit reports whether the existing keys are within a quota, because an exceeded quota would stop the jobs. It subtracts the
// keys that it reads from budget, and returns false if that runs out.
func recordsFit(s *store.Store, q *rbac.Quota, budget *int) bool {
	if q.Limits == (rbac.Amounts{}) {
		return true
	}
	var used rbac.Amounts
	exceeds := func(r rbac.Resource) bool { return q.Limits[r] > 0 && used[r] > q.Limits[r] }
	fits := true
	s.Visit(store.Query{Key: q.Of, End: store.PrefixEnd(q.Of)}, func(r store.Record) bool {
		used[rbac.StoredKeys]++
		used[rbac.KeyBytes] += uint64(len(r.Key) + len(r.Value))
		*budget--
		fits = *budget >= 0 && !exceeds(rbac.StoredKeys) && !exceeds(rbac.KeyBytes)
		return fits
	})
	return fits
}
