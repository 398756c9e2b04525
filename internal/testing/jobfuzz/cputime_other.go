//go:build !unix

package jobfuzz

import "time"

// readCPUTime returns 0, so only memory is checked on this system.
func readCPUTime() time.Duration { return 0 }
