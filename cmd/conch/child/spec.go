package child

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"
)

// LeftoverGrace is how long the processes that CMD left behind may take to exit by themselves before they are stopped.
const LeftoverGrace = time.Second

// Spec says what to run and when to stop it.
type Spec struct {
	Path string   // the result of Lookup
	Args []string // includes the command's name as Args[0]
	Env  []string // the whole environment, KEY=value
	// Dir is the working directory of CMD. If it is empty, CMD starts in the directory of conch.
	Dir string
	// Input is the standard input of CMD. If it is empty, CMD inherits the standard input of conch.
	Input string
	// User is the user of CMD, or nil for the user of conch. If that is another user, an empty Input is an empty pipe.
	User *User

	// StdoutCopy and StderrCopy, if set, each receive a copy of a stream of CMD until Run returns. That stream is then a pipe, never a
	// terminal. StdoutCopy requires StderrCopy.
	StdoutCopy, StderrCopy io.Writer
	// OutputCopy, if set, receives a copy of both streams in the same way, and must be safe for concurrent use. The order between the
	// streams is kept if conch writes both to one file, and no other copy is set.
	OutputCopy io.Writer
	Output     Output

	// KillAfter is the time between SIGTERM and SIGKILL; 0 sends both at once.
	KillAfter time.Duration
	// Overrun limits KillAfter when the lock's Deadline has passed: SIGKILL is sent at most this long after the deadline,
	// however late SIGTERM was.
	Overrun time.Duration
	// Until is called when the lock is lost, and returns the latest time for SIGKILL. If it is nil, only KillAfter applies.
	Until func() time.Time

	// Leftovers says what happens to processes that outlive CMD while the lock is held.
	Leftovers Leftovers

	// Unstoppable is called with the processes that conch cannot stop, immediately and then periodically until they have exited.
	// It may be nil.
	Unstoppable func(ps []Process, lost bool)
	// MarkerVariables are the entries of Env that identify this tenure in its cell. After the lock is lost, a process that has all of
	// them in its environment counts as part of the command's work, even if a daemon started it.
	MarkerVariables []string
	// IsForeignEntry reports whether an environment entry shows that a process belongs to another tenure, although the process has all
	// MarkerVariables. IsForeignEntry may be nil.
	IsForeignEntry func(entry string) bool

	// Signals delivers the signals that conch receives; see Listen.
	Signals <-chan os.Signal
	// SignalsOnlyCommand forwards them only to CMD while it runs, as if they had been sent to it, and not to its process group.
	SignalsOnlyCommand bool
	// MayGiveUp reports whether a terminating signal ends the wait for unstoppable processes. If it is nil, every such signal does.
	MayGiveUp func() bool

	// Hints delivers signals that conch itself originates, such as the --on-contention signal. CMD gets a hint once it is ready
	// to handle it. Hints may be nil.
	Hints <-chan syscall.Signal

	// Started, if set, is called when CMD has started.
	Started func(Tree)
	// Wills delivers what the guard does if conch dies. Each value replaces the last, and nil means nothing. Wills may be nil.
	Wills <-chan *Will
	// TemporaryFile, if set, is a file that the guard removes if conch dies.
	TemporaryFile string

	// Lost is closed when the lock is lost.
	Lost <-chan struct{}

	// Deadline returns the time until which the lock is valid without another renewal. It is polled every DeadlineEvery, and more
	// often when that time is near. A nil function or a zero time means no deadline.
	Deadline      func() time.Time
	DeadlineEvery time.Duration
}

// Tree refers to the processes of a running command.
type Tree struct{ guardPID, cmdPID int }

// Will is a conch command that the guard becomes after conch has died, once all of CMD's work has certainly ended. Only Linux can prove
// that. The arguments and the environment appear in no process list.
type Will struct{ Args, Env []string }

