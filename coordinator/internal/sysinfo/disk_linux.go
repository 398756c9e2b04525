package sysinfo

import "golang.org/x/sys/unix"

// blockBytes returns the unit of the block counts. On Linux, Bsize is only the preferred size of a transfer, and can be far larger.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Frsize) }
