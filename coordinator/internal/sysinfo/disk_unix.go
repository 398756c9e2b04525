//go:build linux || darwin

package sysinfo

import "golang.org/x/sys/unix"

// DiskSpace returns the size of the file system that contains dir, and the space that this process may still use, in bytes.
// Both are 0 after an error.
func DiskSpace(dir string) (total, free uint64) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return 0, 0
	}
	return spaceOf(&s)
}

func spaceOf(s *unix.Statfs_t) (total, free uint64) {
	return s.Blocks * blockBytes(s), s.Bavail * blockBytes(s)
}
