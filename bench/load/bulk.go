package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	bulkSessions          = 1000 // the number of sessions that divide all locks, or share one lock
	bulkClients           = 256  // the number of clients with a connection each
	webUITabs             = 5    // the number of open web UI tabs
	webUIChangesPerSecond = 1000 // lock changes per second while the tabs are open
)

// Crowd is the configuration of the workload that measures how much bulk operations delay other clients.
type Crowd struct {
	Cluster system.Cluster
	Locks   int // the most locks that are held at the same time
	// Rest is the pause before each operation, which lets the setup finish. The baseline latency is then measured for the
	// same time.
	Rest time.Duration
	// Dial connects clients that share a connection. DialEach connects clients with a connection each.
	Dial, DialEach func(ctx context.Context, clients int) (*system.Fleet, error)
	// Waits returns the acquire latencies that a probe in another process has measured since the previous call.
	Waits func(ctx context.Context) (Waits, error)

	state   system.Operated
	samples []table.Sample
}

// Run runs the bulk operations in order. During each operation, Run measures the latency of other clients and counts
// leader elections. The first operation does nothing, and serves as the baseline.
func (c *Crowd) Run(ctx context.Context, t Timing) ([]table.Sample, error) {
	state, ok := c.Cluster.(system.Operated)
	if !ok {
		return nil, system.ErrNotOffered
	}
	c.state = state
	err := c.measureDuring(ctx, "nothing", func(ctx context.Context) error { return sleepOrFail(ctx, t.Length, nil) })
	for _, part := range []func(context.Context, Timing) error{
		c.measureOpenSessions, c.measureLargeSessionClose, c.measureWebUI, c.measureSharedLock,
		c.measureManyConnections, c.measureMassSessionClose,
	} {
		if err == nil {
			err = part(ctx, t)
		}
	}
	return c.samples, err
}

// measureDuring measures the probe's latency while do runs, and also just before, because the speed of a shared machine
// varies.
func (c *Crowd) measureDuring(ctx context.Context, work string, do func(context.Context) error) error {
	var idle Waits
	for range 2 {
		err := sleepOrFail(ctx, c.Rest, nil)
		if err == nil {
			idle, err = c.Waits(ctx)
		}
		if err != nil {
			return err
		}
	}
	before, err := c.state.Term(ctx)
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := do(ctx); err != nil {
		return fmt.Errorf("%s: %w", work, err)
	}
	took := time.Since(begin)
	waits, err := c.Waits(ctx)
	if err == nil && waits.Failed != "" {
		err = errors.New(waits.Failed)
	}
	if err != nil {
		return fmt.Errorf("an onlooker, %s: %w", work, err)
	}
	after, err := c.state.Term(ctx)
	if err != nil {
		return err
	}
	slices.Sort(waits.Times)
	slices.Sort(idle.Times)
	add := func(measure, unit string, value float64) {
		row := table.Row{Kind: "crowd", Work: work, Measure: measure, Unit: unit, Better: table.Less}
		c.samples = append(c.samples, table.Sample{Row: row, Value: value})
	}
	add("others wait just before, median", "ms", table.Quantile(idle.Times, 0.5))
	add("others wait just before, longest", "ms", table.Quantile(idle.Times, 1))
	add("others wait, median", "ms", table.Quantile(waits.Times, 0.5))
	add("others wait, 99 %", "ms", table.Quantile(waits.Times, 0.99))
	add("others wait, longest", "ms", table.Quantile(waits.Times, 1))
	add("elections", "", float64(after-before))
	add("it takes", "s", took.Seconds())
	return nil
}

