//go:build !linux && !darwin

package physicalmemory

// Bytes returns 0: the physical memory of the machine is unknown.
func Bytes() uint64 { return 0 }
