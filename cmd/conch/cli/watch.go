package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/conch-lock/conch/sdk"
)

// untilStopped ends a context when the user stops the command. A second signal ends the process at
// once. Signals that it was started to ignore stay ignored, as SIGHUP under nohup.
func untilStopped(ctx context.Context) (context.Context, context.CancelFunc) {
	stops := []os.Signal{syscall.SIGTERM}
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if !signal.Ignored(s) {
			stops = append(stops, s)
		}
	}
	ctx, stop := signal.NotifyContext(ctx, stops...)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// follow runs f until the user interrupts it, which is its ordinary end, or it fails.
func (a *App) follow(ctx context.Context, f func(ctx context.Context, c *sdk.Client) error) error {
	ctx, stop := untilStopped(ctx)
	defer stop()
	c, err := a.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := f(ctx, c); ctx.Err() == nil {
		return err
	}
	return nil
}

// reportConnection returns the option that prints a line to standard error when a watch is disconnected and when it resumes.
func (a *App) reportConnection() sdk.StartOption {
	return sdk.OnConnectionChange(func(err error) {
		if err == nil {
			a.say("reconnected; resuming without a gap")
			return
		}
		a.say("disconnected, the output may be out of date; retrying: %v", err)
	})
}

// watch hands every change to f until the user interrupts it. When f is slower than the
// changes come, it says so and goes on where it stopped.
func (a *App) watch(ctx context.Context, keys sdk.KeyRange, opts []sdk.WatchOption, f func(sdk.Event) error) error {
	return a.follow(ctx, func(ctx context.Context, c *sdk.Client) error {
		for batch, err := range c.Watch(ctx, keys, append(opts, a.reportConnection())...) {
			if errors.Is(err, sdk.ErrLagging) { // nothing is lost by that
				var behind *sdk.Error
				if errors.As(err, &behind) && a.global.output == "text" {
					a.say("the watch fell behind; resuming at revision %d", behind.Revision)
				}
				continue
			}
			if err != nil {
				return err
			}
			for _, e := range batch.Events {
				if ctx.Err() != nil {
					return nil
				}
				if err := f(e); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
