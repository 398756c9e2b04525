package invariants

import "github.com/conch-lock/conch/locks"

// The locks that both the simulated clients and the checkers treat specially.
const (
	// BreakableLock is the lock that operators break most often.
	BreakableLock locks.Name = "brittle"
	// ResizableSemaphore is the semaphore that operators resize. Its claims name either the initial or the current capacity.
	ResizableSemaphore locks.Name = "elastic"
)

// InitialCapacity is the capacity of every semaphore until it is resized.
const InitialCapacity = 4
