package backup

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// ReadCellSurvivor is [ReadSurvivor] for any cell that the node hosts. Recovering a cell other than the default cell changes no
// other cell, and does not need a quorum of the default cell:
//
//  1. [Survivor.Recover] makes the replica the only member of its cell, and marks all other replicas as removed.
//  2. After the node has started, the replica becomes the leader, and reports the removed members to the directory.
//  3. Their nodes delete the old replicas, at the latest when they start, and get new replicas with the recovered state.
func ReadCellSurvivor(cfg RestoreConfig, cell string) (*Survivor, error) {
	first, err := ReadSurvivor(cfg)
	if err != nil || cell == machine.DefaultCell {
		return first, err
	}
	directory := first.machine.Directory()
	first.machine.Close()
	c := newOfflineCell()
	replica, err := raftnode.ReadStoppedReplica(cfg.DataDir, cell, c)
	row := directory.Find(uint64(replica.Incarnation.Group))
	if err == nil {
		err = checkSurvivor(replica, row)
	}
	if err != nil {
		c.Machine().Close()
		return nil, err
	}
	info := Describe(c.Machine(), first.cfg.Cluster, cell, first.id.Name)
	s := &Survivor{Backup: &Backup{BackupInfo: info, machine: c.Machine()}, cfg: first.cfg, id: first.id, replica: replica}
	s.Stale, s.members = true, first.members
	s.computeStats()
	s.setMembers(replica.Members())
	if row != nil {
		for _, seat := range slices.Concat(row.Wanted, row.Leaving, row.Left) {
			s.knownReplicas = append(s.knownReplicas, raftnode.ReplicaID(raftnode.NodeID(seat.Node), seat.Incarnation))
		}
	}
	return s, nil
}

// checkSurvivor rejects a replica that its node would not start. row is nil if the node's directory does not list the cell.
func checkSurvivor(r raftnode.StoppedReplica, row *machine.CellRow) error {
	isReplica := func(s machine.Seat) bool { return s.Incarnation == r.Incarnation.Number }
	switch {
	case row != nil && row.Ended:
		return fmt.Errorf("cell %s was deleted: restore it from a backup with conch cells create --from", r.Incarnation.Cell)
	case r.WasRemoved() || (row != nil && slices.ContainsFunc(row.Left, isReplica)):
		return fmt.Errorf("cell %s was moved off %s: recover it on one of its current nodes", r.Incarnation.Cell, r.Identity.Name)
	case r.Incarnation.Differs != 0:
		return fmt.Errorf(
			"the replica of cell %s on %s diverged from the others at entry %d: recover the cell on another node, or restore a backup",
			r.Incarnation.Cell, r.Identity.Name, r.Incarnation.Differs)
	}
	return nil
}
