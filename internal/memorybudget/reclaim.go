package memorybudget

import (
	"slices"
	"time"
)

// Estimates of memory that the runtime cannot attribute. An error only changes how many steps a node needs, because each garbage
// collection measures the result.
const (
	// ConnectionBytes is the memory of a client connection: its buffers and goroutines.
	ConnectionBytes = 48 << 10
	// ReleasedRecordBytes is the memory of the record of a free lock or election, which stays until its last change is compacted.
	ReleasedRecordBytes = 128
)

const (
	// reclaimTargetPercent is the use to which a node returns from Tight. The distance keeps the steps few and large.
	reclaimTargetPercent = 65
	// minReclaimPercent is the smallest step that is worth taking.
	minReclaimPercent = 1
	// The consumers together keep 1/floorDivisor of the budget, and none is reduced below minFloorBytes. Watches and paged reads need
	// recent history, and a new connection is idle until its first request.
	floorDivisor  = 16
	minFloorBytes = 1 << 20

	// ReclaimTime is how long the history of a small node keeps growing before a compaction frees memory, because a running snapshot
	// pins the dropped rows. On a large node, the amount of pinned rows makes the snapshot hurry.
	ReclaimTime = time.Second

	// LargeChangeRetention is how long the history keeps a single change that exceeds the ceiling, such as a large delete. The floor
	// cannot protect the watchers of such a change, and without a time limit the deleted values would never give way.
	LargeChangeRetention = time.Minute
)

// NeedsReclaim reports whether the node is [Tight], or will be within [ReclaimTime]. growth is the bytes that writes have added to the
// history during the most recent ReclaimTime.
func (u Usage) NeedsReclaim(growth uint64) bool { return u.expecting(growth).Pressure() >= Tight }

// expecting returns the usage after the same growth again. The growth is limited, so that nothing gives way below [Moderate].
func (u Usage) expecting(growth uint64) Usage {
	return u.With(min(growth, u.percent(uint64(Tight-Moderate))))
}

// Ceiling decides whether a node frees memory. sizes has the bytes of each consumer that can give way: the history of a cell, or
// the idle connections. If ok is true, each consumer that is larger than the ceiling must shrink to it. The largest consumers thus give
// way first, and small ones lose nothing.
//
// ok is false unless [Usage.NeedsReclaim], and if the node has a shortage that shrinking all consumers to the floor would not end.
func (u Usage) Ceiling(sizes []uint64, growth uint64) (ceiling uint64, ok bool) {
	if !u.NeedsReclaim(growth) {
		return 0, false
	}
	total := bytesAbove(sizes, 0)
	floor := max(ceilingToFree(sizes, total-min(total, u.Limit/floorDivisor)), minFloorBytes)
	reclaimable := bytesAbove(sizes, floor)
	if reclaimable < u.percent(minReclaimPercent) {
		return 0, false
	}
	if u.Pressure() >= Short && u.Without(reclaimable).IsShort(true, 0) {
		return 0, false
	}
	return max(ceilingToFree(sizes, u.expecting(growth).Needed-u.percent(reclaimTargetPercent)), floor), true
}

// bytesAbove returns how many bytes are freed if all sizes are limited to ceiling.
func bytesAbove(sizes []uint64, ceiling uint64) (sum uint64) {
	for _, size := range sizes {
		sum += size - min(size, ceiling)
	}
	return sum
}

// ceilingToFree returns the highest ceiling at which limiting all sizes frees the given bytes. It is the inverse of bytesAbove,
// and returns 0 if the sizes add up to less than bytes.
func ceilingToFree(sizes []uint64, bytes uint64) uint64 {
	sorted := slices.Sorted(slices.Values(sizes))
	var sum uint64 // of the sizes from index i on
	for i, size := range slices.Backward(sorted) {
		sum += size
		ceiling := (sum - min(sum, bytes)) / uint64(len(sorted)-i)
		if i == 0 || ceiling >= sorted[i-1] {
			return ceiling
		}
	}
	return 0
}
