package run

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
)

// MaxLockDelay is the longest lock delay that a cell accepts.
const MaxLockDelay = time.Hour

// Request is what Lock, Elect and Once have in common: what to run, for how long to wait, and
// what to tell other clients. The fields have the meaning of the flags of conch lock.
type Request struct {
	What   string   // is held, in messages: "lock backup"
	Cmd    []string // empty: hold until a signal comes
	Labels map[string]string

	Wait     time.Duration
	Bounded  bool // Wait counts
	Try      bool
	Conflict int // exit status when the wait was in vain

	TTL             time.Duration
	AtLeast, AtMost time.Duration
	KillAfter       time.Duration
	LockDelay       ChosenDelay
	Leftovers       child.Leftovers

	Contention ContentionSignal // for the command when others wait
	WatchFile  string           // changes while the command makes progress
	Stale      time.Duration    // without a change, after which the grant is given up

	path string // of the program; empty without a command
}

// find looks the program up, before anything is asked of a cluster.
func (t *Request) find() (err error) {
	if len(t.Cmd) > 0 {
		t.path, err = child.Lookup(t.Cmd[0])
	}
	return CannotStart(err)
}

// margin is what a lock delay has beyond --kill-after. In that time the news of a loss
// arrives, and a guard process that hangs is killed.
const margin = 500 * time.Millisecond

// ChosenDelay is the value of --lock-delay. The zero value leaves it to conch.
type ChosenDelay struct {
	time.Duration
	Chosen bool
}

// Set takes the value of the flag.
func (d *ChosenDelay) Set(text string) (err error) {
	d.Duration, err = time.ParseDuration(text)
	d.Chosen = err == nil
	return err
}

// String is the value of the flag, nothing when it was not given.
func (d *ChosenDelay) String() string {
	if !d.Chosen {
		return ""
	}
	return d.Duration.String()
}

// Type names the kind of value in the help.
func (d *ChosenDelay) Type() string { return "duration" }

// delay is the time that the cell is asked to leave between a loss and the next grant: enough
// for a command that takes all of --kill-after to end.
func (t *Request) delay() time.Duration {
	switch {
	case t.LockDelay.Chosen:
		return t.LockDelay.Duration
	case len(t.Cmd) == 0:
		return 0
	}
	return min(t.KillAfter, MaxLockDelay-margin) + margin
}

// grace is how long a command may run on after a loss, so that it has ended before the
// next one begins:
//
//	the client gives up    the cell lets go                      the next one begins
//	   SIGTERM ------------------|------- lock delay ---------------------|
//	      |------- grace ------- SIGKILL                     |-- margin --|
//
// All of it has to fit into the lock delay, although the client gives up an expired
// session after nine tenths of its TTL: it closes that session then, and the cell may
// hear of it. A break, a pre-emption, and the end of a session by an operator are heard
// of when the delay runs already.
func (t *Request) grace(delay time.Duration) time.Duration {
	return min(max(delay-margin, 0), t.KillAfter)
}

// until is when a command must have ended that runs under a grant with this deadline, which was just lost.
func (t *Request) until(deadline time.Time, why error, delay time.Duration) time.Time {
	now := time.Now()
	if errors.Is(why, sdk.ErrResigned) {
		return now.Add(t.KillAfter) // it gave the leadership back itself, so its work is done
	}
	if deadline.Before(now) {
		now = deadline
	}
	return now.Add(t.grace(delay))
}
