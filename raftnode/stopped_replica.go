package raftnode

import (
	"fmt"
	"io"
	"math/rand/v2"
	"path"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/disk"
)

// ReadStopped loads the newest state from the data directory of a stopped node into machine, and returns the node's identity and
// the group's members. The directory is not modified. Every entry in the log is applied, as if the node had been elected,
// including the last entries, which may not be committed. Group 0 selects the group that [Incarnations] lists for the cell.
func ReadStopped(dir string, group GroupID, cell string, machine Machine) (id Identity, members []Member, err error) {
	s, err := readStopped(dir, group, cell, machine)
	return s.Identity, s.members.members(), err
}

// StoppedReplica is a replica in the data directory of a stopped node.
type StoppedReplica struct {
	// Identity identifies the stopped node.
	Identity Identity
	// Incarnation is the entry of the replica in [Incarnations]. It is zero for the node's first group.
	Incarnation Incarnation

	dir     string
	members membership
}

// ReadStoppedReplica is [ReadStopped] for a group that [Incarnations] lists.
func ReadStoppedReplica(dir, cell string, machine Machine) (StoppedReplica, error) {
	return readStopped(dir, 0, cell, machine)
}

// Members returns the members of the replica's group.
func (s StoppedReplica) Members() []Member { return s.members.members() }

// FindIncarnation returns the replica of a cell that has data in a data directory.
func FindIncarnation(dir, cell string) (Incarnation, error) {
	return findIncarnation(disk.ReadOnly{}, dir, cell)
}

func readStopped(dir string, group GroupID, cell string, machine Machine) (s StoppedReplica, err error) {
	filesystem := disk.ReadOnly{}
	id, lock, err := LockStopped(filesystem, dir)
	s.Identity, s.dir = id, dir
	if err != nil {
		return s, err
	}
	defer lock.Close()
	self := id.Node
	if group == 0 {
		s.Incarnation, err = findIncarnation(filesystem, dir, cell)
		if err != nil {
			return s, err
		}
		group, self = s.Incarnation.Group, ReplicaID(self, s.Incarnation.Number)
	}
	r, err := NewReplica(ReplicaConfig{
		Cluster: id.Cluster, Group: group, Node: self, FS: filesystem, Dir: path.Join(dir, cellsDir, cell), HadData: true,
		Machine: machine, Rand: rand.New(rand.NewPCG(1, 2)), Logger: zerolog.Nop(), // no turn runs, so the random source has no effect
	})
	if err != nil {
		return s, err
	}
	for r.applied.index < r.log.lastIndex() {
		entries, err := r.log.Entries(r.applied.index+1, r.log.lastIndex()+1, maxApplyBytes)
		if err == nil {
			for _, e := range entries {
				if e.GetType() != raftpb.EntryNormal {
					r.changes.apply(e)
				}
			}
			_, err = r.applied.apply(entries)
		}
		if err != nil {
			return s, fmt.Errorf("raftnode: cannot read the log in %s: %w", dir, err)
		}
	}
	s.members = r.applied.members
	return s, r.log.disk.Close()
}

// LockStopped locks the data directory of a stopped node until the returned lock is closed. It fails if the node is running.
func LockStopped(filesystem disk.FS, dir string) (id Identity, lock io.Closer, err error) {
	d := &dataDir{fs: filesystem, path: dir}
	id, err = d.readIdentity()
	if err != nil {
		return id, nil, err
	}
	lock, err = filesystem.Lock(path.Join(dir, lockFile))
	if err != nil {
		return id, nil, fmt.Errorf("raftnode: cannot read data directory %s while a node is using it: %w", dir, err)
	}
	return id, lock, nil
}
