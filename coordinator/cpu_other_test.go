//go:build !unix

package coordinator

import "time"

// cpuTime estimates the CPU time of this process, as if two CPUs were fully used.
func cpuTime() time.Duration { return 2 * time.Since(cpuBegan) }

var cpuBegan = time.Now()
