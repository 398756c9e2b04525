package sdk

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// State is the health of a session.
type State int

// The session states. A session alternates between Healthy and Jeopardy until it is Lost.
const (
	// Healthy means that the client is connected, and that a keep-alive sent within the last 45% of the TTL was
	// acknowledged.
	Healthy State = iota
	// Jeopardy means that the client is disconnected, or has had no acknowledgement for 45% of the TTL. The session
	// still holds its locks.
	Jeopardy
	// Lost means that the session has ended and holds no locks. This state is final.
	Lost
)

// String returns the name of the state.
func (s State) String() string {
	switch s {
	case Healthy:
		return "healthy"
	case Jeopardy:
		return "jeopardy"
	case Lost:
		return "lost"
	default:
		return fmt.Sprintf("State(%d)", int(s))
	}
}

const (
	// The safe time is the part of a time to live that the client relies on. The rest
	// allows for clocks that run at different rates.
	safeNum, safeDen = 9, 10
	// beatsPerTTL keep-alives are sent in a time to live; an unacknowledged
	// one is followed by another after half of that time.
	beatsPerTTL = 3
	// maxSlots is how many slots there are at the most between two keep-alives of
	// a session, and slotSessions how many sessions share one at the least. The
	// sessions of a client are dealt to them in turn.
	maxSlots     = 1024
	slotSessions = 512
	// maxBeats is how many unacknowledged keep-alives are remembered. The
	// oldest is forgotten first, because its acknowledgement would extend the deadline least.
	maxBeats = 32
	// switchPart is for which part of the time to live a session in jeopardy
	// waits for the acknowledgement of a keep-alive before another node is tried.
	switchPart = 4
)

// Session is a lease that owns locks. Its locks are released when it ends. The client keeps it alive until it is
// closed or lost. It is safe for concurrent use.
type Session struct {
	all  *sessions // those of its client
	id   SessionID
	ttl  time.Duration
	safe time.Duration
	done chan struct{}
	// nonce is that of its opening, which the cell keeps. It distinguishes the session from
	// one of the same id in another cell at the same address, or in a restored backup.
	nonce  []byte
	labels map[string]string

	// Guarded by core.mu. Times are those of the client's clock.
	err        error // why it is over; nil while it is not
	on         *conn // on which the cell has confirmed that it knows the session
	state      State
	changed    chan struct{} // closed and replaced when state changes
	beats      beats
	claims     claims
	keeps      keeps
	sequences  sequences
	calls      map[uint64]*call // unanswered ones by id
	progress   time.Duration    // how long its owner may report none; 0: for ever
	progressed time.Duration    // when it was reported last
	dueAt      time.Duration    // when the keeper looks again
	place      int              // in the agenda
	closed     chan struct{}    // closed when the cell has acknowledged Close; nil: not begun
	closeErr   error
	closing    *call // that closes it in the cell; nil: none yet
	cleanups   int   // releases and withdrawals that the cell has not acknowledged
	urgent     bool  // the session is closed in the cell without waiting for those
	functions  int   // calls of Do and Lead that may be running a function under its locks
}

// ID returns the session's ID.
func (s *Session) ID() SessionID { return s.id }

// TTL returns how long the cluster keeps the session without a keep-alive.
func (s *Session) TTL() time.Duration { return s.ttl }

// Done returns a channel that is closed when the session ends. Err then returns the reason.
func (s *Session) Done() <-chan struct{} { return s.done }

// Err returns nil while the session is valid. After that it returns the reason, such as ErrSessionExpired,
// ErrSessionEnded or ErrSessionClosed; test it with errors.Is. Err checks the clock on every call.
func (s *Session) Err() error {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	return s.check()
}

// Deadline returns the wall-clock time until which the session is valid without another acknowledged keep-alive.
// Each acknowledgement extends it.
func (s *Session) Deadline() time.Time {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	return time.Now().Add(s.beats.acked + s.safe - s.all.cfg.Now())
}

// State returns the current state.
func (s *Session) State() State {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	_ = s.check()
	return s.state
}

// States yields the current state and then each change, until ctx is done or the session is Lost. A slow consumer
// may miss intermediate states, but never the last one.
func (s *Session) States(ctx context.Context) iter.Seq[State] {
	return func(yield func(State) bool) {
		for first, last := true, Healthy; ; first = false {
			s.all.mu.Lock()
			state, changed := s.state, s.changed
			s.all.mu.Unlock()
			if first || state != last {
				last = state
				if !yield(state) || state == Lost {
					return
				}
				continue // it may have changed meanwhile
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// lose ends the session for its user: claims and locks end with the same
// reason.
func (s *Session) lose(err error) {
	if s.err != nil {
		return
	}
	s.err = err
	s.become(Lost)
	close(s.done)
	s.all.remove(s)
	if err != ErrSessionClosed {
		s.all.log.Warn("session lost", "session", uint64(s.id), "error", err)
	}
	for _, cl := range s.claims.inOrder() {
		cl.sessionOver(err)
	}
	s.endCalls(err)
}

// endCalls answers all calls of the session with an error. If its user closes it, cleanups go on for as
// long as the request that closes it.
func (s *Session) endCalls(err error) {
	for _, id := range slices.Sorted(maps.Keys(s.calls)) {
		switch ca := s.calls[id]; {
		case ca == nil: // what ended before has ended this one, too
		case ca.cleanup && err == ErrSessionClosed:
			s.all.calls.giveUpAt(ca, s.all.cfg.Now()+2*s.ttl)
		default:
			s.all.calls.complete(ca, nil, err)
		}
	}
}

// endedBy is the error for a session that the cell has ended.
func endedBy(s *Session, e *api.SessionEnded) error {
	out := &Error{Op: "session", Name: s.id.String(), Code: CodeSessionOver, Definite: true, Revision: e.GetRevision()}
	switch e.GetReason() {
	case api.EndReason_END_ENDED:
		out.Message, out.cause = "ended", ErrSessionEnded
	case api.EndReason_END_CLOSED:
		out.Message, out.cause = "closed", ErrSessionClosed
	default:
		out.Message, out.cause = "the cluster ended it", ErrSessionExpired
	}
	if e.GetMessage() != "" {
		out.Message = e.GetMessage()
	}
	return out
}

func (s *Session) become(state State) {
	if s.state == state {
		return
	}
	s.state = state
	close(s.changed)
	s.changed = make(chan struct{})
}
