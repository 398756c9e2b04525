package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// foreign is a folder of another user, or one below it, in which root works, as commands for a data directory do under sudo.
// That user can put links there at any time. So root leaves that user's folder through none of them, and replaces a file
// instead of emptying it. What root makes belongs to the owner of the folder that it is in: a node could not use it otherwise.
type foreign struct {
	*os.Root
	uid, gid int
}

var (
	errNotRegular = errors.New("not a regular file; as root, conch does not follow symlinks in another user's directory")
	errLeadsOut   = errors.New("as root, conch does not follow a symlink out of another user's directory: use the path that the link points to")
)

// foreignOf returns the folder that name is in, and what name is called there. It returns nil if that folder and all above
// it belong to root, and if this process is not root's.
func foreignOf(name string) (*foreign, string, error) {
	if os.Geteuid() != 0 {
		return nil, name, nil
	}
	full, err := filepath.Abs(name)
	if err != nil {
		return nil, name, err
	}
	for at := 1; ; at++ { // the folders before belong to root, and so do the links to them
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
		f, err := openForeign(full[:at], filepath.Dir(full[at+1:]))
		if err != nil {
			return nil, name, &fs.PathError{Op: "open", Path: name, Err: err}
		}
		return f, filepath.Base(full), nil
	}
}

// openForeign opens a folder below top, the topmost one of another user, without leaving top.
func openForeign(top, below string) (*foreign, error) {
	root, err := os.OpenRoot(top)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	dir, err := root.OpenRoot(below)
	if err != nil {
		if info, missing := os.Stat(filepath.Join(top, below)); missing == nil && info.IsDir() && !errors.As(err, new(syscall.Errno)) {
			return nil, errLeadsOut
		}
		return nil, err
	}
	info, err := dir.Stat(".")
	if err != nil {
		_ = dir.Close()
		return nil, err
	}
	uid, gid := ownerOf(info)
	return &foreign{dir, uid, gid}, nil
}

// create makes a new file, in place of one that may be there.
func (f *foreign) create(name string) (*os.File, error) {
	if err := f.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return f.createNew(name)
}

func (f *foreign) createNew(name string) (*os.File, error) {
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

// open opens a file that is there, and no link to another one.
func (f *foreign) open(name string) (*os.File, error) {
	info, err := f.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "open", Path: filepath.Join(f.Name(), name), Err: errNotRegular}
	}
	return f.OpenFile(name, os.O_RDWR, 0)
}

func (f *foreign) mkdir(name string) error {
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
