package sysinfo

import "golang.org/x/sys/unix"

// blockBytes returns the unit of the block counts.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }
