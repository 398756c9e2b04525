package run

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// workerHealth runs --health-cmd for a worker with shards. There is one check for the whole worker, not one for each shard.
type workerHealth struct {
	Health
	program *Program
	group   string

	failures int // the number of consecutive failed checks
}

// runWhileHealthy calls work whenever the worker has become healthy, and cancels the call when the worker is unhealthy. It returns when
// ctx is done, or work returns by itself.
func (h *workerHealth) runWhileHealthy(ctx context.Context, work func(context.Context) error) error {
	for ctx.Err() == nil {
		if h.check(ctx, "not joining until it succeeds") != nil {
			h.pause(ctx)
			continue
		}
		healthy, cancel := context.WithCancelCause(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			cancel(h.awaitUnhealthy(healthy))
		}()
		err := work(healthy)
		returnedByItself := healthy.Err() == nil
		cancel(nil)
		<-done
		if returnedByItself {
			return err
		}
		h.pause(ctx)
	}
	return context.Cause(ctx)
}

// awaitUnhealthy returns the reason after --health-failures consecutive failures, or nil when ctx is done.
func (h *workerHealth) awaitUnhealthy(ctx context.Context) error {
	for h.pause(ctx) {
		err := h.check(ctx, fmt.Sprintf("leaving after %d in a row", h.Failures))
		if h.failures >= h.Failures {
			return fmt.Errorf("%w: %w", sdk.ErrUnhealthy, err)
		}
	}
	return nil
}

// check runs the command once, and prints a message if the result has changed. consequence says what a failure leads to.
func (h *workerHealth) check(ctx context.Context, consequence string) error {
	limited, cancel := context.WithTimeoutCause(ctx, h.Timeout, fmt.Errorf("timed out after %v", h.Timeout))
	defer cancel()
	err := child.RunCheck(limited, h.Cmd, h.program.Environment(Variables()))
	switch name := report.Escape(h.group); {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil && h.failures > 0:
		h.program.printf("%s: --health-cmd succeeds again", name)
	case err != nil && h.failures == 0:
		h.program.PrintAlways("%s: --health-cmd failed (%s): %s", name, consequence, report.Escape(err.Error()))
	}
	h.failures++
	if err == nil {
		h.failures = 0
	}
	return err
}

// pause waits for --health-interval. It returns false if ctx is done first.
func (h *workerHealth) pause(ctx context.Context) bool {
	select {
	case <-time.After(h.Interval):
		return true
	case <-ctx.Done():
		return false
	}
}
