// Package sysinfo measures the memory and the disk space that are available to a node.
package sysinfo

import (
	"context"
	"sync/atomic"
	"time"
)

const diskCheckInterval = 10 * time.Second

// DiskMonitor caches the size and free space of a file system. It measures on its own goroutine, because a hanging disk would
// block the event loop.
type DiskMonitor struct {
	total, free atomic.Uint64
	claimed     atomic.Int64 // the sum of all claims
}

// DiskClaim is the data size of one user of a disk. The zero value claims nothing. It is safe for concurrent use.
type DiskClaim struct{ bytes atomic.Int64 }

// Share sets a claim to the given size, and returns its part of the free space, in proportion to all claims.
func (d *DiskMonitor) Share(claim *DiskClaim, size int64) uint64 {
	claimed := d.claimed.Add(size - claim.bytes.Swap(size))
	return uint64(float64(d.free.Load()) * float64(size) / float64(max(claimed, size, 1)))
}

// Run measures the file system that contains dir until ctx ends.
func (d *DiskMonitor) Run(ctx context.Context, dir string) {
	ticker := time.NewTicker(diskCheckInterval)
	defer ticker.Stop()
	for {
		total, free := DiskSpace(dir)
		d.total.Store(total)
		d.free.Store(free)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// Space returns the last measured size and free space in bytes. Both are 0 if they are unknown.
func (d *DiskMonitor) Space() (total, free uint64) { return d.total.Load(), d.free.Load() }
