//go:build !unix

package child

import (
	"errors"
	"syscall"
)

// Portable is false, because this system has no supervisor.
const Portable = false

// errUnsupported is returned on systems without process groups, such as Windows.
var errUnsupported = errors.New("running a command under a lock is supported only on Linux, macOS and the BSDs; nothing was started")

// Run always fails on this system. See the package documentation for its behavior on other systems.
func Run(Spec) (Result, error) { return Result{}, errUnsupported }

// runGuard always fails on this system, where Run never starts a guard process.
func runGuard([]string) (code int, hasWill bool) { return 64, false }

// runRelay has no effect on this system, where Run never starts a relay.
func runRelay(string) {}

// Suspend has no effect.
func Suspend() {}

// Die does nothing on this system, so the caller must report the signal through its exit code.
func Die(syscall.Signal) {}
