package sysinfo

import (
	"context"
	"os"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/internal/physicalmemory"
)

const machineCheckInterval = 10 * time.Second

// MachineMonitor caches the size of the machine's memory. It measures on its own goroutine, because in an LXC container a user-space
// file system provides the size, and could block the event loop.
type MachineMonitor struct{ memoryBytes atomic.Uint64 }

// Run measures the machine's memory until ctx ends.
func (m *MachineMonitor) Run(ctx context.Context) {
	ticker := time.NewTicker(machineCheckInterval)
	defer ticker.Stop()
	for {
		if size := physicalmemory.Bytes(os.DirFS("/")); size != 0 {
			m.memoryBytes.Store(size)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// MemoryBytes returns the last known size of the machine's memory, or 0.
func (m *MachineMonitor) MemoryBytes() uint64 { return m.memoryBytes.Load() }
