package warnings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode"
)

// Regrowth notices that a restored or recovered cluster has not got its nodes back. It reads each event of the audit log once. The
// zero value is ready to use.
type Regrowth struct {
	lastKey    string // the key of the last audit event that was read
	isRestored bool
	// removals names the members that an operator has asked to remove since the restore. If one of them is gone, the operator has
	// chosen the cluster's size. The event's outcome proves nothing, because a node that removes itself cannot record its success.
	removals []string
}

// Warnings returns a warning if the default cell, whose state is m, was restored and has fewer members than the node's configuration
// lists. The warning makes the cluster unhealthy only if the cluster is too small to survive a failure.
func (r *Regrowth) Warnings(m *machine.Machine, listed []string, members []raftnode.Member) []Warning {
	var names []string
	for _, member := range members {
		names = append(names, member.Name)
	}
	names = slices.Compact(slices.Sorted(slices.Values(names))) // a node and its replacement have the same name
	if len(names) >= len(listed) {
		return nil
	}
	m.Audit(r.lastKey, r.read)
	isAbsent := func(name string) bool { return !slices.Contains(names, name) }
	if !r.isRestored || slices.ContainsFunc(r.removals, isAbsent) {
		return nil
	}
	kind := "initial-cluster"
	if len(names) < health.MinTolerantVoters {
		kind = health.KindVote
	}
	missing := slices.DeleteFunc(slices.Clone(listed), func(name string) bool { return !isAbsent(name) })
	return []Warning{{Kind: kind, Text: fmt.Sprintf(
		"since its restore or recovery, the cluster has only %d of the %d nodes in initial-cluster: "+
			"add %s with conch join or conch members add, or shorten that setting and restart the node",
		len(names), len(listed), strings.Join(missing, ", "))}}
}

func (r *Regrowth) read(key string, e *machine.AuditEvent) bool {
	r.lastKey = strings.Clone(key)
	name, isMember := strings.CutPrefix(e.Name, "member ")
	switch {
	case e.Action == machine.ActionRestore:
		r.isRestored, r.removals = true, nil
	case e.Action == machine.ActionRemove && e.Kind == rbac.Cluster && isMember && !slices.Contains(r.removals, name):
		r.removals = append(r.removals, strings.Clone(name))
	}
	return true
}
