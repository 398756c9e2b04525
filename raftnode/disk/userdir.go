package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// userDir is a directory in another user's tree in which root works, as when a command for a data directory runs under sudo.
// That user can create symlinks there at any time. So root follows no symlink out of the user's tree, and replaces a file
// instead of truncating it. Files that root creates belong to the directory's owner, because the node could not use them
// otherwise.
type userDir struct {
	*os.Root
	uid, gid int
}

var (
	errNotRegular     = errors.New("not a regular file; as root, conch does not follow symlinks in another user's directory")
	errSymlinkEscapes = errors.New(
		"as root, conch does not follow a symlink out of another user's directory: use the path that the link points to")
)

// findUserDir opens the directory that contains name, and returns it with the file's base name. It returns a nil directory if
// this process does not run as root, or if that directory and all its parents belong to root.
func findUserDir(name string) (*userDir, string, error) {
	if os.Geteuid() != 0 {
		return nil, name, nil
	}
	full, err := filepath.Abs(name)
	if err != nil {
		return nil, name, err
	}
	for at := 1; ; at++ { // all earlier path components belong to root, and so do any symlinks to them
		slash := strings.IndexByte(full[at:], filepath.Separator)
		if slash < 0 {
			return nil, name, nil
		}
		at += slash
		info, err := os.Stat(full[:at])
		if err != nil {
			return nil, name, &fs.PathError{Op: "open", Path: name, Err: errors.Unwrap(err)}
		}
		if uid, _ := ownerOf(info); uid == 0 {
			continue
		}
		f, err := openUserDir(full[:at], filepath.Dir(full[at+1:]))
		if err != nil {
			return nil, name, &fs.PathError{Op: "open", Path: name, Err: err}
		}
		return f, filepath.Base(full), nil
	}
}

// openUserDir opens the subdirectory below of top, without following symlinks out of top. top is the highest directory in the
// path that root does not own.
func openUserDir(top, below string) (*userDir, error) {
	root, err := os.OpenRoot(top)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	dir, err := root.OpenRoot(below)
	if err != nil {
		if info, missing := os.Stat(filepath.Join(top, below)); missing == nil && info.IsDir() && !errors.As(err, new(syscall.Errno)) {
			return nil, errSymlinkEscapes
		}
		return nil, err
	}
	info, err := dir.Stat(".")
	if err != nil {
		_ = dir.Close()
		return nil, err
	}
	uid, gid := ownerOf(info)
	return &userDir{dir, uid, gid}, nil
}

// create creates a new file, removing any existing file with that name.
func (f *userDir) create(name string) (*os.File, error) {
	if err := f.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return f.createNew(name)
}

func (f *userDir) createNew(name string) (*os.File, error) {
	file, err := f.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := file.Chown(f.uid, f.gid); err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}

// open opens an existing regular file, and rejects symlinks.
func (f *userDir) open(name string) (*os.File, error) {
	info, err := f.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "open", Path: filepath.Join(f.Name(), name), Err: errNotRegular}
	}
	return f.OpenFile(name, os.O_RDWR, 0)
}

func (f *userDir) mkdir(name string) error {
	if err := f.Mkdir(name, 0o700); err != nil {
		return err
	}
	made, err := f.Open(name)
	if err != nil {
		return err
	}
	defer made.Close()
	return made.Chown(f.uid, f.gid)
}
