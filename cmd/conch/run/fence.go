package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/cmd/conch/pgfence"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// exitNotStarted is the shell's exit code for a command that exists, but could not be started.
const exitNotStarted = 126

// FenceError means that the command was not started, because --fence failed. It is printed even with --quiet.
type FenceError struct {
	error
	isTransient bool // see pgfence.IsTransient
}

// checkFenceConfig makes invalid connection settings of --fence fail before conch waits for the lock, or uses up a job's period.
func (t *Request) checkFenceConfig(a *Program) error {
	if !t.Fence {
		return nil
	}
	if err := pgfence.CheckConfig(a.Getenv); err != nil {
		return exitWith(exitNotStarted, FenceError{error: fmt.Errorf("--fence: %w", err)})
	}
	return nil
}

// fenceOutageTimeout returns how long after the grant --fence retries an unavailable database.
func (t *Request) fenceOutageTimeout() time.Duration {
	switch {
	case !t.IsWaitExplicit:
		return pgfence.AdvanceTimeout
	case t.Try:
		return 0
	}
	return t.Wait
}

// advanceFence implements --fence, and returns the environment entries that carry the token to the command's database driver. A
// terminating signal or a loss cancels the advance. A loss is no error here, because the caller checks the tenure next.
func (s *holder) advanceFence() (env []string, err error) {
	if !s.request.Fence || s.tenure.Err() != nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	done := make(chan struct{})
	var failure error
	go func() {
		defer close(done)
		env, failure = s.program.sharedFencer().Advance(ctx, s.fenceHolder(), s.request.fenceOutageTimeout())
	}()
	interrupt := s.awaitAdvance(done)
	cancel()
	<-done

	switch {
	case interrupt != nil:
		err = interrupt
	case failure == nil || s.tenure.Err() != nil:
		return env, nil
	default:
		text := fmt.Sprintf("%s: %s was not started: %v", s.request.Description, report.Escape(s.request.Cmd[0]), failure)
		if s.stderrCopy != nil {
			fmt.Fprintln(s.stderrCopy, "conch:", report.SingleLine(text))
		}
		err = exitWith(exitNotStarted, FenceError{errors.New(text), pgfence.IsTransient(failure)})
	}
	if s.request.AtLeast > 0 {
		s.discard(s.tenure)
	}
	return nil, err
}

// sharedFencer returns the Fencer of all holders in this process.
func (a *Program) sharedFencer() *pgfence.Fencer {
	a.fencerOnce.Do(func() {
		a.fencer = pgfence.New(a.Getenv, func(text string) { a.PrintAlways("warning: %s", report.SingleLine(text)) })
	})
	return a.fencer
}

// watchFence keeps the fence at the holder's token until ctx ends. After a pause, the deadline can show a loss before Err does.
func (s *holder) watchFence(ctx context.Context) {
	s.program.sharedFencer().Watch(ctx, s.fenceHolder(), func() bool {
		return s.tenure.Err() == nil && time.Now().Before(s.tenure.Deadline())
	})
}

// awaitAdvance waits until done is closed or the tenure is lost. It returns an error if a terminating signal arrives first.
func (s *holder) awaitAdvance(done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-s.tenure.Done():
			return nil
		case sig := <-s.signals:
			if handleSignal(sig) {
				s.interruptedBySignal.Store(true)
				return s.interruptError(sig)
			}
		}
	}
}

// fenceHolder describes the tenure to the database.
func (s *holder) fenceHolder() pgfence.Holder {
	h := pgfence.Holder{Cell: s.program.Cell, Token: s.tenure.Token()}
	switch held := s.tenure.(type) {
	case *sdk.Lock:
		h.Kind, h.Names = pgfence.Lock, held.Names()
	case interface{ Name() string }: // a leadership, also that of a shard
		h.Kind, h.Names = pgfence.Election, []string{held.Name()}
	}
	return h
}
