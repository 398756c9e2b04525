// Package runs contains what all subcommands of chaos share: flag parsing, running child processes, and the [Tally] of
// operations and violations. A run writes its Tally as JSON, so that several runs can be added up.
package runs

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

// Flags is the flag set of a subcommand.
type Flags struct {
	*flag.FlagSet
	Report string // The file for the tally. May be empty.
}

// NewFlags returns a flag set with the flags that every subcommand has.
func NewFlags(kind string) *Flags {
	f := &Flags{FlagSet: flag.NewFlagSet("chaos "+kind, flag.ExitOnError)}
	f.StringVar(&f.Report, "report", "", "file for the JSON report")
	return f
}

// Run parses the flags, calls validate and run, and writes the report. It returns the exit code: 1 if a violation was found, and 2 if
// the run was not possible.
func (f *Flags) Run(args []string, validate func() error, run func(ctx context.Context) (*Tally, error)) int {
	fail := func(err error) int {
		fmt.Fprintf(os.Stderr, "%s: %v\n", f.Name(), err)
		return 2
	}
	_ = f.Parse(args) // Parse exits on an error.
	if f.NArg() > 0 {
		return fail(fmt.Errorf("unexpected argument %q: only flags are allowed", f.Arg(0)))
	}
	if err := validate(); err != nil {
		return fail(err)
	}
	if f.Report != "" {
		if err := CheckWritable(f.Report); err != nil {
			return fail(err)
		}
	}
	ctx, stop := SignalContext()
	defer stop()
	done, err := run(ctx)
	if done != nil && f.Report != "" {
		if writeErr := done.Write(f.Report); writeErr != nil && err == nil {
			err = writeErr
		}
	}
	switch {
	case done != nil && len(done.Found) > 0:
		return 1
	case err != nil:
		return fail(err)
	}
	return 0
}

// SignalContext returns a context that ends when this process is interrupted or terminated. After SIGQUIT, which a hung process
// receives, the cause is [ErrHung], and [Execute] forwards the signal. A second signal ends this process immediately.
func SignalContext() (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	go func() {
		select {
		case s := <-signals:
			signal.Stop(signals)
			if s == syscall.SIGQUIT {
				cancel(ErrHung)
			}
			cancel(nil)
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		cancel(nil)
	}
}
