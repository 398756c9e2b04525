package physicalmemory

import (
	"io/fs"
	"strconv"
	"strings"
)

// Bytes returns the physical memory of the machine in bytes, or 0 if it is unknown. root is the root file system.
//
// An LXC container shows its memory only in /proc/meminfo. There, sysinfo(2) reports the memory of the host.
func Bytes(root fs.FS) uint64 {
	text, err := fs.ReadFile(root, "proc/meminfo")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) != 3 || fields[0] != "MemTotal:" || fields[2] != "kB" {
			continue
		}
		if kib, err := strconv.ParseUint(fields[1], 10, 53); err == nil { // With 53 bits, the result fits into an int64.
			return kib << 10
		}
	}
	return 0
}
