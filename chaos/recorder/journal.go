package recorder

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

// Sink records the requests and observations of clients.
type Sink interface {
	// Begin records an operation before it is invoked, and returns its id.
	Begin(o check.Operation) int
	// End replaces the record when the operation has returned.
	End(id int, o check.Operation)
	// Until records until when the client believed that it held the grant of an
	// operation.
	Until(id int, t check.Time)
	// Session records a session when the client stops using the session.
	Session(s check.Session)
	// Notice records that a client was notified of an operator's revocation.
	Notice(n check.Notice)
	// Lost records a session that ended although its client did not close it.
	Lost(l Loss)
	// Count increments the counter of an event.
	Count(what string)
	// Write writes to the resource that a lock or an election protects. It returns an error if the resource rejects the token as
	// stale.
	Write(name string, token sdk.Token) error
	// MayBeRevoked reports whether an operator may have ended the grant with the token, or the session. If token is 0, only the
	// session is considered.
	MayBeRevoked(session, token uint64) bool
}

// Loss is a session that ended although its client did not close it.
type Loss struct {
	Client  string
	Session sdk.SessionID
	TTL     time.Duration
	At      check.Time
	Pinned  string // The only node that the client connects to. Empty if the client uses any node.
	Reason  string
}

// Journal records a history, and also acts as the protected resource that the clients write to. It is safe for concurrent use.
type Journal struct {
	// OnViolation is called for every violation that is detected during the run. It may be nil.
	OnViolation func()

	mu         sync.Mutex
	h          check.History
	guard      fence.Guard
	newest     map[string]sdk.Token // The largest token that the resource accepted, by lock.
	owners     map[uint64]string    // The client's name, by session.
	counts     map[string]int
	losses     []Loss
	violations []string
}

// NewJournal returns an empty journal.
func NewJournal() *Journal {
	return &Journal{newest: map[string]sdk.Token{}, owners: map[uint64]string{}, counts: map[string]int{}}
}

// Begin implements Sink.
func (j *Journal) Begin(o check.Operation) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	if o.Session != 0 {
		j.owners[o.Session] = o.Client
	}
	o.Outcome, o.Return = check.Unknown, check.Forever
	j.h.Operations = append(j.h.Operations, o)
	return len(j.h.Operations) - 1
}

// End implements Sink. It counts the operation by kind and outcome.
func (j *Journal) End(id int, o check.Operation) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.h.Operations[id] = o
	what := string(o.Kind) + " " + string(o.Outcome)
	if o.Outcome == check.Refused {
		what += " " + o.Code
	}
	j.counts[what]++
}

// Until implements Sink.
func (j *Journal) Until(id int, t check.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.h.Operations[id].Until = t
}

// Session implements Sink.
func (j *Journal) Session(s check.Session) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.h.Sessions = append(j.h.Sessions, s)
}

// Notice implements Sink.
func (j *Journal) Notice(n check.Notice) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.h.Notices = append(j.h.Notices, n)
}

// Lost implements Sink.
func (j *Journal) Lost(l Loss) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.losses = append(j.losses, l)
	j.counts["sessions lost"]++
}

// Count implements Sink.
func (j *Journal) Count(what string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts[what]++
	if what == HolderRejectedCounter {
		j.addViolationLocked(what)
	}
}

// Write implements Sink. It also checks that fence.Guard accepts a token exactly if no larger token was seen.
func (j *Journal) Write(name string, token sdk.Token) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts["writes to what a lock protects"]++
	err := j.guard.Check(name, token)
	if fresh := token >= j.newest[name]; fresh != (err == nil) {
		j.addViolationLocked(fmt.Sprintf("the fence answers %v to token %d for %q, and the largest token was %d",
			err, token, name, j.newest[name]))
	}
	j.newest[name] = max(j.newest[name], token)
	return err
}

// MayBeRevoked implements Sink.
func (j *Journal) MayBeRevoked(session, token uint64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.ContainsFunc(j.h.Interventions, func(x check.Intervention) bool {
		return x.Outcome != check.Refused &&
			((x.Kind == check.EndSession && x.Session == session) || (x.Kind != check.EndSession && token != 0 && x.Token == token))
	})
}

// Violation records a violation that was detected during the run, without the checkers.
func (j *Journal) Violation(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.addViolationLocked(fmt.Sprintf(format, args...))
}

// addViolationLocked records a violation. The caller must hold mu.
func (j *Journal) addViolationLocked(text string) {
	if !slices.Contains(j.violations, text) {
		j.violations = append(j.violations, text)
	}
	if j.OnViolation != nil {
		j.OnViolation()
	}
}

// Violations returns the violations that were detected during the run.
func (j *Journal) Violations() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.violations)
}

// Losses returns the lost sessions, except for sessions that an operator ended or may have ended.
func (j *Journal) Losses() []Loss {
	j.mu.Lock()
	list := slices.Clone(j.losses)
	j.mu.Unlock()
	return slices.DeleteFunc(list, func(l Loss) bool { return j.MayBeRevoked(uint64(l.Session), 0) })
}

// Counts returns a copy of all counters.
func (j *Journal) Counts() map[string]int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return maps.Clone(j.counts)
}

// Owner returns the name of a session's client, or "" if the session is unknown.
func (j *Journal) Owner(session sdk.SessionID) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.owners[uint64(session)]
}

// Operations returns a copy of the operations that have been recorded so far.
func (j *Journal) Operations() []check.Operation {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.h.Operations)
}

// History returns the history. Nothing may be recorded after this call.
func (j *Journal) History() *check.History {
	j.mu.Lock()
	defer j.mu.Unlock()
	return &j.h
}

// beginIntervention records an operator's request before the request is sent.
func (j *Journal) beginIntervention(x check.Intervention) (id int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	x.Outcome, x.Return = check.Unknown, check.Forever
	j.h.Interventions = append(j.h.Interventions, x)
	return len(j.h.Interventions) - 1
}

// endIntervention records the response to an operator's request.
func (j *Journal) endIntervention(id int, x check.Intervention) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.h.Interventions[id] = x
}

// beginResize records a resize before it is sent. Its outcome stays unknown until endResize.
func (j *Journal) beginResize(x check.Resize) (id int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	x.Outcome, x.Return = check.Unknown, check.Forever
	j.h.Resizes = append(j.h.Resizes, x)
	return len(j.h.Resizes) - 1
}

// endResize records the response to a resize.
func (j *Journal) endResize(id int, x check.Resize) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.h.Resizes[id] = x
}
