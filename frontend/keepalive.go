package frontend

import (
	"sync"
	"time"
)

// KeepAliveNumbers numbers the keep-alives of clients whose protocol has no such numbers. The zero value is ready for use.
//
// A keep-alive is acknowledged by any keep-alive of its session with at least its number, so the numbers must also increase when a
// client switches nodes. They therefore follow the wall clock. A keep-alive from another node can then acknowledge a later one only
// if the time between them is less than the difference of the nodes' clocks.
type KeepAliveNumbers struct {
	mu   sync.Mutex
	last int64
}

// Next returns a number that is higher than all that it has returned before.
func (n *KeepAliveNumbers) Next() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last = max(n.last+1, time.Now().UnixMicro())
	return uint64(n.last)
}
