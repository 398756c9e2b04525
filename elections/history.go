package elections

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Tenure describes one leader's time in office, as reconstructed from the records of its election.
type Tenure struct {
	Term    uint64
	Token   locks.Token
	Session sessions.ID
	Labels  sessions.Labels
	From    uint64 // revision at which the tenure began
	Since   int64  // wall-clock time at which the tenure began, in milliseconds
	To      uint64 // revision at which the tenure ended; 0 if it has not ended
	Until   int64  // wall-clock time at which the tenure ended, in milliseconds
	Ended   locks.EndReason
	Value   []byte // the last value that the leader proclaimed
	Note    *locks.Note

	Identity string // identity that opened the session; empty if unknown
}

// History reconstructs the tenures of one election from successive versions of its record.
type History struct {
	limit   int
	tenures []Tenure // oldest first; the last tenure may still be in progress
	dropped bool     // older tenures have been removed from tenures
}

// NewHistory returns a History that keeps the newest limit tenures, and at least one.
func NewHistory(limit int) *History { return &History{limit: max(limit, 1)} }

// Add adds a record, with the revision and wall-clock time at which it was written. Records must be added in order, but may
// start at any revision.
func (h *History) Add(r *Record, revision uint64, millis int64) {
	if t := h.last(); r.Ended && t != nil && t.To == 0 {
		t.To, t.Until, t.Ended, t.Value, t.Note = revision, millis, r.Last.Ended, []byte(r.Last.Value), r.Last.Note
	} else if r.Ended { // the start of this tenure is not in the history
		term := r.Term
		if r.Leader != nil {
			term--
		}
		h.add(Tenure{
			Term:    term,
			Token:   r.Last.Token,
			Session: r.Last.Session,
			To:      revision,
			Until:   millis,
			Ended:   r.Last.Ended,
			Value:   []byte(r.Last.Value),
			Note:    r.Last.Note,
		})
	}
	l := r.Leader
	if l == nil {
		return
	}
	if t := h.last(); t != nil && t.Token == r.Token {
		t.Value = []byte(l.Value)
		return
	}
	h.add(Tenure{
		Term: r.Term, Token: r.Token, Session: l.Claim.Session, Labels: l.Labels, Identity: l.Identity,
		From: l.Revision, Since: l.Since, Value: []byte(l.Value),
	})
}

// Tenures returns the retained tenures, oldest first.
func (h *History) Tenures() []Tenure { return h.tenures[max(0, len(h.tenures)-h.limit):] }

// HasDropped reports whether Tenures lacks an older tenure, because of the limit or of Trim.
func (h *History) HasDropped() bool { return h.dropped || len(h.tenures) > h.limit }

// Trim drops the oldest tenures until the remaining values total at most the given number of bytes. It always keeps the newest
// tenure.
func (h *History) Trim(bytes int) {
	first := len(h.tenures)
	for first > 0 && (bytes >= len(h.tenures[first-1].Value) || first == len(h.tenures)) {
		first--
		bytes -= len(h.tenures[first].Value)
	}
	h.dropOldest(first)
}

func (h *History) last() *Tenure {
	if len(h.tenures) == 0 {
		return nil
	}
	return &h.tenures[len(h.tenures)-1]
}

// add appends a tenure. At twice the limit it drops the older half, which amortizes the copying.
func (h *History) add(t Tenure) {
	if len(h.tenures) >= 2*h.limit {
		h.dropOldest(h.limit)
	}
	h.tenures = append(h.tenures, t)
}

// dropOldest removes the n oldest tenures.
func (h *History) dropOldest(n int) {
	h.dropped = h.dropped || n > 0
	kept := copy(h.tenures, h.tenures[n:])
	clear(h.tenures[kept:])
	h.tenures = h.tenures[:kept]
}
