package secretfile

import "golang.org/x/sys/unix"

// isOnReadOnlyTmpfs reports whether a file is on a tmpfs that is mounted read-only.
func isOnReadOnlyTmpfs(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.TMPFS_MAGIC && fs.Flags&unix.ST_RDONLY != 0
}
