package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/conch-lock/conch/raftnode/disk"
)

// restoredFile exists in the directory of a cell from its restore or recovery until its first election. It contains the
// cluster's name, of which the rest of the data directory has only a hash.
const restoredFile = "restored"

// MarkRestored durably records that a cell in the data directory must wait for the lock holders of its predecessor. Call it before
// the cell's new state is complete, so that no crash leaves that state without the mark.
func MarkRestored(filesystem disk.FS, dir, cluster, cell string) error {
	cellDir := path.Join(dir, CellsDir, cell)
	err := filesystem.MkdirAll(cellDir)
	if err == nil {
		err = ReplaceFile(filesystem, path.Join(cellDir, restoredFile), []byte(cluster))
	}
	if err != nil {
		return fmt.Errorf("cannot mark cell %s as restored: %w", cell, err)
	}
	return nil
}

// IsRestored reports whether a cell has the mark of [MarkRestored]. A mark that cannot be read counts as present.
func IsRestored(filesystem disk.FS, dir, cell string) bool {
	_, err := readSmall(filesystem, path.Join(dir, CellsDir, cell, restoredFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// RestoredCluster returns the cluster name in the mark of [MarkRestored], or "" if the cell has no readable mark.
func RestoredCluster(filesystem disk.FS, dir, cell string) string {
	name, _ := readSmall(filesystem, path.Join(dir, CellsDir, cell, restoredFile))
	return string(name)
}

// UnmarkRestored removes the mark of [MarkRestored].
func UnmarkRestored(filesystem disk.FS, dir, cell string) error {
	cellDir := path.Join(dir, CellsDir, cell)
	if err := filesystem.Remove(path.Join(cellDir, restoredFile)); err != nil {
		return err
	}
	return filesystem.SyncDir(cellDir)
}
