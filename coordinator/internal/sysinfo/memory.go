package sysinfo

import (
	"math"
	"runtime/metrics"
)

// ProcessMemory returns the memory that this process uses, excluding garbage, and the memory limit of the Go runtime, in bytes.
// The runtime collects garbage as often as necessary to stay below the limit. A limit of 0 means that there is none.
func ProcessMemory() (needed, limit uint64) {
	s := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	limit = s[0].Value.Uint64()
	if limit == math.MaxInt64 {
		limit = 0
	}
	needed = s[1].Value.Uint64() + s[2].Value.Uint64()
	for _, heap := range s[3:] {
		needed -= heap.Value.Uint64()
	}
	return needed, limit
}
