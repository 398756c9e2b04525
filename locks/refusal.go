package locks

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/sessions"
)

// Refusals, for errors.Is. The state is unchanged.
var (
	ErrHeld      = errors.New("held")
	ErrNotHolder = errors.New("not a grant of that session")
	ErrMismatch  = errors.New("not the current token")
	ErrCapacity  = errors.New("in use with another capacity")
	ErrTooMany   = errors.New("too many")
	ErrDeadlock  = errors.New("callers that wait for each other")
)

// Refusal is why a claim was refused, and which session is in its way.
type Refusal struct {
	Err      error // one of those above
	Message  string
	Name     Name
	Holder   sessions.ID // 0 without a holder, when waiters or a delay are in the way
	Token    Token
	Since    int64 // wall milliseconds
	Labels   sessions.Labels
	Position int // the place in the queue that it would have had

	// Number is the actual count, capacity or interval, and Limit the allowed or requested
	// one.
	Number, Limit uint64

	Circle []Link // of ErrDeadlock: from the first lock of the claim to one that its caller holds
}

// Error is the text for the client.
func (r *Refusal) Error() string { return r.Message }

// Unwrap gives the kind of the refusal.
func (r *Refusal) Unwrap() error { return r.Err }

// refuse returns why a request is refused; nil if it is accepted. With yields it is queued although it does not want to wait.
func (t *Table) refuse(q Request, yields bool) error {
	if n := int(t.bySession[q.ID.Session].n); n >= t.limits.ClaimsOfSession {
		return &Refusal{Err: ErrTooMany, Number: uint64(n), Limit: uint64(t.limits.ClaimsOfSession),
			Message: fmt.Sprintf("session %d has %d claims, which is the limit", q.ID.Session, n)}
	}
	if len(t.byID) >= t.limits.Claims {
		return &Refusal{Err: ErrTooMany, Number: uint64(len(t.byID)), Limit: uint64(t.limits.Claims),
			Message: fmt.Sprintf("the cell has %d claims, which is the limit", len(t.byID))}
	}
	for _, it := range q.Items {
		l := t.byName[it.Name]
		if l == nil {
			continue
		}
		if it.Mode == Permits && l.permits > 0 && l.capacity != it.Capacity {
			r := t.refusal(l, ErrCapacity, fmt.Sprintf("is in use with a capacity of %d, not %d", l.capacity, it.Capacity))
			r.Number, r.Limit = uint64(l.capacity), uint64(it.Capacity)
			return r
		}
		if q.Try && !yields && !t.available(&q, it) {
			return t.refusal(l, ErrHeld, "")
		}
		if l.Waiting() >= t.limits.Waiters {
			r := t.refusal(l, ErrTooMany, fmt.Sprintf("has %d waiters, which is the limit", l.waiting))
			r.Number, r.Limit = uint64(l.waiting), uint64(t.limits.Waiters)
			return r
		}
	}
	return nil
}

// weight is that of the claim.
func (q *Request) weight() int { return q.Labels.Bytes() + len(q.Value) }

// open reports whether a new claim would hold the lock at once.
func (l *Lock) open(it Item, weight int) bool { return l.head == nil && l.admits(it, weight) }

// Free reports whether a request would be granted at once.
func (t *Table) Free(q *Request) bool {
	for _, it := range q.Items {
		if t.available(q, it) == q.Any {
			return q.Any
		}
	}
	return !q.Any
}

// deadlock refuses a claim that would close a circle.
func deadlock(circle []Link) *Refusal {
	r := &Refusal{Err: ErrDeadlock, Name: circle[0].Name, Message: "deadlock:", Circle: circle}
	for i, l := range circle {
		if i > 0 {
			r.Message += " ->"
		}
		r.Message += fmt.Sprintf(" %q (%s)", l.Name, l.Who())
	}
	return r
}

func (t *Table) refusal(l *Lock, err error, what string) *Refusal {
	r := &Refusal{Err: err, Name: l.Name, Position: l.Waiting() + 1}
	if len(l.holders) > 0 {
		c := l.holders[0].claim
		r.Holder, r.Token, r.Since, r.Labels = c.ID.Session, c.Token, c.Since, c.Labels
	}
	switch {
	case what != "":
		r.Message = fmt.Sprintf("lock %q %s", l.Name, what)
	case r.Holder != 0:
		r.Message = fmt.Sprintf("lock %q is held by session %d with token %d", l.Name, r.Holder, r.Token)
	case l.waiting > 0:
		r.Message = fmt.Sprintf("lock %q is awaited by %d claims", l.Name, l.waiting)
	default:
		r.Message = fmt.Sprintf("lock %q is delayed after its last holder was lost", l.Name)
	}
	return r
}
