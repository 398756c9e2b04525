package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	// lostAndFound exists in a newly created file system, so it does not count as content of a data directory.
	lostAndFound = "lost+found"
	// lockFile is locked by the process that uses a data directory.
	lockFile = "lock"
)

// partialFiles are the entries that a restore writes before it is complete, besides lockFile and [raftnode.RestoringFile].
var partialFiles = []string{datadir.CellsDir, uploadsDir, raftnode.RestoringFile + ".new"}

// Reserve marks the data directory as an unfinished restore, and calls restore. If the process dies before the restore is complete,
// no node starts in the directory, and the next restore discards the partial files. If restore fails, the directory is as empty as
// before. Every restore reserves its directory; call Reserve to protect the time in which the backup loads too.
func (cfg RestoreConfig) Reserve(restore func() error) error {
	dir := cfg.DataDir
	_, statErr := os.Lstat(dir)
	wasUnfinished, err := checkRestorable(dir)
	if err != nil {
		return err
	}
	if wasUnfinished {
		err = removePartialFiles(dir, partialFiles)
	} else {
		err = markUnfinished(dir)
	}
	if err != nil {
		return fmt.Errorf("cannot restore into %s: %w", dir, err)
	}
	err = restore()
	switch {
	case err == nil:
		return nil
	case wasUnfinished:
		return errors.Join(err, removePartialFiles(dir, partialFiles))
	}
	err = errors.Join(err, removePartialFiles(dir, slices.Concat(partialFiles, []string{lockFile, raftnode.RestoringFile})))
	if errors.Is(statErr, fs.ErrNotExist) {
		_ = os.Remove(dir) // a leftover empty directory does no harm
	}
	return err
}

// checkRestorable returns an error unless a directory is missing, is empty, or has only the files of an unfinished restore.
func checkRestorable(dir string) (unfinished bool, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	unfinished = slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == raftnode.RestoringFile })
	for _, e := range entries {
		name := e.Name()
		isPartial := name == raftnode.RestoringFile || name == lockFile || slices.Contains(partialFiles, name)
		if name != lostAndFound && !(unfinished && isPartial) {
			return false, fmt.Errorf("%w: %s contains %q; nothing was changed: use a new directory", raftnode.ErrNotEmpty, dir, name)
		}
	}
	return unfinished, nil
}

// markUnfinished creates the directory and its marker. It takes no lock, because a node would accept a directory with only a lock file.
func markUnfinished(dir string) error {
	if err := (disk.OS{}).MkdirAll(dir); err != nil {
		return err
	}
	marker, err := disk.OS{}.Create(filepath.Join(dir, raftnode.RestoringFile))
	if err != nil {
		return err
	}
	return errors.Join(marker.Close(), disk.OS{}.SyncDir(dir))
}

// removePartialFiles removes the named entries, in order, if the directory holds an unfinished restore that no process is writing.
func removePartialFiles(dir string, names []string) error {
	lock, err := disk.OS{}.Lock(filepath.Join(dir, lockFile))
	if err != nil {
		return err
	}
	defer lock.Close()
	folder, err := os.OpenRoot(dir) // symbolic links in the directory cannot redirect a restore that runs as root
	if err != nil {
		return err
	}
	defer folder.Close()
	if _, err := folder.Lstat(identityFile); err == nil {
		return nil // a restore has completed
	}
	for _, name := range names {
		if err := folder.RemoveAll(name); err != nil {
			return err
		}
	}
	return nil
}
