package locking

import (
	"context"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func locksResize() *cobra.Command {
	forget, reason := false, ""
	c := &cobra.Command{
		Use: "resize NAME CAPACITY", Short: "Change the capacity of a semaphore",
		Long: `Sets the capacity of the semaphore NAME, even while it is in use. Growing admits waiters at once.
Shrinking takes no permits from holders, and rejects the waiters that need more than CAPACITY.

Resize the semaphore before you update --capacity in your jobs: jobs that still pass an earlier
--capacity keep working, and get the new capacity. The new capacity stays in force, even while the
semaphore is idle, until you run this command with --forget.`,
		Example: `  conch locks resize render 8
  conch locks resize render 2 --reason "two GPUs have failed"
  conch locks resize render --forget`,
		Args: func(cmd *cobra.Command, args []string) error {
			if forget {
				return app.NameAndArgs()(cmd, args)
			}
			return app.NameAndArgs("CAPACITY")(cmd, args)
		},
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			if err := app.CheckReason(reason); err != nil && reason != "" {
				return err
			}
			if forget {
				return forgetResize(ctx, a, args[0], reason)
			}
			capacity, err := app.ParseNumber("CAPACITY", args[1])
			if err != nil {
				return err
			}
			if capacity > math.MaxInt32 {
				return app.UsageErrorf("CAPACITY must be at most %d, got %d", math.MaxInt32, capacity)
			}
			return resizeSemaphore(ctx, a, args[0], int(capacity), reason)
		}),
	}
	c.Flags().BoolVar(&forget, "forget", false, "remove the resize, so that the --capacity of the jobs applies again; omit CAPACITY")
	c.Flags().StringVar(&reason, "reason", "", "reason `TEXT` for the audit log (at most 256 bytes)")
	return c
}

func resizeSemaphore(ctx context.Context, a *app.App, name string, capacity int, reason string) error {
	return a.WithClient(ctx, func(ctx context.Context, c *sdk.Client) error {
		r, err := c.ResizeSemaphore(ctx, name, capacity, reason)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("resized semaphore %s from %d to %d", name, r.PreviousCapacity, capacity)
		switch {
		case r.PreviousCapacity == 0:
			text = fmt.Sprintf("semaphore %s is not in use; its capacity is now %d", name, capacity)
		case r.PreviousCapacity == capacity:
			text = fmt.Sprintf("semaphore %s already has a capacity of %d", name, capacity)
		case r.RejectedWaiters > 0:
			text += ", and rejected " + report.Count(r.RejectedWaiters, "waiter")
		}
		return a.StdoutPrinter().Done(text, map[string]any{
			"name": name, "capacity": capacity, "previous_capacity": r.PreviousCapacity, "rejected_waiters": r.RejectedWaiters,
		})
	})
}

func forgetResize(ctx context.Context, a *app.App, name, reason string) error {
	return a.WithClient(ctx, func(ctx context.Context, c *sdk.Client) error {
		if err := c.ForgetResize(ctx, name, reason); err != nil {
			return err
		}
		return a.StdoutPrinter().Done("semaphore "+name+" now takes its capacity from its requests", map[string]any{"name": name})
	})
}
