package physicalmemory

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// Bytes returns the physical memory of the machine in bytes, or 0 if it is unknown.
func Bytes(fs.FS) uint64 {
	size, _ := unix.SysctlUint64("hw.memsize")
	return size
}
