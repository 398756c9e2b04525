package service

import (
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// MaxUnaryWait is how long a unary acquire or campaign may wait.
const MaxUnaryWait = 10 * time.Minute

// unaryWaits holds the unary calls that wait for an event. Acquires and campaigns wait for the outcome of their claims, and
// keep-alives wait for their acknowledgement.
type unaryWaits struct {
	claims     map[sessions.ID]map[sessions.Sequence][]*claimWait
	keepAlives map[sessions.ID][]*keepAliveWait
	// proposed are the acquires and campaigns whose commands have not been applied yet.
	proposed map[*Call]struct{}
}

func newUnaryWaits() *unaryWaits {
	return &unaryWaits{
		claims:     map[sessions.ID]map[sessions.Sequence][]*claimWait{},
		keepAlives: map[sessions.ID][]*keepAliveWait{},
		proposed:   map[*Call]struct{}{},
	}
}

type claimWait struct {
	call     *Call
	deadline time.Duration
}

// keepAliveWait is a unary keep-alive call for one or more sessions. It is listed in unaryWaits.keepAlives under each session
// that is not acknowledged yet.
type keepAliveWait struct {
	call     *Call
	deadline time.Duration
	unacked  map[sessions.ID]uint64 // the keep-alive number that each session still waits for
	response api.KeepAliveResponse
}

func (w *unaryWaits) addClaim(now time.Duration, c *Call, d *machine.ClaimState) {
	of := w.claims[d.ID.Session]
	if of == nil {
		of = map[sessions.Sequence][]*claimWait{}
		w.claims[d.ID.Session] = of
	}
	of[d.ID.Sequence] = append(of[d.ID.Sequence], &claimWait{call: c, deadline: now + MaxUnaryWait})
}

func (w *unaryWaits) addKeepAlive(now time.Duration, c *Call, list []*api.KeepAlive) {
	b := &keepAliveWait{call: c, deadline: now + 10*time.Second, unacked: map[sessions.ID]uint64{}}
	for _, k := range list {
		id := sessions.ID(k.GetSession())
		if _, twice := b.unacked[id]; !twice {
			w.keepAlives[id] = append(w.keepAlives[id], b)
		}
		b.unacked[id] = max(b.unacked[id], k.GetNumber())
	}
}

// ackKeepAlives completes a session's waiting keep-alives up to the number that the event acknowledges.
func (w *unaryWaits) ackKeepAlives(e *machine.Event, m *machine.Machine) {
	list := w.keepAlives[e.Session]
	if len(list) == 0 {
		return
	}
	heard := &api.KeepAlive{Session: uint64(e.Session), Number: e.Number}
	if s := m.Sessions().Get(e.Session); s != nil { // the session may have ended in the same entry
		heard.TtlMs = millis(s.TTL)
	}
	kept := list[:0]
	for _, b := range list {
		if b.unacked[e.Session] > e.Number {
			kept = append(kept, b)
			continue
		}
		b.response.Alive = append(b.response.Alive, heard)
		if m.HasLost(e.Session) {
			b.response.Lost = append(b.response.Lost, uint64(e.Session))
		}
		b.finishSession(e.Session)
	}
	w.setKeepAliveWaits(e.Session, kept)
}

func (w *unaryWaits) setKeepAliveWaits(id sessions.ID, kept []*keepAliveWait) {
	if len(kept) == 0 {
		delete(w.keepAlives, id)
	} else {
		w.keepAlives[id] = kept
	}
}

// reportSessionEnded marks the session id as ended in the response to the keep-alive call c.
func (w *unaryWaits) reportSessionEnded(c *Call, id sessions.ID) {
	kept := w.keepAlives[id][:0]
	for _, b := range w.keepAlives[id] {
		if b.call != c {
			kept = append(kept, b)
			continue
		}
		b.response.Ended = append(b.response.Ended, uint64(id))
		b.finishSession(id)
	}
	w.setKeepAliveWaits(id, kept)
}

func (b *keepAliveWait) finishSession(id sessions.ID) {
	delete(b.unacked, id)
	if len(b.unacked) == 0 {
		b.call.KeepAliveResponse = &b.response
		b.call.Respond(&api.Response{})
	}
}

// handleEvent responds to the calls that wait for the claim or session of an event.
func (w *unaryWaits) handleEvent(e *machine.Event, l *eventLoop) {
	switch e.Kind {
	case machine.ClaimGranted, machine.ClaimOver:
		for _, x := range w.claims[e.Session][e.Sequence] {
			if e.Kind == machine.ClaimOver {
				x.call.Reject(replyError(l.machine(), e.Reply))
			} else {
				x.call.Respond(l.encodeClaimResponse(x.call.Caller, e.Reply.Claim, e.Revision))
			}
		}
		w.setClaimWaits(locks.ClaimID{Session: e.Session, Sequence: e.Sequence}, nil)
	case machine.SessionOver:
		for _, b := range w.keepAlives[e.Session] {
			b.response.Ended = append(b.response.Ended, uint64(e.Session))
			b.finishSession(e.Session)
		}
		delete(w.keepAlives, e.Session)
		for seq, list := range w.claims[e.Session] {
			for _, x := range list {
				x.call.Reject(apierror.New(api.Code_SESSION_OVER, "claim %d: %s", seq, sessionEndedMessage(e)))
			}
		}
		delete(w.claims, e.Session)
	}
}

// setClaimWaits replaces the list of calls that wait for a claim.
func (w *unaryWaits) setClaimWaits(id locks.ClaimID, kept []*claimWait) {
	of := w.claims[id.Session]
	if len(kept) > 0 {
		of[id.Sequence] = kept
		return
	}
	delete(of, id.Sequence)
	if len(of) == 0 {
		delete(w.claims, id.Session)
	}
}

// eachClaim calls fn with the waiting calls of every claim. fn may call setClaimWaits.
func (w *unaryWaits) eachClaim(fn func(id locks.ClaimID, list []*claimWait)) {
	for session, of := range w.claims {
		for seq, list := range of {
			fn(locks.ClaimID{Session: session, Sequence: seq}, list)
		}
	}
}

// expire rejects the calls that have timed out, and removes all calls that have ended.
func (w *unaryWaits) expire(now time.Duration) {
	w.eachClaim(func(id locks.ClaimID, list []*claimWait) {
		kept := list[:0]
		for _, x := range list {
			if now >= x.deadline {
				x.call.Reject(stillWaitingError(id))
			}
			if !x.call.IsFinished() {
				kept = append(kept, x)
			}
		}
		w.setClaimWaits(id, kept)
	})
	for id, list := range w.keepAlives {
		kept := list[:0]
		for _, b := range list {
			if now >= b.deadline {
				b.call.Reject(apierror.New(api.Code_NO_LEADER, "no leader acknowledged the keep-alive of session %d in time: retry",
					slices.Sorted(maps.Keys(b.unacked))[0]))
			}
			if !b.call.IsFinished() {
				kept = append(kept, b)
			}
		}
		w.setKeepAliveWaits(id, kept)
	}
}

func stillWaitingError(id locks.ClaimID) *api.Error {
	e := apierror.FromError(cell.ErrUnknown)
	e.Message = "the claim is still waiting: retry with the same session and sequence, or cancel it"
	return e
}

// rejectAfterSnapshot rejects all calls that wait for claims, because loading a snapshot may have skipped their events.
func (w *unaryWaits) rejectAfterSnapshot() {
	w.eachClaim(func(id locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			e := stillWaitingError(id)
			e.Message = "the node may have missed the outcome: retry with the same session and sequence"
			x.call.Reject(e)
		}
	})
	clear(w.claims)
}

// rejectOnStaleNode rejects all waiting acquires and campaigns when the node is stale. Their claims keep their queue positions.
func (w *unaryWaits) rejectOnStaleNode() {
	for c := range w.proposed {
		c.Reject(staleError(api.Code_UNKNOWN_OUTCOME))
	}
	clear(w.proposed)
	w.eachClaim(func(_ locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			x.call.Reject(staleError(api.Code_UNKNOWN_OUTCOME))
		}
	})
	clear(w.claims)
}

// stop rejects all waiting calls at shutdown.
func (w *unaryWaits) stop() {
	w.eachClaim(func(id locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			x.call.Reject(stillWaitingError(id))
		}
	})
	clear(w.claims)
	for _, list := range w.keepAlives {
		for _, b := range list {
			b.call.Reject(apierror.Stopping())
		}
	}
	clear(w.keepAlives)
}
