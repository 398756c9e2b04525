package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
)

// Exit statuses. Scripts rely on them.
const (
	exitDone        = 0
	exitFailed      = 1  // refused or failed
	exitUsage       = 64 // wrong usage
	exitNoCluster   = run.ExitNoCluster
	exitNotAcquired = 75 // unless -E says otherwise
	exitMustNotRun  = 78 // a node whose program is too old for the cell, or that was removed
)

// exitWith gives err an exit status; err may be nil: then nothing is printed.
func exitWith(code int, err error) error { return &run.Status{Code: code, Err: err} }

// usage is an error in the words of the command line.
func usage(format string, args ...any) error {
	return exitWith(exitUsage, &usageError{fmt.Sprintf(format, args...)})
}

type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

// codeOf is the exit status for the error of a command.
func codeOf(err error) int {
	var s *run.Status
	var setting *config.Error
	switch {
	case err == nil:
		return exitDone
	case errors.As(err, &s):
		return s.Code
	case errors.Is(err, sdk.ErrInvalid), errors.As(err, &setting):
		return exitUsage
	case coordinator.MustNotRun(err):
		return exitMustNotRun
	case errors.Is(err, sdk.ErrUnreachable), errors.Is(err, sdk.ErrNoLeader),
		errors.Is(err, sdk.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return exitNoCluster
	default:
		return exitFailed
	}
}
