package sysinfo

import (
	"math"
	"runtime/metrics"

	"github.com/conch-lock/conch/internal/memorybudget"
)

// ProcessMemory returns the memory that this process uses, excluding garbage, and the memory limit of the Go runtime, in bytes.
// The runtime collects garbage as often as necessary to stay below the limit. A limit of 0 means that there is none.
func ProcessMemory() (needed, limit uint64) {
	u, _ := MeasureMemory()
	return u.Needed, u.Limit
}

// MeasureMemory is like [ProcessMemory], and also returns the number of garbage collections so far. The size of the heap dates from the
// last of them.
func MeasureMemory() (u memorybudget.Usage, collections uint64) {
	s := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/gomemlimit:bytes"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	if limit := s[1].Value.Uint64(); limit != math.MaxInt64 {
		u.Limit = limit
	}
	u.Needed = s[2].Value.Uint64() + s[3].Value.Uint64()
	for _, heap := range s[4:] {
		u.Needed -= heap.Value.Uint64()
	}
	return u, s[0].Value.Uint64()
}