// measureOpenSessions measures the opening of many sessions. Closing the sessions is not measured.
func (c *Crowd) measureOpenSessions(ctx context.Context, _ Timing) error {
	for _, n := range []int{c.Locks / 100, c.Locks / 10} {
		var fleet *system.Fleet
		err := c.measureDuring(ctx, formatCount(n, "session")+" are opened", func(ctx context.Context) (err error) {
			fleet, err = c.Dial(ctx, n)
			return err
		})
		if fleet != nil {
			fleet.Close()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// measureLargeSessionClose closes sessions that hold many locks, one session at a time. The state is hashed before the
// last session closes, and the history is compacted afterwards.
func (c *Crowd) measureLargeSessionClose(ctx context.Context, t Timing) error {
	for _, n := range []int{c.Locks / 100, 3 * c.Locks / 100, c.Locks / 10} {
		fleet, err := c.Dial(ctx, 1)
		if err != nil {
			return err
		}
		if err := acquireAndHold(ctx, fleet.Clients, n); err != nil {
			fleet.Close()
			return err
		}
		if n == c.Locks/10 {
			if err := c.measureDuring(ctx, "the state is hashed, with "+formatCount(n, "lock"), c.state.Hash); err != nil {
				fleet.Close()
				return err
			}
		}
		if err := c.measureDuring(ctx, "one session with "+formatCount(n, "lock")+" ends", c.closeSessionsFunc(fleet)); err != nil {
			return err
		}
	}
	return c.measureDuring(ctx, "the history is compacted", func(ctx context.Context) error {
		if err := c.state.Compact(ctx); err != nil {
			return err
		}
		return sleepOrFail(ctx, t.Length, nil) // The servers free the memory in the background.
	})
}

// measureWebUI opens web UI tabs that list many locks, while other locks are acquired and released at a steady rate.
func (c *Crowd) measureWebUI(ctx context.Context, t Timing) error {
	const workers = 20
	fleet, err := c.Dial(ctx, workers)
	if err != nil {
		return err
	}
	err = acquireAndHold(ctx, fleet.Clients, c.Locks/10)
	if err == nil {
		work := fmt.Sprintf("%s of the page show %s, and %s change each second",
			formatCount(webUITabs, "tab"), formatCount(c.Locks/10, "lock"), table.Whole(webUIChangesPerSecond))
		err = c.measureDuring(ctx, work, func(ctx context.Context) error {
			open, stop := context.WithTimeout(ctx, t.Length)
			defer stop()
			return system.Parallel(ctx, webUITabs+workers, webUITabs+workers, func(ctx context.Context, i int) error {
				if i >= workers {
					return c.state.Show(open)
				}
				return cycleLockPeriodically(ctx, open.Done(), fleet.Clients[i], fmt.Sprint("changing/", i),
					2*workers*time.Second/webUIChangesPerSecond)
			})
		})
	}
	return errors.Join(err, c.closeSessionsFunc(fleet)(ctx))
}

// cycleLockPeriodically acquires and releases a lock at each tick, until done is closed.
func cycleLockPeriodically(ctx context.Context, done <-chan struct{}, client system.Client, name string, every time.Duration) error {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		unlock, err := client.Lock(ctx, name)
		if err == nil {
			err = unlock(ctx)
		}
		if err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-done:
			return nil
		}
	}
}

// measureSharedLock has a client acquire and release a shared lock that many other sessions hold.
func (c *Crowd) measureSharedLock(ctx context.Context, t Timing) error {
	fleet, err := c.Dial(ctx, bulkSessions+1)
	if err != nil {
		return err
	}
	defer fleet.Close()
	share := func(ctx context.Context, i int) (func(context.Context) error, error) {
		s, ok := fleet.Clients[i].(system.Sharer)
		if !ok {
			return nil, system.ErrNotOffered
		}
		return s.Share(ctx, "shared")
	}
	err = system.Parallel(ctx, bulkSessions, scaleWorkers, func(ctx context.Context, i int) error {
		_, err := share(ctx, i)
		return err
	})
	if err != nil {
		return err
	}
	return c.measureDuring(ctx, fmt.Sprintf("%s hold a lock, another takes and releases it", formatCount(bulkSessions, "session")),
		func(ctx context.Context) error {
			for end := time.Now().Add(t.Length); time.Now().Before(end); {
				unlock, err := share(ctx, bulkSessions)
				if err == nil {
					err = unlock(ctx)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
}

// measureManyConnections has clients with a connection each acquire and release locks.
func (c *Crowd) measureManyConnections(ctx context.Context, t Timing) error {
	fleet, err := c.DialEach(ctx, bulkClients)
	if err != nil {
		return err
	}
	defer fleet.Close()
	return c.measureDuring(ctx, formatCount(bulkClients, "connection")+" take and release locks", func(ctx context.Context) error {
		_, err := Cycles(ctx, t, c.Cluster, fleet.Clients)
		return err
	})
}

// measureMassSessionClose has many sessions hold all locks, lists the locks, and closes the sessions together.
func (c *Crowd) measureMassSessionClose(ctx context.Context, _ Timing) error {
	fleet, err := c.Dial(ctx, bulkSessions)
	if err != nil {
		return err
	}
	err = acquireAndHold(ctx, fleet.Clients, c.Locks)
	if err == nil {
		err = c.measureDuring(ctx, formatCount(c.Locks, "lock")+" are listed", c.state.List)
	}
	if err != nil {
		fleet.Close()
		return err
	}
	return c.measureDuring(ctx, fmt.Sprintf("%s with %s end", formatCount(bulkSessions, "session"), formatCount(c.Locks, "lock")),
		c.closeSessionsFunc(fleet))
}

// closeSessionsFunc returns a function that closes the sessions of a fleet, and waits until all their locks are free.
func (c *Crowd) closeSessionsFunc(fleet *system.Fleet) func(context.Context) error {
	return func(ctx context.Context) error {
		fleet.Close()
		return system.Until(ctx, func(ctx context.Context) error {
			held, err := c.state.Held(ctx)
			if err == nil && held > probeLockCount/100 {
				err = fmt.Errorf("%d locks are still held", held)
			}
			return err
		})
	}
}
