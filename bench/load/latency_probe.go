package load

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/conch-lock/conch/bench/system"
)

// probeAcquireInterval is the time between two acquires of the latency probe.
const probeAcquireInterval = 5 * time.Millisecond

// probeLockCount is the number of locks that the probe uses in turn, so that a hung acquire does not block a later
// acquire.
const probeLockCount = 8192

// Waits holds the acquire latencies that the latency probe has measured since the previous request.
type Waits struct {
	Times  []time.Duration `json:"times"`
	Failed string          `json:"failed"` // the error of the first failed acquire, or empty
}

// Onlook runs the latency probe until ctx ends. The clients take turns to acquire and release a lock every few
// milliseconds, even while earlier acquires are waiting, so that a slow acquire does not hide later delays. Each request
// on the channel gets a response when all acquires that began before the request have ended.
func Onlook(ctx context.Context, clients []system.Client, requests <-chan chan<- Waits) {
	var mu sync.Mutex
	var seen Waits
	var acquires sync.WaitGroup
	defer acquires.Wait()
	look := func(i int) {
		begin := time.Now()
		unlock, err := clients[i%len(clients)].Lock(ctx, fmt.Sprintf("onlooker/%d", i%probeLockCount))
		took := time.Since(begin)
		if err == nil {
			err = unlock(ctx)
		}
		mu.Lock()
		defer mu.Unlock()
		seen.Times = append(seen.Times, took)
		if err != nil && seen.Failed == "" {
			seen.Failed = err.Error()
		}
	}
	ticker := time.NewTicker(probeAcquireInterval)
	defer ticker.Stop()
	for i := 0; ; i++ {
		select {
		case <-ticker.C:
			acquires.Go(func() { look(i) })
		case answer := <-requests:
			acquires.Wait()
			answer <- seen
			seen = Waits{}
		case <-ctx.Done():
			return
		}
	}
}
