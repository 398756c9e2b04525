// Package atomicfile writes files so that a reader, or the next start after a crash, finds either the old or the new contents.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Replace replaces the contents of an existing file, and keeps its permissions, owner and group.
func Replace(file string, content []byte) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	return Write(file, content, func(next *os.File) error { return errors.Join(copyOwner(next, info), next.Chmod(info.Mode().Perm())) })
}

// Write creates or replaces a file. Only its owner can read the file, unless setAccess changes that before the file gets its name.
func Write(file string, content []byte, setAccess func(*os.File) error) error {
	next, err := os.CreateTemp(filepath.Dir(file), ".new-")
	if err != nil {
		return err
	}
	_, err = next.Write(content)
	err = errors.Join(err, setAccess(next), next.Sync(), next.Close())
	if err == nil {
		err = os.Rename(next.Name(), file)
	}
	if err != nil {
		_ = os.Remove(next.Name()) // the original error is more useful
	}
	return err
}
