package raftnode

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/raftnode/disk"
)

// Recover replaces the replica's state, and makes the replica the only member of its group. All other members count as removed,
// and so do the ids in unknown, which may have become members without this replica's knowledge. The group drops the messages of
// removed members, and never adds them again. After a crash, the replica is either unchanged or recovered.
func (s StoppedReplica) Recover(index, term uint64, state SnapshotSource, unknown []NodeID) error {
	id, lock, err := LockStopped(disk.OS{}, s.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if incarnation, err := FindIncarnation(s.dir, s.Incarnation.Cell); err != nil || id != s.Identity || incarnation != s.Incarnation {
		return fmt.Errorf("%w: %s was changed during the recovery: run the command again", ErrWrongDir, s.dir)
	}
	self := ReplicaID(id.Node, s.Incarnation.Number)
	next, err := newMembership([]Member{{ID: self, Name: id.Name}})
	if err != nil {
		return err
	}
	removed := slices.Concat(s.members.removed, unknown)
	for _, m := range s.members.nodes {
		removed = append(removed, m.ID)
	}
	slices.Sort(removed)
	next.removed = slices.DeleteFunc(slices.Compact(removed), func(other NodeID) bool { return other == self })
	cfg := RestoreConfig{
		Identity: id,
		FS:       disk.OS{},
		Dir:      s.dir,
		Group:    s.Incarnation.Group,
		Cell:     s.Incarnation.Cell,
		Index:    index,
		Term:     term,
		State:    state,
	}
	return cfg.write(next)
}

// WasRemoved reports whether the replica has applied its own removal from the group.
func (s StoppedReplica) WasRemoved() bool {
	return s.members.wasRemoved(ReplicaID(s.Identity.Node, s.Incarnation.Number))
}
