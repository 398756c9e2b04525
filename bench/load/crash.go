package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/bench/table"
)

// Holder acquires a lock in a separate process, and returns a function that kills the process.
type Holder func(ctx context.Context, lock string, ttl time.Duration) (kill func(), err error)

// Waiter acquires a lock, and returns a function that releases the lock.
type Waiter func(ctx context.Context, lock string) (unlock func(context.Context) error, err error)

// Crash kills the holder of a lock for which a client waits, and measures the time from the kill until the waiter has the
// lock. The kill comes at a random point between two keep-alives of the holder's session. Every client library here sends
// a keep-alive after about a third of the TTL.
func Crash(ctx context.Context, hold Holder, waiter Waiter, lock string, ttl time.Duration) ([]table.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*ttl+drainTimeout)
	defer cancel()
	kill, err := hold(ctx, lock, ttl)
	if err != nil {
		return nil, err
	}
	type grant struct {
		unlock func(context.Context) error
		err    error
		when   time.Time
	}
	granted := make(chan grant, 1)
	go func() { // The goroutine ends with the grant or with ctx.
		unlock, err := waiter(ctx, lock)
		granted <- grant{unlock, err, time.Now()}
	}()
	select {
	case g := <-granted:
		kill()
		if g.err != nil {
			return nil, g.err
		}
		return nil, fmt.Errorf("the lock was granted while another process held it")
	// The waiter is now queued, and the holder is at a random point between two keep-alives.
	case <-time.After(ttl + rand.N(ttl/3)):
	case <-ctx.Done():
		kill()
		return nil, ctx.Err()
	}
	begin := time.Now()
	kill()
	g := <-granted
	if g.err != nil {
		return nil, g.err
	}
	if err := g.unlock(ctx); err != nil {
		return nil, err
	}
	row := func(measure string) table.Row {
		return table.Row{Kind: "crash", Work: "SIGKILL of a holder, shortest TTL", Measure: measure, Unit: "ms", Better: table.Less}
	}
	return []table.Sample{
		{Row: row("to the next holder knowing"), Value: toMillis(g.when.Sub(begin))},
		{Row: row("that TTL"), Value: toMillis(ttl)},
	}, nil
}
