package locks

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/sessions"
)

// The kinds of rejection, for use with errors.Is. A rejected request leaves the state unchanged.
var (
	ErrHeld      = errors.New("held")
	ErrNotHolder = errors.New("not a grant of that session")
	ErrMismatch  = errors.New("not the current token")
	ErrCapacity  = errors.New("in use with another capacity")
	ErrOversized = errors.New("more permits than the resized capacity")
	ErrTooMany   = errors.New("too many")
	ErrDeadlock  = errors.New("callers that wait for each other")
)

// Rejection is the error for a rejected claim. It says why the claim was rejected, and which session blocks it.
type Rejection struct {
	Err      error // one of this package's Err values
	Message  string
	Name     Name
	Holder   sessions.ID // 0 if the lock has no holder, and waiters or a lock delay block the claim
	Token    Token
	Since    int64 // wall-clock time of the holder's grant in milliseconds
	Labels   sessions.Labels
	Position int // the queue position that the claim would have had

	// Number is the actual count, capacity or interval, and Limit is the allowed or requested value.
	Number, Limit uint64

	Cycle []Link // for ErrDeadlock, the cycle from the claim's first lock to a lock that its caller holds
}

// Error returns the message for the client.
func (r *Rejection) Error() string { return r.Message }

// Unwrap returns the kind of rejection, such as ErrHeld.
func (r *Rejection) Unwrap() error { return r.Err }

// checkRequest returns the reason for rejecting a request, or nil if the request is accepted. If yields is true, a try-lock is
// queued instead of rejected.
func (t *Table) checkRequest(q Request, yields bool) error {
	if n := int(t.bySession[q.ID.Session].count); n >= t.limits.ClaimsOfSession {
		return &Rejection{Err: ErrTooMany, Number: uint64(n), Limit: uint64(t.limits.ClaimsOfSession),
			Message: fmt.Sprintf("session %d has %d claims, which is the limit", q.ID.Session, n)}
	}
	if n := t.claimCount() + t.lostDeadlines.Len(); n >= t.limits.Claims {
		return &Rejection{Err: ErrTooMany, Number: uint64(n), Limit: uint64(t.limits.Claims),
			Message: fmt.Sprintf("the cell has %d claims, which is the limit", n)}
	}
	for _, it := range q.Items {
		l := t.Get(it.Name)
		if l == nil {
			continue
		}
		if it.Mode == Permits && l.permitClaims > 0 && l.capacity != l.Effective(it).Capacity {
			r := t.newRejection(l, ErrCapacity, fmt.Sprintf("is in use with a capacity of %d, not %d", l.capacity, it.Capacity))
			r.Number, r.Limit = uint64(l.capacity), uint64(it.Capacity)
			return r
		}
		if q.Try && !yields && !t.available(&q, it) {
			return t.newRejection(l, ErrHeld, "")
		}
		if n := l.WaitingCount() + l.Aside(); n >= t.limits.Waiters {
			r := t.newRejection(l, ErrTooMany, fmt.Sprintf("has %d waiters, which is the limit", n))
			r.Number, r.Limit = uint64(n), uint64(t.limits.Waiters)
			return r
		}
	}
	return nil
}

// payloadBytes returns the size of the request's labels and value, which counts toward MaxHeldBytes.
func (q *Request) payloadBytes() int { return q.Labels.Bytes() + len(q.Value) }

// grantsImmediately reports whether a new claim for the item would get the lock without waiting.
func (l *Lock) grantsImmediately(it Item, weight int) bool {
	return l.head == nil && l.admits(it, weight)
}

// Free reports whether a request would be granted at once.
func (t *Table) Free(q *Request) bool {
	for _, it := range q.Items {
		if t.available(q, it) == q.Any {
			return q.Any
		}
	}
	return !q.Any
}

// newDeadlockError returns the rejection for a claim that would close the given cycle.
func newDeadlockError(cycle []Link) *Rejection {
	r := &Rejection{Err: ErrDeadlock, Name: cycle[0].Name, Message: "deadlock:", Cycle: cycle}
	for i, l := range cycle {
		if i > 0 {
			r.Message += " ->"
		}
		r.Message += fmt.Sprintf(" %q (%s)", l.Name, l.Who())
	}
	return r
}

func (t *Table) newRejection(l *Lock, err error, what string) *Rejection {
	r := &Rejection{Err: err, Name: l.Name, Position: l.WaitingCount() + 1}
	if len(l.holders) > 0 {
		c := l.holders[0].claim
		r.Holder, r.Token, r.Since, r.Labels = c.ID.Session, c.Token, c.Since, c.Labels
	}
	switch {
	case what != "":
		r.Message = fmt.Sprintf("lock %q %s", l.Name, what)
	case r.Holder != 0:
		r.Message = fmt.Sprintf("lock %q is held by session %d with token %d", l.Name, r.Holder, r.Token)
	case l.waiterCount > 0:
		r.Message = fmt.Sprintf("lock %q is awaited by %d claims", l.Name, l.waiterCount)
	default:
		r.Message = fmt.Sprintf("lock %q is delayed after its last holder was lost", l.Name)
	}
	return r
}
