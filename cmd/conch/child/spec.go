package child

import (
	"bytes"
	"fmt"
	"os"
	"syscall"
	"time"
)

// GuardArg is the first argument with which conch starts itself as a guard.
// main hands such a start to Guard before anything else.
const GuardArg = "__guard"

// LeftoverGrace is how long processes that CMD left behind may take to end by
// themselves before they are stopped.
const LeftoverGrace = time.Second

// Spec says what to run and when to stop it.
type Spec struct {
	Path string   // from Lookup
	Args []string // with Args[0]
	Env  []string // the whole environment, KEY=value

	// KillAfter is the time between SIGTERM and SIGKILL; 0 sends both at once.
	KillAfter time.Duration
	// Overrun bounds that time for a lock whose Deadline has passed: SIGKILL comes at
	// the latest so long after the deadline, however late SIGTERM was.
	Overrun time.Duration
	// Until bounds it for every loss: it is asked once the lock is lost. nil: no bound.
	Until func() time.Time

	// Leftovers says what becomes of processes that outlive CMD while the lock is held.
	Leftovers Leftovers

	// Unstoppable is told which processes conch cannot stop: at once, and again from
	// time to time until they have ended. nil: nothing is said.
	Unstoppable func(ps []Process, lost bool)
	// Marks are entries of Env that no other grant has. After a loss a process with all
	// of them that a daemon started counts as part of the command's work.
	Marks []string

	// Signals received by conch, from Listen.
	Signals <-chan os.Signal

	// Hints are signals that conch itself has for CMD, which gets them once it can take them;
	// nil: none.
	Hints <-chan syscall.Signal

	// Lost is closed when the lock is lost.
	Lost <-chan struct{}

	// Deadline tells until when the lock is good if nothing more is heard; nil
	// or a zero time: no deadline. It is asked every DeadlineEvery.
	Deadline      func() time.Time
	DeadlineEvery time.Duration
}

// Leftovers is what becomes of processes that outlive CMD.
type Leftovers int

// The ways to treat leftovers. A loss of the lock ends them in any case.
const (
	EndLeftovers   Leftovers = iota // they get LeftoverGrace, and then the treatment of a loss
	AwaitLeftovers                  // Run returns when they have ended by themselves
	LeaveLeftovers                  // Run returns at once, and they live on
)

// Process is a process that CMD left behind, or that conch cannot stop.
type Process struct {
	PID  int
	Name string
	User string `json:",omitempty"` // of one that conch cannot stop
	Why  Why    `json:",omitempty"`
}

// Why says why conch cannot stop a process.
type Why string

// The reasons.
const (
	Forbidden Why = "no permission to signal it"
	Stuck     Why = "it is stuck in the kernel and ignores SIGKILL"
	Elsewhere Why = "it was started by a daemon"
	Front     Why = "its work runs in a daemon"
)

// String is the process id, the name, and the user where that is known.
func (p Process) String() string {
	if p.User == "" {
		return fmt.Sprintf("%d (%s)", p.PID, p.Name)
	}
	return fmt.Sprintf("%d (%s) of user %s", p.PID, p.Name, p.User)
}

// Result is how the command ended.
type Result struct {
	// Code is CMD's exit status, 128+n when signal n killed it.
	Code int
	// Signal ended CMD and had been meant for conch, or for its whole job: it was sent
	// to conch, or typed at the terminal. 0: CMD ended otherwise.
	Signal syscall.Signal
	// Lost: the lock was lost while CMD or something it left behind ran.
	Lost bool
	// Killed: something had to be killed with SIGKILL.
	Killed bool
	// Terminated: a SIGTERM came and was sent on to CMD.
	Terminated bool
	// Told: a signal that asks programs to end came, such as Ctrl-C, and was sent on to CMD.
	Told bool
	// GuardDied: the guard was killed, and CMD with it.
	GuardDied bool
	// Left are processes that CMD left behind and that had to be stopped.
	Left []Process
	// Unstoppable are the processes that conch could not stop. They have ended by
	// themselves, unless GaveUp.
	Unstoppable []Process
	// GaveUp: a signal told conch to end while a process that it cannot stop ran on.
	GaveUp bool
}

// maxEnvValue bounds a value in the environment of a command; the system
// refuses much longer ones.
const maxEnvValue = 64 << 10

// FitsEnv says whether a value can be a variable.
func FitsEnv(value []byte) bool { return len(value) <= maxEnvValue && bytes.IndexByte(value, 0) < 0 }
