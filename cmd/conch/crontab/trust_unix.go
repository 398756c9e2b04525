//go:build unix

package crontab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/internal/shellcmd"
)

// maxLinks limits the symbolic links in one path.
const maxLinks = 40

// checkTrusted returns an error if anyone but root and this process's user can change what a path leads to. Checking the file alone is
// not enough: whoever can write a directory on the way can put a link there, and users control the text of some files that root owns.
func checkTrusted(path string) error {
	if !filepath.IsAbs(path) {
		workingDir, err := syscall.Getwd()
		if err != nil {
			return err
		}
		path = workingDir + "/" + path
	}
	dir, links := "/", 0 // dir contains no link
	for names := strings.Split(path, "/"); len(names) > 0; {
		next := filepath.Join(dir, names[0])
		names = names[1:]
		info, err := os.Lstat(next)
		if err != nil {
			return err
		}
		if err := checkWriters(next, info); err != nil {
			return err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			dir = next
			continue
		}
		target, err := os.Readlink(next)
		if err != nil {
			return err
		}
		links++
		if links > maxLinks {
			return syscall.ELOOP
		}
		if filepath.IsAbs(target) {
			dir = "/"
		}
		names = append(strings.Split(target, "/"), names...)
	}
	return nil
}

// checkWriters is checkTrusted for one file, directory or link.
func checkWriters(path string, info fs.FileInfo) error {
	const consequence = "who could then run commands as any user"
	mode := info.Mode()
	switch owner := info.Sys().(*syscall.Stat_t).Uid; {
	case owner != 0 && int64(owner) != int64(os.Geteuid()):
		return fmt.Errorf("%s belongs to user %d, %s: keep the crontab in files and directories of root", path, owner, consequence)
	case mode&fs.ModeSymlink != 0, mode.Perm()&0o022 == 0:
	case mode.IsDir() && mode&fs.ModeSticky != 0: // Others cannot replace a trusted entry, as in /tmp.
	case mode.IsDir() && errors.Is(unix.Access(path, unix.W_OK), unix.EROFS): // The directory of a ConfigMap has the mode 777.
	default:
		return fmt.Errorf("%s is writable by other users, %s: run %s", path, consequence, shellcmd.Format("chmod go-w %s", path))
	}
	return nil
}

func processExists(pid int) bool { return !errors.Is(unix.Kill(pid, 0), unix.ESRCH) }
