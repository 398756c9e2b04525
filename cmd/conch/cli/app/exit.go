package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
)

// These are the exit codes of conch. Scripts rely on them.
const (
	ExitSuccess     = 0
	ExitFailed      = 1  // the request failed or was rejected
	ExitUsage       = 64 // invalid command line or setting
	ExitNoCluster   = run.ExitNoCluster
	ExitNotAcquired = 75 // the default of --conflict-exit-code
	ExitMustNotRun  = 78 // the node was removed, or its binary is too old for the cell
)

// ExitCodes explains the exit codes, for the help and the command reference.
var ExitCodes = []struct{ Code, Meaning string }{
	{fmt.Sprint(ExitSuccess), "success"},
	{fmt.Sprint(ExitFailed), "the request failed or was rejected, or a check did not pass"},
	{fmt.Sprint(ExitUsage), "invalid usage: an unknown command, or an invalid flag, argument or setting"},
	{fmt.Sprint(ExitNoCluster), "the cluster is unreachable or has no leader (quorum is lost)"},
	{fmt.Sprint(run.ExitLost), "the lock or leadership was lost while the command ran"},
	{fmt.Sprint(run.ExitClockSkew), "conch once: this machine's clock is wrong, so the call counted for a different period"},
	{fmt.Sprint(ExitNotAcquired), "not acquired: lock held by another client, --wait timed out, or deadlock (-E sets another code)"},
	{fmt.Sprint(ExitMustNotRun), "do not restart conch serve: node removed, binary too old, or data diverged or from another cluster"},
	{"126", "the command is not executable, or --fence could not advance the fence"},
	{"127", "the command was not found"},
	{"128+n", "signal n killed the command, or interrupted the wait"},
	{"any", "conch lock, once and elect return the exit code of the command that they ran"},
}

// ExitCodesHelp formats ExitCodes as the last section of a help text.
func ExitCodesHelp() string {
	text := "\n\nExit codes:\n"
	for _, e := range ExitCodes {
		text += fmt.Sprintf("\n  %-6s %s", e.Code, e.Meaning)
	}
	return text
}

// ExitWith attaches an exit code to err. If err is nil, the command exits without a message.
func ExitWith(code int, err error) error { return &run.Status{Code: code, Err: err} }

// UsageErrorf returns an error about an invalid command line, with exit code 64.
func UsageErrorf(format string, args ...any) error {
	return ExitWith(ExitUsage, &UsageError{fmt.Sprintf(format, args...)})
}

// UsageError is the error about an invalid command line. UsageErrorf creates it.
type UsageError struct{ text string }

// Error returns the message for the user.
func (e *UsageError) Error() string { return e.text }

// ExitCodeOf returns the exit code for a command's error.
func ExitCodeOf(err error) int {
	var s *run.Status
	var setting *config.Error
	switch {
	case err == nil:
		return ExitSuccess
	case errors.As(err, &s):
		return s.Code
	case errors.Is(err, sdk.ErrInvalid), errors.As(err, &setting):
		return ExitUsage
	case coordinator.MustNotRun(err):
		return ExitMustNotRun
	case errors.Is(err, sdk.ErrUnreachable), errors.Is(err, sdk.ErrNoLeader),
		errors.Is(err, sdk.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return ExitNoCluster
	default:
		return ExitFailed
	}
}
