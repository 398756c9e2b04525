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

// These are the exit codes of conch. Scripts rely on them.
const (
	exitSuccess     = 0
	exitFailed      = 1  // the request failed or was rejected
	exitUsage       = 64 // invalid command line or setting
	exitNoCluster   = run.ExitNoCluster
	exitNotAcquired = 75 // the default of --conflict-exit-code
	exitMustNotRun  = 78 // the node was removed, or its binary is too old for the cell
)

// exitCodes explains the exit codes, for the help and the command reference.
var exitCodes = []struct{ code, meaning string }{
	{fmt.Sprint(exitSuccess), "success"},
	{fmt.Sprint(exitFailed), "the request failed or was rejected, or a check did not pass"},
	{fmt.Sprint(exitUsage), "invalid usage: an unknown command, or an invalid flag, argument or setting"},
	{fmt.Sprint(exitNoCluster), "the cluster is unreachable or has no leader (quorum is lost)"},
	{fmt.Sprint(run.ExitLost), "the lock or leadership was lost while the command ran"},
	{fmt.Sprint(run.ExitClockSkew), "conch once: this machine's clock is wrong, so the call counted for a different period"},
	{fmt.Sprint(exitNotAcquired), "not acquired: lock held by another client, --wait timed out, or deadlock (-E sets another code)"},
	{fmt.Sprint(exitMustNotRun), "do not restart conch serve: node removed, binary too old, or data diverged or from another cluster"},
	{"126", "the command is not executable"},
	{"127", "the command was not found"},
	{"128+n", "signal n killed the command, or interrupted the wait"},
	{"any", "conch lock, once and elect return the exit code of the command that they ran"},
}

// exitCodesHelp formats exitCodes as the last section of a help text.
func exitCodesHelp() string {
	text := "\n\nExit codes:\n"
	for _, e := range exitCodes {
		text += fmt.Sprintf("\n  %-6s %s", e.code, e.meaning)
	}
	return text
}

// exitWith attaches an exit code to err. If err is nil, the command exits without a message.
func exitWith(code int, err error) error { return &run.Status{Code: code, Err: err} }

// usageErrorf returns an error about an invalid command line, with exit code 64.
func usageErrorf(format string, args ...any) error {
	return exitWith(exitUsage, &usageError{fmt.Sprintf(format, args...)})
}

type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

// exitCodeOf returns the exit code for a command's error.
func exitCodeOf(err error) int {
	var s *run.Status
	var setting *config.Error
	switch {
	case err == nil:
		return exitSuccess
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
