//go:build unix

package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// Lock implements [FS] with flock(2). The file contains the PID of the lock holder, which is used only in error messages. The
// result is also a [File], because on SMB no other descriptor can read or write a locked file.
func (OS) Lock(name string) (io.Closer, error) {
	f, writable, err := openLock(name)
	if err != nil {
		return nil, err
	}
	if err := flock(f); err != nil {
		defer f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w%s", name, ErrLocked, describeLockHolder(f))
		}
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	if err := checkNotReplaced(f, name); err != nil {
		f.Close()
		return nil, err
	}
	// Write the PID, which other processes show in their error. The lock works without the PID, so a failure such as a full disk
	// is ignored.
	if !writable {
		return newFile(f, nil)
	}
	if err := f.Truncate(0); err == nil {
		f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	return newFile(f, nil)
}

// openLock opens or creates a lock file. writable reports whether this process may modify the file; root does not modify an
// existing file in another user's directory.
func openLock(name string) (file *os.File, writable bool, err error) {
	f, inside, err := findUserDir(name)
	if err != nil {
		return nil, false, err
	}
	if f == nil {
		file, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
		return file, true, err
	}
	defer f.Close()
	file, err = f.createNew(inside)
	if errors.Is(err, fs.ErrExist) {
		file, err = f.open(inside)
		return file, false, err
	}
	return file, true, err
}

func flock(f *os.File) error {
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err != syscall.EINTR {
			return err
		}
	}
}

// checkNotReplaced returns an error if the lock file was removed or replaced between opening and locking it, because another
// process may hold the lock on the new file.
func checkNotReplaced(f *os.File, name string) error {
	mine, err := f.Stat()
	if err != nil {
		return fmt.Errorf("lock %s: %w", name, err)
	}
	named, err := os.Stat(name)
	if err != nil {
		return fmt.Errorf("lock %s: removed while it was being locked: %w", name, err)
	}
	if !os.SameFile(mine, named) {
		return fmt.Errorf("lock %s: %w: the file was replaced while it was being locked", name, ErrLocked)
	}
	return nil
}

// describeLockHolder formats the PID in the lock file for an error message, or returns "" if the PID cannot be read.
func describeLockHolder(f *os.File) string {
	buf := make([]byte, 20)
	n, _ := f.ReadAt(buf, 0)
	pid, err := strconv.Atoi(strings.TrimSpace(string(buf[:n])))
	if err != nil {
		return ""
	}
	return fmt.Sprintf(" (process %d)", pid)
}
