//go:build unix

package child

import "time"

// conch and its guard exchange JSON objects over their socket. The end of the stream means that the other process has died.

// order is a message from conch to the guard. Exactly one field is set, except in the first order.
type order struct {
	Start    *startConfig `json:",omitempty"` // only in the first order, which may also have a Deadline
	Signal   int          `json:",omitempty"` // send this signal to CMD's process group
	Hint     int          `json:",omitempty"` // send this signal to CMD once CMD is ready for it
	Deadline int64        `json:",omitempty"` // stop CMD at this nanosecond of bootClock, unless a later order extends it
	Stop     int64        `json:",omitempty"` // the lock is lost; send SIGKILL no later than this boot time
	Will     *Will        `json:",omitempty"` // replaces the guard's will; one without arguments revokes it
}

// replaces reports whether o makes the unsent order old unnecessary. Only the latest deadline and will count, and a repeated signal
// needs to be sent only once. The later order is the one to keep, because a stop followed by a continue differs from the
// reverse.
func (o order) replaces(old order) bool {
	return o.Start == nil && old.Start == nil && o.Signal == old.Signal && o.Hint == old.Hint &&
		(o.Deadline != 0) == (old.Deadline != 0) && (o.Stop != 0) == (old.Stop != 0) && (o.Will != nil) == (old.Will != nil)
}

// startConfig tells the guard how to run CMD. CMD's environment is the guard's own. CMD's arguments are not, so that a
// search of the process list does not take the guard for CMD. The texts are bytes, because they need not be valid UTF-8.
type startConfig struct {
	Path        []byte
	Args        [][]byte // includes CMD's name
	KillAfter   time.Duration
	Overrun     time.Duration
	Leftovers   Leftovers
	SharedGroup bool // the guard and CMD stay in conch's process group
	Probe       bool // the guard starts a signalProbe

	// These fields are those of the Spec.
	SignalsOnlyCommand bool
	MarkerVariables    []string
	TemporaryFile      string

	// As is nil unless CMD runs as another user. CMD then does not get the guard's environment.
	As *userConfig `json:",omitempty"`
}

// convertTexts converts between strings and the bytes that JSON passes unchanged.
func convertTexts[To, From string | []byte](texts []From) []To {
	converted := make([]To, len(texts))
	for i, text := range texts {
		converted[i] = To(text)
	}
	return converted
}

// guardMessage is a message from the guard to conch. Exactly one field is set.
type guardMessage struct {
	Started  int         `json:",omitempty"` // CMD's process ID
	Failed   int         `json:",omitempty"` // errno if CMD could not be started; no notice follows
	Stopped  int         `json:",omitempty"` // CMD was stopped by this signal
	Ended    *exitReport `json:",omitempty"` // CMD has exited, but processes that it left behind are still running
	Expired  bool        `json:",omitempty"` // the lock's deadline has passed, so CMD is being stopped
	Finished *exitReport `json:",omitempty"` // the guard's work is done; no notice follows
}

// exitReport describes how CMD and its descendants ended.
type exitReport struct {
	Code       int
	Signaled   bool      // a signal killed CMD
	Killed     bool      // a process had to be killed with SIGKILL
	Left       []Process `json:",omitempty"`
	Survivors  bool      `json:",omitempty"` // some processes could not be killed, and conch takes them over
	NotStarted bool      `json:",omitempty"` // the deadline had passed before CMD could start

	HadDaemonClient bool `json:",omitempty"` // CMD left the client of a daemon behind
}
