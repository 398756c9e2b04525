package run

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// attend looks after the command until stop. The hints are signals for it.
func (s *shift) attend() (hints <-chan syscall.Signal, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	c := make(chan syscall.Signal, 1)
	if s.r.Contention.Signal != 0 {
		all.Go(func() { s.awaitContention(ctx, c) })
	}
	if s.r.WatchFile != "" {
		all.Go(func() { watchFile(ctx, s.r.WatchFile, s.r.Stale, s.h.Session().Progress) })
		all.Go(func() { s.warnOfAbsence(ctx) })
	}
	return c, func() {
		cancel()
		all.Wait()
	}
}

// awaitContention sends the signal of --on-contention once, when others wait.
func (s *shift) awaitContention(ctx context.Context, c chan<- syscall.Signal) {
	for {
		select {
		case <-s.h.Contended():
		case <-ctx.Done():
			return
		}
		queue, err := s.h.Contention()
		if err != nil {
			if s.h.Err() == nil {
				s.a.say("%s: --on-contention has no effect: %s", s.r.What, s.a.Messages.Explain(err))
			}
			return
		}
		if queue.Waiters > 0 && (s.rivals == nil || s.rivals(ctx, queue.First)) {
			c <- s.r.Contention.Signal
			return
		}
		select {
		case <-time.After(rivalsEvery):
		case <-ctx.Done():
			return
		}
	}
}

// rivalsEvery is the time between two looks at a queue without rivals.
const rivalsEvery = time.Second

// sessionOptions have the session end when the file does not change.
func (t *Request) sessionOptions() []sdk.SessionOption {
	if t.WatchFile == "" {
		return nil
	}
	return []sdk.SessionOption{sdk.WithStall(t.Stale)}
}

// stalled words the end of a session that made no progress; empty: it ended otherwise.
func (t *Request) stalled(why error) string {
	if !errors.Is(why, sdk.ErrStalled) {
		return ""
	}
	if absent := t.absent(); absent != "" {
		return fmt.Sprintf("%s, but must be modified every %v", absent, t.Stale)
	}
	return fmt.Sprintf("%s was not modified for %v", report.Text(t.WatchFile), t.Stale)
}

// absent says why the file of --watch-file cannot be seen, and where it was looked for; empty: it is
// there.
func (t *Request) absent() string {
	_, err := os.Stat(t.WatchFile)
	if err == nil {
		return ""
	}
	path := t.WatchFile
	if whole, err := filepath.Abs(path); err == nil {
		path = whole
	}
	if errors.Is(err, fs.ErrNotExist) {
		return report.Text(path) + " does not exist"
	}
	var cause *fs.PathError
	if errors.As(err, &cause) {
		err = cause.Err
	}
	return fmt.Sprintf("cannot access %s: %v", report.Text(path), err)
}

// mostPatience is how long a command may take to make the file of --watch-file before conch says that
// there is none.
const mostPatience = 5 * time.Second

// warnOfAbsence says once that there is no file to watch, while there is time to mend that.
func (s *shift) warnOfAbsence(ctx context.Context) {
	t := s.r
	select {
	case <-time.After(min(t.Stale/4, mostPatience)):
	case <-ctx.Done():
		return
	}
	if absent := t.absent(); absent != "" {
		s.a.say("--watch-file: %s; giving up %s unless the file is modified within %v", absent, s.r.What, t.Stale)
	}
}

// watchFile calls changed whenever a file has changed. It compares what the file system says
// with what it said before, because the clock of a file server may be another one.
func watchFile(ctx context.Context, path string, stale time.Duration, changed func()) {
	type state struct {
		modified time.Time
		size     int64
	}
	look := func() (s state) {
		if info, err := os.Stat(path); err == nil {
			s = state{info.ModTime(), info.Size()}
		}
		return s
	}
	ticker := time.NewTicker(min(max(stale/20, 10*time.Millisecond), time.Second))
	defer ticker.Stop()
	for last := look(); ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if now := look(); now != last {
			last = now
			changed()
		}
	}
}

// ContentionSignal is the value of --on-contention.
type ContentionSignal struct{ syscall.Signal }

// Set takes a name with or without SIG.
func (s *ContentionSignal) Set(text string) error {
	signal, ok := child.Signals[strings.TrimPrefix(strings.ToUpper(text), "SIG")]
	if !ok {
		return fmt.Errorf("must be one of %s", strings.Join(slices.Sorted(maps.Keys(child.Signals)), ", "))
	}
	s.Signal = signal
	return nil
}

// String is the name of the signal, nothing without one.
func (s *ContentionSignal) String() string {
	for name, signal := range child.Signals {
		if signal == s.Signal {
			return name
		}
	}
	return ""
}

// Type names the kind of value in the help.
func (s *ContentionSignal) Type() string { return "signal" }
