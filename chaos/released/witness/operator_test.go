package witness

import (
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// operatorOp returns a command of an operator, an administrator or a node.
func (w *entryGenerator) operatorOp() machine.Op {
	switch w.IntN(12) {
	case 0:
		return &machine.Configure{
			QuotaBytes:    uint64(w.IntN(2)) * machine.MinQuota,
			KeepRevisions: uint64(w.IntN(40)),
			KeepMillis:    uint64(w.IntN(3)) * 1000,
			Initial:       w.oneIn(2),
		}
	case 1:
		return &machine.StopGrowth{Node: []string{"", "", "n2"}[w.IntN(3)]}
	case 2:
		return &machine.RecordAudit{
			Action:  "backup",
			Kind:    rbac.Snapshots,
			Name:    w.randomIdentity(),
			Reason:  "nightly",
			Outcome: machine.Begun,
		}
	case 3:
		return &machine.Used{
			Tokens: []machine.UsedToken{{ID: w.randomCredential(), Address: "10.0.0.1"}, {ID: w.randomCredential(), Address: "10.0.0.2"}},
		}
	case 4, 5:
		o := &machine.Login{ID: w.randomCredential(), Salt: [16]byte{1}}
		if !w.oneIn(3) {
			o.Identity = w.randomIdentity()
		}
		return o
	case 6:
		if w.oneIn(6) {
			return &machine.ResetRights{ID: w.randomCredential()}
		}
	}
	o := &machine.ChangeRights{By: []string{"root", "root", "x"}[w.IntN(3)], IsLocal: !w.oneIn(6)}
	if w.machine.PermissionTable().Open(int64(w.machine.Now())) && !w.oneIn(4) { // Create the first administrator.
		o.Changes = []rbac.Change{{Item: &rbac.Credential{ID: "r", Identity: "root"}}, {Item: &rbac.Grant{To: "root", Role: "admin"}}}
	}
	for range 1 + w.IntN(3) {
		o.Changes = append(o.Changes, rbac.Change{Item: w.randomAuthItem(), Remove: w.oneIn(4)})
	}
	return o
}

// randomAuthItem returns a random record of the access control state.
func (w *entryGenerator) randomAuthItem() rbac.Item {
	of := w.randomIdentity()
	switch w.IntN(12) {
	case 0:
		return &rbac.Settings{Mode: rbac.Mode(w.IntN(3))}
	case 1:
		return &rbac.Role{
			Name:  "own",
			Rules: []rbac.Rule{{Kind: rbac.Kind(w.IntN(7)), Verbs: rbac.Verbs(1 + w.IntN(31)), Names: w.randomNameRange()}},
		}
	case 2:
		return &rbac.Identity{Name: of, Blocked: w.oneIn(2), ByCertificate: w.oneIn(3)}
	case 3:
		return &rbac.Credential{ID: w.randomCredential(), Identity: of, Expires: w.Int64N(3) * 400_000}
	case 4:
		return &rbac.Password{Identity: of, KiB: 1024, Passes: 1, Threads: 1, Salt: [16]byte{byte(1 + w.IntN(2))}}
	case 5:
		return &rbac.Issuer{Name: "k8s", URL: "https://issuer.example", Audience: "conch", Keys: `{"keys":[]}`}
	case 6:
		return &rbac.Revocation{Of: []string{of, "y/"}[w.IntN(2)], Before: w.Int64N(2) * w.millis}
	case 7, 8, 9:
		return &rbac.Grant{
			To:     []string{of, "y/"}[w.IntN(2)],
			Role:   []string{"client", "admin", "own"}[w.IntN(3)],
			Within: w.randomNameRange(),
		}
	}
	q := &rbac.Quota{Of: []string{rbac.Everybody, rbac.Anonymous, of, "y/", "k/"}[w.IntN(5)]}
	for r := rbac.OpenSessions; r <= rbac.KeyBytes; r++ {
		if w.oneIn(2) {
			q.Limits[r] = uint64(w.IntN(8))
		}
	}
	return q
}

func (w *entryGenerator) randomNameRange() rbac.Range {
	return []rbac.Range{rbac.Everything, rbac.Everything, rbac.Exactly("a"), rbac.Under("a"), rbac.Beginning("k")}[w.IntN(5)]
}

func (w *entryGenerator) randomIdentity() string {
	return []string{"x", "y/z", "y/a", "root"}[w.IntN(4)]
}

func (w *entryGenerator) randomCredential() string { return []string{"r", "l1", "l2", "c1"}[w.IntN(4)] }

// operatorName returns the name of an operator, or "".
func (w *entryGenerator) operatorName() string {
	if w.oneIn(2) {
		return "root@host"
	}
	return ""
}

// randomAuthRevision returns the revision of the permissions at which a command was authorized, usually the latest revision.
func (w *entryGenerator) randomAuthRevision() uint64 {
	newest := w.machine.PermissionTable().AuthRevision()
	if w.oneIn(12) {
		return uint64(w.IntN(int(newest) + 1))
	}
	return newest
}

// randomSender returns the sender of a command, or nil.
func (w *entryGenerator) randomSender() *machine.Sender {
	if w.oneIn(3) {
		return nil
	}
	return &machine.Sender{Identity: w.randomIdentity(), Credential: w.randomCredential(), Address: "10.0.0.1:5", Node: "n1"}
}
