package main

import (
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
)

// These are the real-time limits for running one seed, which normally takes a second or two, and for shrinking a failure, which takes
// some hundred runs.
const (
	runTimeout    = 5 * time.Minute
	shrinkTimeout = 2 * time.Hour
)

// watchdog reports a run that hangs. A run limits its virtual time, but not its real time.
type watchdog struct {
	out  io.Writer
	exit func(hung runs.Violation) // Writes the partial report and exits the process.
}

// startTimer reports the named activity as hung, with the command that reproduces the hang, unless done is called within the timeout.
func (w watchdog) startTimer(what, replay string, most time.Duration) (done func()) {
	timer := time.AfterFunc(most, func() {
		hung := runs.Violation{
			Property: string(sim.Harness),
			What:     fmt.Sprintf("%s did not finish within %v", what, most),
			Replay:   replay,
			Full:     replay,
		}
		// Print the command first, because collecting the stacks blocks if the hung loop cannot be preempted.
		fmt.Fprintf(w.out, "VIOLATION: %s\nreplay: %s\n", hung.What, replay)
		fmt.Fprintf(w.out, "its goroutines:\n%s\n", goroutineStacks())
		w.exit(hung)
	})
	return func() { timer.Stop() }
}

// reportHang adds a hung run to the tally, writes the tally if a report file is named, and returns the exit code.
func reportHang(t *runs.Tally, hung runs.Violation, into string, stderr io.Writer) int {
	t.Found = append(t.Found, hung)
	if into != "" {
		if err := t.Write(into); err != nil {
			fmt.Fprintln(stderr, err)
		}
	}
	return 1
}

// goroutineStacks returns the stack traces of all goroutines.
func goroutineStacks() []byte {
	b := make([]byte, 4<<20)
	return b[:runtime.Stack(b, true)]
}
