package app

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/conch-lock/conch/cmd/conch/report"
)

// PromptWithoutEcho reads a line from the terminal with echo turned off. If ctx ends first, or after Ctrl-C, echo is restored.
func PromptWithoutEcho(ctx context.Context, in *os.File, out io.Writer, prompt string) (string, error) {
	before, err := term.GetState(int(in.Fd()))
	if err != nil {
		return "", fmt.Errorf("cannot read from the terminal: %w", err)
	}
	defer delayFatalSignals()() // The signal ends the process once echo is restored.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	defer fmt.Fprintln(out)
	fmt.Fprintf(out, "%s: ", report.Escape(prompt))
	type line struct {
		text []byte
		err  error
	}
	typed := make(chan line, 1)
	go func() { // the goroutine ends when the line is entered or the process exits
		text, err := term.ReadPassword(int(in.Fd()))
		typed <- line{text, err}
	}()
	select {
	case l := <-typed:
		if l.err != nil {
			return "", fmt.Errorf("cannot read from the terminal: %w", l.err)
		}
		return string(l.text), nil
	case <-ctx.Done():
		_ = term.Restore(int(in.Fd()), before) // the process is about to end
		return "", context.Cause(ctx)
	}
}
