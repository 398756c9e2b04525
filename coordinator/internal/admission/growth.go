package admission

import (
	"context"

	"github.com/conch-lock/conch/internal/memorybudget"
)

// MemoryMeter measures the memory of the node. All of its users share one rate limit for garbage collections.
type MemoryMeter interface {
	// Measure collects garbage if the rate limit allows that, and returns the memory use. current is false if the use dates from an
	// earlier collection.
	Measure() (u memorybudget.Usage, current bool)
	// AwaitMeasurement waits for the next collection that the rate limit allows, or until ctx ends, and returns the memory use.
	AwaitMeasurement(ctx context.Context) memorybudget.Usage
}

// growthLimit is the size up to which a response that is held in memory whole may grow.
type growthLimit struct {
	bytes    int
	measured bool // the meter has been asked
	final    bool // bytes comes from a collection during this response
}

// MayGrowTo reports whether the node has the memory for a response that has grown to size bytes, and otherwise returns the limit. Only
// the goroutine that builds the response may call it.
//
// The node's memory figures date from the last garbage collection. They are too low after a burst of writes, and too high after a large
// response. A response therefore gets better figures as it grows, and is rejected only by a current measurement.
func (r *Reservation) MayGrowTo(ctx context.Context, size int, meter MemoryMeter) (ok bool, limit int) {
	g := &r.growth
	// 1. A small response fits even if most of the spare memory is gone.
	if !g.measured {
		g.bytes = r.Budget.Memory().SurelySpare()
	}
	// 2. A larger response uses a collection that is at most a second old.
	if size > g.bytes && !g.measured {
		u, current := meter.Measure()
		if current {
			u = u.Without(uint64(size))
		}
		*g = growthLimit{bytes: u.Spare(), measured: true, final: current}
	}
	// 3. Before it is rejected, the response waits for a collection of its own.
	if size > g.bytes && !g.final {
		g.bytes, g.final = meter.AwaitMeasurement(ctx).Without(uint64(size)).Spare(), true
	}
	return size <= g.bytes, g.bytes
}
