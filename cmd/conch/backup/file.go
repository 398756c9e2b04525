package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/conch-lock/conch/raftnode/disk"
)

// Getter writes a backup to out.
type Getter func(out io.Writer) (Backup, error)

// Save writes a backup to a file, and syncs it to disk. An existing file is replaced atomically, or left unchanged if Save
// fails. A backup whose data the new one does not continue is moved aside first: see [Backup.EarlierFile].
func Save(get Getter, file string) (Backup, error) {
	file, err := resolveTargetFile(file)
	if err != nil {
		return Backup{}, err
	}
	dir, name := filepath.Split(file)
	return writeAtomically(get, file, filepath.Clean(dir), "."+name+".*.part", func(Backup) string { return name })
}

// writeAtomically writes a backup to a temporary file in dir, and renames the file to the name that named returns. pattern is
// the temporary file's name pattern, and to is the path that errors show.
func writeAtomically(get Getter, to, dir, pattern string, named func(Backup) string) (Backup, error) {
	wrap := func(err error) error {
		if err == nil {
			return nil
		}
		return &writeError{to, err}
	}
	f, err := os.CreateTemp(dir, pattern)
	if err != nil {
		return Backup{}, wrap(err)
	}
	b, err := get(f)
	if unwritten := (*writeError)(nil); errors.As(err, &unwritten) {
		err = wrap(unwritten.err)
	} else if err == nil {
		err = wrap(f.Sync())
	}
	err = errors.Join(err, wrap(f.Close()))
	if err == nil {
		b.File = filepath.Join(dir, named(b))
		b.EarlierFile, err = replaceFile(b, f.Name())
		err = wrap(err)
	}
	if err != nil {
		return Backup{}, errors.Join(err, os.Remove(f.Name()))
	}
	return b, wrap(syncDir(dir))
}

// syncDir makes a rename in dir durable, where that is possible. Windows rejects syncing a directory, and so do some network file
// systems, such as SMB shares.
func syncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	if err := (disk.OS{}).SyncDir(dir); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// resolveTargetFile follows symbolic links to the file that a backup should replace. It rejects anything but a regular file, so
// that a device is never replaced.
func resolveTargetFile(name string) (string, error) {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		link, err := os.Readlink(name)
		if err != nil {
			return name, nil // the file does not exist yet, and is not a dangling link
		}
		if !filepath.IsAbs(link) {
			link = filepath.Join(filepath.Dir(name), link)
		}
		return resolveTargetFile(link) // a link cycle cannot recurse forever, because Stat fails with a different error
	case err != nil:
		return "", &writeError{name, err}
	case !info.Mode().IsRegular():
		return "", fmt.Errorf("%s is not a regular file", name)
	}
	return filepath.EvalSymlinks(name)
}
