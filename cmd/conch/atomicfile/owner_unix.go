//go:build unix

package atomicfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives a new file the owner and group of the file that it replaces, because a node often reads its certificate through
// either. Only root can give a file away, so another user keeps just the group. That user may lack the permission for the group too,
// which is an error if the group has more access than other users.
func copyOwner(next *os.File, old fs.FileInfo) error {
	stat, ok := old.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	err := next.Chown(int(stat.Uid), int(stat.Gid))
	if err != nil {
		err = next.Chown(-1, int(stat.Gid))
	}
	groupAccess, otherAccess := (old.Mode().Perm()>>3)&0o7, old.Mode().Perm()&0o7
	if err == nil || errors.Is(err, errors.ErrUnsupported) || groupAccess&^otherAccess == 0 {
		return nil
	}
	return fmt.Errorf("cannot keep the file's group %d (%w): run the command as root or as a member of that group",
		stat.Gid, errors.Unwrap(err))
}
