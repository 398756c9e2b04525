package app

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/pagetimer"
	"github.com/conch-lock/conch/sdk"
)

// On a terminal, the progress line appears after one second, and is redrawn five times a second.
const (
	progressDelay          = time.Second
	ProgressRedrawInterval = 200 * time.Millisecond
)

// PrintPagedList fetches a list page by page, and passes the pages to write. --timeout applies to each page separately. count
// returns the number of entries in a page, and streams is true if write prints before the last page.
func PrintPagedList[P any](
	ctx context.Context, a *App, what string, fetch func(context.Context, *sdk.Client) iter.Seq2[P, error],
	count func(P) int, streams bool, write func(iter.Seq2[P, error]) error,
) error {
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := a.WithPageTimeout(ctx)
	defer cancel()
	progressBar := NewProgress(a, what)
	progressBar.disabled = progressBar.disabled || (streams && a.OutTerminal)
	return write(func(yield func(P, error) bool) {
		defer progressBar.Clear()
		for page, err := range pagetimer.EachPage(ctx, fetch(ctx, c)) {
			if err == nil {
				progressBar.Add(count(page))
			}
			if !yield(page, err) {
				return
			}
		}
	})
}

// WithPageTimeout returns a context in which --timeout applies to each page of a listing. See package pagetimer.
func (a *App) WithPageTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return pagetimer.Start(ctx, a.Global.Timeout, responseTimeoutError(a.Global.Timeout))
}

// WithListingClient is like WithClient, but --timeout applies to the connection and to each page of a listing separately.
func (a *App) WithListingClient(ctx context.Context, f func(ctx context.Context, c *sdk.Client) error) error {
	return a.WithClient(ctx, func(_ context.Context, c *sdk.Client) error {
		ctx, cancel := a.WithPageTimeout(ctx)
		defer cancel()
		return f(ctx, c)
	})
}

// responseTimeoutError reports that no page arrived within the given time.
type responseTimeoutError time.Duration

func (s responseTimeoutError) Error() string {
	return fmt.Sprintf("no response within %v", time.Duration(s))
}

// Is makes the error match context.DeadlineExceeded and context.Canceled.
func (s responseTimeoutError) Is(err error) bool {
	return err == context.DeadlineExceeded || err == context.Canceled
}

// ProgressLine shows a running count on standard error.
type ProgressLine struct {
	a          *App
	unit       string
	disabled   bool
	nextRedraw time.Time // the earliest time at which the line is written again
	count      int
	lineLength int // the length of the line on the screen, for erasing it
}

// NewProgress returns a ProgressLine, which is disabled unless standard error is a terminal.
func NewProgress(a *App, what string) *ProgressLine {
	return &ProgressLine{a: a, unit: what, nextRedraw: a.Now().Add(progressDelay), disabled: !a.ErrTerminal}
}

// Add increases the count by n, and redraws the line if that is due.
func (p *ProgressLine) Add(n int) {
	p.count += n
	if now := p.a.Now(); !p.disabled && !now.Before(p.nextRedraw) {
		p.nextRedraw = now.Add(ProgressRedrawInterval)
		line := fmt.Sprintf("%d %s so far", p.count, p.unit)
		fmt.Fprint(p.a.Err, "\r"+line)
		p.lineLength = len(line)
	}
}

// Clear erases the progress line from the terminal.
func (p *ProgressLine) Clear() {
	if p.lineLength > 0 {
		fmt.Fprint(p.a.Err, "\r"+strings.Repeat(" ", p.lineLength)+"\r")
		p.lineLength = 0
	}
}

// PageLen returns the number of entries in a page.
func PageLen[T any](page []T) int { return len(page) }
