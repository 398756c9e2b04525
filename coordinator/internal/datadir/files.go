package datadir

import (
	"errors"
	"path"

	"github.com/conch-lock/conch/raftnode/disk"
)

// readSmall reads at most the first 256 bytes of a file.
func readSmall(filesystem disk.FS, name string) ([]byte, error) {
	f, err := filesystem.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, min(size, 256))
	if len(b) > 0 {
		if _, err := f.ReadAt(b, 0); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// ReplaceFile replaces a file atomically and durably.
func ReplaceFile(filesystem disk.FS, name string, content []byte) error {
	f, err := filesystem.Create(name + ".new")
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	if err := filesystem.Rename(name+".new", name); err != nil {
		return err
	}
	return filesystem.SyncDir(path.Dir(name))
}
