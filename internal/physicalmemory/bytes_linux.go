package physicalmemory

import "golang.org/x/sys/unix"

// Bytes returns the physical memory of the machine in bytes, or 0 if it is unknown.
func Bytes() uint64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return uint64(info.Totalram) * uint64(info.Unit)
}
