package run

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// MaxLockDelay is the longest lock delay that a cell accepts.
const MaxLockDelay = time.Hour

// Request holds the options that Lock, Elect and Once share: what to run, how long to wait, and which labels to show to other
// clients. The fields correspond to the flags of conch lock.
type Request struct {
	Description string   // names the lock or election in messages, such as "lock backup"
	Cmd         []string // if empty, the lock is held until a signal arrives
	Labels      map[string]string

	Wait             time.Duration
	HasWait          bool   // Wait is set and limits the wait
	WaitFlag         string // the flag that has set Wait, if that flag is not --wait
	Try              bool
	IsWaitExplicit   bool // the user has set Try or Wait, which conch once chooses by itself
	WaitsForCluster  bool // a candidate retries if the cluster is down at its start
	ConflictExitCode int  // exit code if the lock is held or the wait times out

	TTL             time.Duration
	AtLeast, AtMost time.Duration
	KillAfter       time.Duration
	LockDelay       LockDelayFlag
	Leftovers       child.Leftovers
	Output          child.Output
	Dir, Input      string      // see child.Spec
	User            *child.User // see child.Spec
	// UserError says why the command cannot run as the user of its line. The run then fails, and never uses the user of conch.
	UserError error

	Fence      bool             // advance the fence in PostgreSQL before the command starts
	Contention ContentionSignal // sent to the command when others wait for the lock
	WatchFile  string           // the command modifies this file while it makes progress
	StaleAfter time.Duration    // the lock is given up if WatchFile does not change for this long

	path string          // path of the command's binary; empty without a command
	stop <-chan struct{} // closed when conch cron asks this process to stop waiting; nil in other processes
}

// lookUpCommand finds the command's binary, so that a missing command fails before conch contacts the cluster.
func (t *Request) lookUpCommand() (err error) {
	if len(t.Cmd) > 0 {
		t.path, err = child.Lookup(t.Cmd[0])
	}
	if err == nil && t.Dir != "" {
		t.path, err = filepath.Abs(t.path)
	}
	return WithStartExitCode(err)
}

// CheckDirectory returns an error unless a command can start in dir.
func CheckDirectory(dir string) error {
	_, err := os.Stat(dir + "/.") // The dot needs a directory, and the permission to enter it.
	if err != nil {
		return fmt.Errorf("cannot start the command in %s: %w", report.Escape(dir), errors.Unwrap(err))
	}
	return nil
}

// lockDelayMargin is how much longer the default lock delay is than --kill-after. It covers the time for the holder to learn of
// the loss, and to kill a guard process that hangs.
const lockDelayMargin = 500 * time.Millisecond

// LockDelayFlag is the value of the --lock-delay flag. The zero value selects the default delay.
type LockDelayFlag struct {
	time.Duration
	Explicit bool
}

// Set parses the flag's value.
func (d *LockDelayFlag) Set(text string) (err error) {
	d.Duration, err = time.ParseDuration(text)
	d.Explicit = err == nil
	return err
}

// String returns the flag's value, or "" if the flag was not given.
func (d *LockDelayFlag) String() string {
	if !d.Explicit {
		return ""
	}
	return d.Duration.String()
}

// Type returns the name of the flag's type for the help text.
func (d *LockDelayFlag) Type() string { return "duration" }

// effectiveLockDelay returns the lock delay to request from the cell. The default is long enough for a command that takes all of
// --kill-after to exit.
func (t *Request) effectiveLockDelay() time.Duration {
	if t.LockDelay.Explicit {
		return t.LockDelay.Duration
	}
	return min(t.KillAfter, MaxLockDelay-lockDelayMargin) + lockDelayMargin
}

// gracePeriod returns how long a command may keep running after the lock is lost, so that it has exited before the next holder
// starts:
//
//	the client gives up    the cell ends the lock              the next holder starts
//	   SIGTERM ------------------|------- lock delay ---------------------|
//	      |------- grace ------- SIGKILL                     |-- margin --|
//
// The whole grace period must fit into the lock delay, because the delay may already be running when the client learns of the
// loss, as after --at-most or a forced break.
func (t *Request) gracePeriod(delay time.Duration) time.Duration {
	return min(max(delay-lockDelayMargin, 0), t.KillAfter)
}

// killDeadline returns the time by which the command must have exited, after a lock with the given deadline was lost for the
// reason why.
func (t *Request) killDeadline(deadline time.Time, why error, delay time.Duration) time.Time {
	now := time.Now()
	if errors.Is(why, sdk.ErrResigned) {
		return now.Add(t.KillAfter) // The command resigned by itself, so its protected work is done.
	}
	if errors.Is(why, errKillAfterExpired) {
		return now
	}
	if deadline.Before(now) {
		now = deadline
	}
	return now.Add(t.gracePeriod(delay))
}
