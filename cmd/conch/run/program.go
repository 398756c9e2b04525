package run

import (
	"context"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// Program is what a run needs of the process around it.
type Program struct {
	Connect func(context.Context) (*sdk.Client, error)
	Timeout time.Duration // for the first contact with the cluster, and for each question
	// Cell is the name of the cell, and Endpoints the variable that leads to it, as NAME=VALUE.
	Cell, Endpoints string

	Results  *report.Printer // on standard output
	Messages *report.Printer // words the parts of messages
	// Insist writes a message to standard error, also with Quiet. Any goroutine may call it.
	Insist func(format string, args ...any)
	// SayHeld says that a lock or candidacy without a command lasts until Ctrl-C.
	SayHeld  func(what, name string)
	Quiet    bool // no messages but those that the exit status does not imply
	Terminal bool // standard error is a terminal

	Getenv func(name string) (string, bool)
	// Environment returns that of a command: without the variables in not, and with own, NAME=VALUE each.
	Environment func(not []string, own ...string) []string
}

// say writes a message to standard error, unless Quiet asks for none.
func (a *Program) say(format string, args ...any) {
	if !a.Quiet {
		a.Insist(format, args...)
	}
}

// Tenure is what this process holds until it gives it back or loses it: an *sdk.Lock or an *sdk.Leadership.
type Tenure interface {
	Token() sdk.Token
	Done() <-chan struct{}
	Err() error
	Deadline() time.Time
	Predecessor() sdk.Predecessor
	Session() *sdk.Session
	Contended() <-chan struct{}
	Contention() (sdk.Contention, error)
	EndDelay(ctx context.Context) error // once it is lost, and what ran under it has ended
}
