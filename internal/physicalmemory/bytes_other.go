//go:build !linux && !darwin

package physicalmemory

import "io/fs"

// Bytes returns 0: the physical memory of the machine is unknown.
func Bytes(fs.FS) uint64 { return 0 }
