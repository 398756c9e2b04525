package run

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
)

// Exit statuses that a run chooses itself. Scripts rely on them.
const (
	ExitNoCluster = 69 // unreachable, or no leader in time
	ExitLost      = 70 // the lock or leadership was lost while the command ran
)

// Status is an error that knows its exit status. Without Err there is nothing
// more to say.
type Status struct {
	Code   int
	Err    error
	Signal syscall.Signal // that this process is to die of; 0: none

	final bool // a signal had asked the command and this process to end
}

// Error is the message of Err, or else names the exit status.
func (s *Status) Error() string {
	if s.Err == nil {
		return fmt.Sprintf("exit code %d", s.Code)
	}
	return s.Err.Error()
}

// Unwrap returns Err.
func (s *Status) Unwrap() error { return s.Err }

// diedOf is the status of what a signal ended: 128 and its number for a shell, which
// learns from this process's own death by it that its loop or script is to end, too.
func diedOf(sig syscall.Signal, err error) error {
	return &Status{Code: 128 + int(sig), Err: err, Signal: sig}
}

// final says whether err came after a signal had asked for the end: there is no next attempt.
func final(err error) bool {
	var s *Status
	var lost *lossError
	return errors.As(err, &s) && (s.final || s.Signal != 0) || errors.As(err, &lost) && lost.final
}

func exitWith(code int, err error) error { return &Status{Code: code, Err: err} }

// codeOf is the exit status of a shift that ended with err.
func codeOf(err error) int {
	var s *Status
	switch {
	case err == nil:
		return 0
	case errors.As(err, &s):
		return s.Code
	}
	return 1
}

// CannotStart gives the failure to start a command the status of a shell's.
func CannotStart(err error) error {
	var start *child.StartError
	if errors.As(err, &start) {
		return exitWith(start.ExitCode(), err)
	}
	return err
}

// lossError says that what the command ran under was lost. It goes with the exit
// status ExitLost.
type lossError struct {
	text  string
	why   error
	final bool // a signal had asked for the end anyway
}

func (e *lossError) Error() string { return e.text }

func (e *lossError) Unwrap() error { return e.why }

// lost makes the error of a loss. format has one %v for why.
func (t *Request) lost(why error, format string, args ...any) *lossError {
	reason := t.stalled(why)
	if reason == "" {
		reason = reasonOfLoss(why)
	}
	args = append([]any{t.What, reason}, args...)
	return &lossError{text: fmt.Sprintf("lost %s"+format, args...), why: why}
}

// reasonOfLoss is why without the name of the lock or election, which the sentence
// around it has already. A session is named: it is another thing.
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

// interrupted is the end of a wait by a signal.
type interrupted struct {
	sig  syscall.Signal
	what string
}

func (e *interrupted) Error() string { return fmt.Sprintf("%s: stopped waiting: %v", e.what, e.sig) }

// isInterrupt says whether a wait was ended by a signal.
func isInterrupt(err error) bool {
	var e *interrupted
	return errors.As(err, &e)
}

// OuterHolder is a refusal because an outer conch command holds the lock or leads. It comes
// back at each run, and is printed also with --quiet.
type OuterHolder struct{ error }

// Unwrap returns the refusal.
func (e OuterHolder) Unwrap() error { return e.error }
