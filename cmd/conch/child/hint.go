//go:build unix

package child

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// minHintDelay is how long CMD must have run before it gets a hint, such as the --on-contention signal. Some language
	// runtimes install handlers for all signals before the program installs its own.
	minHintDelay = time.Second
	// maxHintDelay is how long after CMD's start the guard stops waiting for CMD to install a handler for the hint.
	maxHintDelay = 10 * time.Second
	// hintPollInterval is how often the guard checks whether CMD has a handler for the hint.
	hintPollInterval = 50 * time.Millisecond
)

// deliverHint sends the pending hint signal to CMD, or retries later if CMD is not ready for it. If CMD handles the signal, only
// CMD gets it, so that its children can finish the current step. Otherwise the signal is meant to end CMD, and goes to its whole
// process group.
func (g *guard) deliverHint() {
	g.hintTimer = nil
	age, handles := time.Since(g.startedAt), g.running && handlesSignal(g.cmdPID, g.hint)
	switch {
	case g.killAt != 0: // CMD is already being stopped.
	case handles && age >= minHintDelay:
		_ = unix.Kill(g.cmdPID, g.hint)
	case age >= maxHintDelay:
		g.signalGroup(g.hint)
	default:
		g.hintTimer = time.After(hintPollInterval)
	}
}
