package app

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/conch-lock/conch/sdk"
)

// CancelOnInterrupt returns a context that ends on SIGINT, SIGTERM or SIGHUP. A second signal kills the process. Signals that
// were ignored at startup stay ignored, such as SIGHUP under nohup.
func CancelOnInterrupt(ctx context.Context) (context.Context, context.CancelFunc) {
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

// RunUntilInterrupted connects to the cell and runs f. An interruption by the user counts as success.
func (a *App) RunUntilInterrupted(ctx context.Context, f func(ctx context.Context, c *sdk.Client) error) error {
	ctx, stop := CancelOnInterrupt(ctx)
	defer stop()
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := f(ctx, c); ctx.Err() == nil {
		return err
	}
	return nil
}

// ReportConnection returns the option that prints a line to standard error when a watch is disconnected and when it resumes.
func ReportConnection(a *App) sdk.StartOption {
	return sdk.OnConnectionChange(func(err error) {
		if err == nil {
			a.Notify("reconnected; resuming without a gap")
			return
		}
		Warn(a, "disconnected, the output may be out of date; retrying: %v", err)
	})
}

// Watch calls f for every change until the user interrupts the command. If f falls behind, watch prints a note and resumes
// without a gap.
func (a *App) Watch(ctx context.Context, keys sdk.KeyRange, opts []sdk.WatchOption, f func(sdk.Event) error) error {
	return a.RunUntilInterrupted(ctx, func(ctx context.Context, c *sdk.Client) error {
		for batch, err := range c.Watch(ctx, keys, append(opts, ReportConnection(a))...) {
			if errors.Is(err, sdk.ErrLagging) { // the watch resumes without losing events
				var behind *sdk.Error
				if errors.As(err, &behind) && a.Global.Output == "text" {
					a.Notify("the watch fell behind; resuming at revision %d", behind.Revision)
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
