package run

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
)

// The exit codes that conch sets itself. Scripts rely on them.
const (
	ExitNoCluster = 69 // the cluster is unreachable, or elected no leader in time
	ExitLost      = 70 // the lock or leadership was lost while the command ran
)

// Status is an error with an exit code. If Err is nil, there is no message to print.
type Status struct {
	Code   int
	Err    error
	Signal syscall.Signal // conch must kill itself with this signal; 0 to exit normally

	final bool // a signal asked the command and conch to exit, so no retry may follow
}

// Error returns the message of Err, or the exit code if Err is nil.
func (s *Status) Error() string {
	if s.Err == nil {
		return fmt.Sprintf("exit code %d", s.Code)
	}
	return s.Err.Error()
}

// Unwrap returns Err.
func (s *Status) Unwrap() error { return s.Err }

// signalStatus returns the Status for a run that a signal ended, with the shell's exit code of 128 plus the signal number. conch
// then kills itself with that signal, which tells a calling shell to stop its loop or script too.
func signalStatus(sig syscall.Signal, err error) error {
	return &Status{Code: 128 + int(sig), Err: err, Signal: sig}
}

// isFinal reports whether err followed a signal that asked conch to exit, so that no retry may follow.
func isFinal(err error) bool {
	var s *Status
	var lost *lossError
	return (errors.As(err, &s) && (s.final || s.Signal != 0)) || (errors.As(err, &lost) && lost.final)
}

func exitWith(code int, err error) error { return &Status{Code: code, Err: err} }

// exitCodeOf returns the exit code for a run that ended with err.
func exitCodeOf(err error) int {
	var s *Status
	switch {
	case err == nil:
		return 0
	case errors.As(err, &s):
		return s.Code
	}
	return 1
}

// WithStartExitCode attaches the shell's exit code, 126 or 127, to an error from starting the command.
func WithStartExitCode(err error) error {
	if start, ok := errors.AsType[*child.StartError](err); ok {
		return exitWith(start.ExitCode(), err)
	}
	return err
}

// errLeaseExpired is the reason for a loss that only the command's supervisor has seen.
var errLeaseExpired = errors.New("the lease expired")

// IsContactLost reports whether a run ended because conch lost contact with the cluster.
func IsContactLost(err error) bool {
	return errors.Is(err, errLeaseExpired) || errors.Is(err, sdk.ErrSessionExpired)
}

// lossError means that the lock or leadership was lost while it was in use. Its exit code is ExitLost.
type lossError struct {
	text  string
	cause error
	final bool // a signal had already asked conch to exit
}

func (e *lossError) Error() string { return e.text }

func (e *lossError) Unwrap() error { return e.cause }

// newLossError returns the error for a lost lock or leadership. format continues the message "lost WHAT", and its first verb
// receives the reason.
func (t *Request) newLossError(why error, format string, args ...any) *lossError {
	reason := t.stallMessage(why)
	if reason == "" {
		reason = reasonOfLoss(why)
	}
	args = append([]any{t.Description, reason}, args...)
	return &lossError{text: fmt.Sprintf("lost %s"+format, args...), cause: why}
}

// reasonOfLoss returns the message of why without the name of the lock or election, which the surrounding message already has.
// It keeps the ID of a session.
func reasonOfLoss(why error) string {
	e, ok := why.(*sdk.Error)
	if ok && e.Op == "session" && strings.HasPrefix(e.Message, "session ") {
		return e.Message
	}
	if ok && e.Op == "session" && !e.Definite && e.Message != "" && errors.Is(e, sdk.ErrSessionExpired) {
		return e.Message // the client timed out: the session's ID explains nothing
	}
	if !ok || e.Op == "session" {
		return why.Error()
	}
	short := *e
	short.Op = ""
	return short.Error()
}

// interruptedError means that a signal ended the wait for a lock or leadership.
type interruptedError struct {
	sig      syscall.Signal
	activity string
}

func (e *interruptedError) Error() string {
	return fmt.Sprintf("%s: stopped waiting: %v", e.activity, e.sig)
}

// isInterrupt reports whether err means that a signal ended the wait.
func isInterrupt(err error) bool {
	var e *interruptedError
	return errors.As(err, &e)
}

// OuterHolderError wraps a rejection whose cause is that an enclosing conch command holds the lock or leadership. The error recurs on
// every run, so it is printed even with --quiet.
type OuterHolderError struct{ error }

// Unwrap returns the rejection.
func (e OuterHolderError) Unwrap() error { return e.error }
