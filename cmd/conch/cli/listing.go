package cli

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// A terminal shows after a second how far a command is, and then five times a second.
const (
	quietProgress = time.Second
	progressPause = 200 * time.Millisecond
)

// list asks the cell for a listing and has it written page by page. However long it is, --timeout
// bounds the wait for each page alone. count is how many entries a page has; streams says that
// write writes before the end.
func list[P any](ctx context.Context, a *App, what string, ask func(context.Context, *sdk.Client) iter.Seq2[P, error], count func(P) int, streams bool, write func(iter.Seq2[P, error]) error) error {
	c, err := a.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(a.global.timeout, func() { cancel(silence(a.global.timeout)) })
	defer timer.Stop()
	shown := a.newProgress(what)
	shown.off = shown.off || streams && a.OutTerminal
	return write(func(yield func(P, error) bool) {
		defer shown.clear()
		for page, err := range ask(ctx, c) {
			timer.Stop() // the reader of the output may take its time
			if err == nil {
				shown.add(count(page))
			}
			if !yield(page, err) {
				return
			}
			timer.Reset(a.global.timeout)
		}
	})
}

// silence is the error of a wait that took too long.
type silence time.Duration

func (s silence) Error() string { return fmt.Sprintf("no response within %v", time.Duration(s)) }

// Is makes it equal to the errors of a context that ended, by its deadline or otherwise.
func (s silence) Is(err error) bool {
	return err == context.DeadlineExceeded || err == context.Canceled
}

// progress is a line on standard error that says how much is done.
type progress struct {
	a       *App
	what    string
	off     bool
	next    time.Time // when to write it
	done    int
	written int // how long the line is
}

// newProgress shows nothing unless standard error is a terminal.
func (a *App) newProgress(what string) *progress {
	return &progress{a: a, what: what, next: a.Now().Add(quietProgress), off: !a.ErrTerminal}
}

func (p *progress) add(n int) {
	p.done += n
	if now := p.a.Now(); !p.off && !now.Before(p.next) {
		p.next = now.Add(progressPause)
		line := fmt.Sprintf("%d %s so far", p.done, p.what)
		fmt.Fprint(p.a.Err, "\r"+line)
		p.written = len(line)
	}
}

// clear removes the line.
func (p *progress) clear() {
	if p.written > 0 {
		fmt.Fprint(p.a.Err, "\r"+strings.Repeat(" ", p.written)+"\r")
		p.written = 0
	}
}

// entries counts those of a page.
func entries[T any](page []T) int { return len(page) }
