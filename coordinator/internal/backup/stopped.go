package backup

import (
	"fmt"
	"io"

	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// newOfflineCell returns a cell that can only load the data of a stopped node.
func newOfflineCell() *cell.Cell {
	return cell.New(cell.Config{
		Limits: defaultLimits(), Wall: func() int64 { return 0 },
		Send: func(raftnode.NodeID, []byte) bool { return false }, Output: func(machine.Output) {},
		Leadership: func(raftnode.NodeID) {}, Restored: func() {},
	})
}

// Administrators reads the data directory of a stopped node, and returns the identities that may change all permissions of a cell.
// A name that ends with a slash stands for all identities under that path.
func Administrators(dir, cell string) ([]string, error) {
	c := newOfflineCell()
	defer c.Machine().Close()
	var err error
	if cell == machine.DefaultCell {
		_, _, err = raftnode.ReadStopped(dir, datadir.DefaultGroup, machine.DefaultCell, c)
	} else {
		_, err = raftnode.ReadStoppedReplica(dir, cell, c)
	}
	if err != nil {
		return nil, err
	}
	return c.Machine().PermissionTable().Administrators(), nil
}

// checkCluster returns an error unless a data directory belongs to the named cluster.
func checkCluster(id raftnode.Identity, dir, cluster string) error {
	if id.Cluster != datadir.ClusterID(cluster) {
		return fmt.Errorf("%s does not belong to cluster %q: pass the same --cluster as for conch serve", dir, cluster)
	}
	return nil
}

// BackupStoppedAndList writes a backup of a cell from the data directory of a stopped node, without changing the directory. It
// returns the other cells that the backup lists (see [Backup.OtherCells]).
func BackupStoppedAndList(dir, cluster, name string, out io.Writer) (others []string, err error) {
	var group raftnode.GroupID
	if name == machine.DefaultCell {
		group = datadir.DefaultGroup
	}
	c := newOfflineCell()
	defer c.Machine().Close()
	id, _, err := raftnode.ReadStopped(dir, group, name, c)
	if err != nil {
		return nil, err
	}
	if err := checkCluster(id, dir, cluster); err != nil {
		return nil, err
	}
	m := c.Machine()
	info := Describe(m, cluster, name, id.Name)
	info.Stale = true
	return cellNames(m.Directory()), writeBackup(m, info, out)
}

// writeBackup writes a backup file from a state machine that no other goroutine uses.
func writeBackup(m *machine.Machine, info BackupInfo, out io.Writer) error {
	w, err := newBackupWriter(out, info, lineage.Of(m))
	if err != nil {
		return err
	}
	state := m.SnapshotForBackup()
	defer state.Close()
	var piece []byte
	for done := false; !done; {
		piece, done = state.Next(piece)
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return w.Close()
}
