package run

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/pgfence"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// Program is the environment in which Lock, Elect and Once run: the way to connect, the output, and the environment variables.
type Program struct {
	Connect func(context.Context) (*sdk.Client, error)
	Timeout time.Duration // limits the first contact with the cluster, and each later query
	// Cell is the name of the cell. Endpoints is the environment entry with the cluster's addresses, as NAME=VALUE.
	Cell, Endpoints string
	// HasCredential is true if the client presents a credential or a certificate. Only Lock uses it.
	HasCredential bool

	Results  *report.Printer // prints results to standard output
	Messages *report.Printer // formats times, holders and errors for messages
	// PrintAlways writes a warning to standard error, even if Quiet is set. Inform writes a message that is not a problem. Both are
	// safe for concurrent use.
	PrintAlways, Inform func(format string, args ...any)
	// PrintHeld tells the user that a lock or candidacy without a command lasts until Ctrl-C.
	PrintHeld func(what, name string)
	Quiet     bool // print only messages that the exit code does not imply
	Terminal  bool // standard error is a terminal

	Getenv func(name string) (string, bool)
	// Environment returns the environment for the command. It omits the variables in exclude, and adds the NAME=VALUE entries in
	// extra.
	Environment func(exclude []string, extra ...string) []string
	// OwnEnvironment returns the environment for another conch process with the same connection settings. Without it, there is no will.
	OwnEnvironment func() []string

	commands commandCounter

	fencerOnce sync.Once
	fencer     *pgfence.Fencer // see sharedFencer
}

// printf writes a message to standard error, unless Quiet is set.
func (a *Program) printf(format string, args ...any) {
	if !a.Quiet {
		a.Inform(format, args...)
	}
}

// warnf is printf for a problem.
func (a *Program) warnf(format string, args ...any) {
	if !a.Quiet {
		a.PrintAlways(format, args...)
	}
}

// ReportLeftovers names the processes that a command has left behind, and that had to be stopped.
func (a *Program) ReportLeftovers(command string, r child.Result) {
	var left []string
	for _, p := range r.Leftovers {
		left = append(left, p.String())
	}
	if len(left) > 0 {
		a.printf("stopped the processes that %s left behind: %s", report.Escape(command), report.Escape(strings.Join(left, ", ")))
	}
}

// Tenure is the *sdk.Lock or *sdk.Leadership that this process holds.
type Tenure interface {
	Token() sdk.Token
	Done() <-chan struct{}
	Err() error
	Deadline() time.Time
	Predecessor() sdk.Predecessor
	Session() *sdk.Session
	Contended() <-chan struct{}
	Contention() (sdk.Contention, error)
	Discard(ctx context.Context) error
	EndDelay(ctx context.Context) error // confirms the stop; call it after a loss, once the command has ended
}
