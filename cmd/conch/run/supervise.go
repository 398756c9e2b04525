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

// supervise starts the goroutines that implement --on-contention, --fence and --watch-file while the command runs. hints delivers the
// signals to send to the command, and stop ends the goroutines.
func (s *holder) supervise() (hints <-chan syscall.Signal, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	c := make(chan syscall.Signal, 1)
	if s.request.Contention.Signal != 0 {
		wg.Go(func() { s.awaitContention(ctx, c) })
	}
	if s.request.Fence {
		wg.Go(func() { s.watchFence(ctx) })
	}
	if s.request.WatchFile != "" {
		wg.Go(func() { watchFile(ctx, s.request.WatchFile, s.request.StaleAfter, s.tenure.Session().Progress) })
		wg.Go(func() { s.warnIfWatchFileMissing(ctx) })
	}
	return c, func() {
		cancel()
		wg.Wait()
	}
}

// awaitContention waits until others are waiting for the lock, and then sends the --on-contention signal to c once.
func (s *holder) awaitContention(ctx context.Context, c chan<- syscall.Signal) {
	for {
		select {
		case <-s.tenure.Contended():
		case <-ctx.Done():
			return
		}
		queue, err := s.tenure.Contention()
		if err != nil {
			if s.tenure.Err() == nil {
				s.program.warnf("%s: --on-contention has no effect: %s", s.request.Description, s.program.Messages.DescribeError(err))
			}
			return
		}
		if queue.Waiters > 0 && (s.hasRivals == nil || s.hasRivals(ctx, queue.First)) {
			c <- s.request.Contention.Signal
			return
		}
		select {
		case <-time.After(rivalPollInterval):
		case <-ctx.Done():
			return
		}
	}
}

// rivalPollInterval is how often the queue is checked again while none of its waiters counts as a rival; see holder.hasRivals.
const rivalPollInterval = time.Second

// sessionOptions returns the watchdog option for --watch-file, which ends the session if the file stops changing.
func (t *Request) sessionOptions() []sdk.SessionOption {
	if t.WatchFile == "" {
		return nil
	}
	return []sdk.SessionOption{sdk.WithStall(t.StaleAfter)}
}

// stallMessage returns the message for a session that the --watch-file watchdog ended, or "" if why is another error.
func (t *Request) stallMessage(why error) string {
	if !errors.Is(why, sdk.ErrStalled) {
		return ""
	}
	if problem := t.watchFileProblem(); problem != "" {
		return fmt.Sprintf("%s, but must be modified every %v", problem, t.StaleAfter)
	}
	return fmt.Sprintf("%s was not modified for %v", report.Escape(t.WatchFile), t.StaleAfter)
}

// watchFileProblem says why the --watch-file cannot be accessed, with its absolute path. It returns "" if the file exists.
func (t *Request) watchFileProblem() string {
	_, err := os.Stat(t.WatchFile)
	if err == nil {
		return ""
	}
	path := t.WatchFile
	if whole, err := filepath.Abs(path); err == nil {
		path = whole
	}
	if errors.Is(err, fs.ErrNotExist) {
		return report.Escape(path) + " does not exist"
	}
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		err = cause.Err
	}
	return fmt.Sprintf("cannot access %s: %v", report.Escape(path), err)
}

// maxWatchFileWarningDelay is the longest time that conch gives the command to create the --watch-file before it warns.
const maxWatchFileWarningDelay = 5 * time.Second

// warnIfWatchFileMissing warns once if the --watch-file does not exist, early enough for the user to fix that before the lock is
// given up.
func (s *holder) warnIfWatchFileMissing(ctx context.Context) {
	t := s.request
	select {
	case <-time.After(min(t.StaleAfter/4, maxWatchFileWarningDelay)):
	case <-ctx.Done():
		return
	}
	if problem := t.watchFileProblem(); problem != "" {
		s.program.warnf("--watch-file: %s; giving up %s unless the file is modified within %v",
			problem, s.request.Description, t.StaleAfter)
	}
}

// watchFile calls changed whenever the file's modification time or size changes. It compares successive results of stat instead
// of using the local clock, because a file server's clock may differ.
func watchFile(ctx context.Context, path string, stale time.Duration, changed func()) {
	type state struct {
		modified time.Time
		size     int64
	}
	stat := func() (s state) {
		if info, err := os.Stat(path); err == nil {
			s = state{info.ModTime(), info.Size()}
		}
		return s
	}
	ticker := time.NewTicker(min(max(stale/20, 10*time.Millisecond), time.Second))
	defer ticker.Stop()
	for last := stat(); ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if now := stat(); now != last {
			last = now
			changed()
		}
	}
}

// ContentionSignal is the value of --on-contention.
type ContentionSignal struct{ syscall.Signal }

// Set parses a signal name, with or without the SIG prefix.
func (s *ContentionSignal) Set(text string) error {
	signal, ok := child.Signals[strings.TrimPrefix(strings.ToUpper(text), "SIG")]
	if !ok {
		return fmt.Errorf("must be one of %s", strings.Join(slices.Sorted(maps.Keys(child.Signals)), ", "))
	}
	s.Signal = signal
	return nil
}

// String returns the name of the signal, or "" if none is set.
func (s *ContentionSignal) String() string {
	for name, signal := range child.Signals {
		if signal == s.Signal {
			return name
		}
	}
	return ""
}

// Type returns the name of the flag's type for the help text.
func (s *ContentionSignal) Type() string { return "signal" }
