package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// An entry that every member has is never sent again, whichever member leads. A replica therefore drops such an entry from memory once
// the entry is applied, although no snapshot covers it yet. The entry remains in the write-ahead log.
//
// Only the leader knows what the members have. It tells them in the Index field of its heartbeats, which Raft does not use. Safety does
// not depend on the index: a member that needs a dropped entry after all, such as a new member, gets a new snapshot.
//
// While a member is away or behind, all replicas keep the entries that it lacks, within the limits of log_budget.go.

// dropReplicatedEntries frees the applied entries that every member has.
func (r *Replica) dropReplicatedEntries() {
	if r.leadership.role == Leader {
		r.log.replicatedIndex = r.applied.index
		r.node.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			r.log.replicatedIndex = min(r.log.replicatedIndex, p.Match)
		})
	}
	r.log.compact(min(r.log.replicatedIndex, r.applied.index))
}