// Output says how CMD's standard output and error reach those of conch. With the zero value, CMD inherits them.
type Output struct {
	// Reopenable lets CMD open /dev/stdout and /dev/stderr. CMD gets a pipe in place of a socket, which cannot be opened, and in
	// place of a regular file, which a shell's > would truncate.
	Reopenable bool
	// Prefix, if set, is written before each line. CMD then writes to pipes, never to a terminal.
	Prefix string
}

// Leftovers is the policy for processes that outlive CMD.
type Leftovers int

// The policies for leftover processes. If the lock is lost first, the processes are stopped in any case.
const (
	EndLeftovers   Leftovers = iota // they get LeftoverGrace to exit, then SIGTERM and SIGKILL
	AwaitLeftovers                  // Run waits until they have exited by themselves
	LeaveLeftovers                  // Run returns immediately, and they keep running
)

// Process is a process that CMD left behind, or that conch cannot stop.
type Process struct {
	PID    int
	Name   string
	User   string            `json:",omitempty"` // set only if conch cannot stop the process
	Reason UnstoppableReason `json:",omitempty"`
}

// UnstoppableReason is the reason why conch cannot stop a process.
type UnstoppableReason string

// The reasons why conch cannot stop a process.
const (
	NoPermission    UnstoppableReason = "no permission to signal it"
	StuckInKernel   UnstoppableReason = "it is stuck in the kernel and ignores SIGKILL"
	StartedByDaemon UnstoppableReason = "it was started by a daemon"
	DaemonClient    UnstoppableReason = "its work runs in a daemon"
)

// String returns the process ID, the name, and the user if it is known.
func (p Process) String() string {
	if p.User == "" {
		return fmt.Sprintf("%d (%s)", p.PID, p.Name)
	}
	return fmt.Sprintf("%d (%s) of user %s", p.PID, p.Name, p.User)
}

// Result describes how the command ended.
type Result struct {
	// Code is CMD's exit code, or 128+n if signal n killed it.
	Code int
	// Signal is the signal that ended CMD, if it was sent to conch or typed at the terminal. Otherwise it is 0.
	Signal syscall.Signal
	// DiedFrom is the signal that killed CMD, whoever sent it. It is 0 if CMD exited.
	DiedFrom syscall.Signal
	// Lost is true if the lock was lost while CMD or one of its descendants was running.
	Lost bool
	// NotStarted is true if the lock was lost before CMD could start. Lost is then true as well.
	NotStarted bool
	// SearchSkipped is true if the process table could not be read in time after a loss, so Unstoppable may be incomplete.
	SearchSkipped bool
	// Killed is true if a process had to be killed with SIGKILL.
	Killed bool
	// Terminated is true if conch received SIGTERM and forwarded it to CMD.
	Terminated bool
	// Interrupted is true if conch received any terminating signal, such as Ctrl-C, and forwarded it to CMD.
	Interrupted bool
	// GuardDied is true if the guard was killed, which also killed CMD.
	GuardDied bool
	// Leftovers lists the processes that CMD left behind and that had to be stopped.
	Leftovers []Process
	// HadDaemonClient is true if CMD left the client of a daemon behind, whose work may continue.
	HadDaemonClient bool
	// Unstoppable lists the processes that conch could not stop. They have exited by themselves, unless GaveUp is true.
	Unstoppable []Process
	// GaveUp is true if a signal told conch to exit while an unstoppable process was still running.
	GaveUp bool
}

// Exit describes a process of a Pool that has exited.
type Exit struct {
	PID    int
	Signal syscall.Signal // the signal that killed the process, or 0
}

// maxEnvValueBytes limits the value of an environment variable for the command, because the kernel rejects much longer values.
const maxEnvValueBytes = 64 << 10

// FitsEnv reports whether value is short enough for an environment variable, and contains no NUL byte.
func FitsEnv(value []byte) bool {
	return len(value) <= maxEnvValueBytes && bytes.IndexByte(value, 0) < 0
}
