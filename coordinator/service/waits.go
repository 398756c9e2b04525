package service

import (
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// MaxUnaryWait is how long a unary acquire or campaign may wait.
const MaxUnaryWait = 10 * time.Minute

// waits are the unary calls that wait for an event: acquires and campaigns for the decision
// on their claims, keep-alives for their acknowledgement.
type waits struct {
	claims map[sessions.ID]map[sessions.Sequence][]*claimWait
	beats  map[sessions.ID][]*beatWait
	// proposed are the acquires and campaigns whose commands have not been applied yet.
	proposed map[*Call]struct{}
}

func newWaits() *waits {
	return &waits{claims: map[sessions.ID]map[sessions.Sequence][]*claimWait{}, beats: map[sessions.ID][]*beatWait{}, proposed: map[*Call]struct{}{}}
}

type claimWait struct {
	call     *Call
	deadline time.Duration
}

// beatWait is a keep-alive of one or many sessions. It is in the list of each session that
// is not acknowledged yet.
type beatWait struct {
	call     *Call
	deadline time.Duration
	missing  map[sessions.ID]uint64 // numbers
	answer   api.KeepAliveResponse
}

func (w *waits) claim(now time.Duration, c *Call, d *machine.Claimed) {
	of := w.claims[d.ID.Session]
	if of == nil {
		of = map[sessions.Sequence][]*claimWait{}
		w.claims[d.ID.Session] = of
	}
	of[d.ID.Sequence] = append(of[d.ID.Sequence], &claimWait{call: c, deadline: now + MaxUnaryWait})
}

func (w *waits) keepAlive(now time.Duration, c *Call, list []*api.KeepAlive) {
	b := &beatWait{call: c, deadline: now + 10*time.Second, missing: map[sessions.ID]uint64{}}
	for _, k := range list {
		id := sessions.ID(k.GetSession())
		if _, twice := b.missing[id]; !twice {
			w.beats[id] = append(w.beats[id], b)
		}
		b.missing[id] = max(b.missing[id], k.GetNumber())
	}
}

// alive answers keep-alives up to the acknowledged number.
func (w *waits) alive(e *machine.Event, table *sessions.Table) {
	list := w.beats[e.Session]
	if len(list) == 0 {
		return
	}
	heard := &api.KeepAlive{Session: uint64(e.Session), Number: e.Number}
	if s := table.Get(e.Session); s != nil { // it may have ended in the same entry
		heard.TtlMs = millis(s.TTL)
	}
	kept := list[:0]
	for _, b := range list {
		if b.missing[e.Session] > e.Number {
			kept = append(kept, b)
			continue
		}
		b.answer.Alive = append(b.answer.Alive, heard)
		b.settle(e.Session)
	}
	w.keepBeats(e.Session, kept)
}

func (w *waits) keepBeats(id sessions.ID, kept []*beatWait) {
	if len(kept) == 0 {
		delete(w.beats, id)
	} else {
		w.beats[id] = kept
	}
}

// notKept answers a session of one keep-alive as ended.
func (w *waits) notKept(c *Call, id sessions.ID) {
	kept := w.beats[id][:0]
	for _, b := range w.beats[id] {
		if b.call != c {
			kept = append(kept, b)
			continue
		}
		b.answer.Ended = append(b.answer.Ended, uint64(id))
		b.settle(id)
	}
	w.keepBeats(id, kept)
}

func (b *beatWait) settle(id sessions.ID) {
	delete(b.missing, id)
	if len(b.missing) == 0 {
		b.call.Heard = &b.answer
		b.call.Respond(&api.Response{})
	}
}

// event answers the calls that wait for a claim or session.
func (w *waits) event(e *machine.Event, r *api.Response) {
	switch e.Kind {
	case machine.ClaimGranted, machine.ClaimOver:
		for _, x := range w.claims[e.Session][e.Sequence] {
			if err := r.GetClaim().GetError(); err != nil {
				x.call.Refuse(err)
			} else {
				x.call.Respond(claimedOf(e.Reply.Claim, e.Revision))
			}
		}
		w.keepClaims(locks.ClaimID{Session: e.Session, Sequence: e.Sequence}, nil)
	case machine.SessionOver:
		for _, b := range w.beats[e.Session] {
			b.answer.Ended = append(b.answer.Ended, uint64(e.Session))
			b.settle(e.Session)
		}
		delete(w.beats, e.Session)
		for seq, list := range w.claims[e.Session] {
			for _, x := range list {
				x.call.Refuse(refusal.New(api.Code_SESSION_OVER, "claim %d: %s", seq, r.GetSessionEnded().GetMessage()))
			}
		}
		delete(w.claims, e.Session)
	}
}

// keepClaims replaces the waits of a claim.
func (w *waits) keepClaims(id locks.ClaimID, kept []*claimWait) {
	of := w.claims[id.Session]
	if len(kept) > 0 {
		of[id.Sequence] = kept
		return
	}
	if delete(of, id.Sequence); len(of) == 0 {
		delete(w.claims, id.Session)
	}
}

// eachClaim calls fn for the waits of every claim; it may replace them.
func (w *waits) eachClaim(fn func(id locks.ClaimID, list []*claimWait)) {
	for session, of := range w.claims {
		for seq, list := range of {
			fn(locks.ClaimID{Session: session, Sequence: seq}, list)
		}
	}
}

// sweep forgets calls that have ended, and answers those that time out.
func (w *waits) sweep(now time.Duration) {
	w.eachClaim(func(id locks.ClaimID, list []*claimWait) {
		kept := list[:0]
		for _, x := range list {
			if now >= x.deadline {
				x.call.Refuse(stillWaits(id))
			}
			if !x.call.Over() {
				kept = append(kept, x)
			}
		}
		w.keepClaims(id, kept)
	})
	for id, list := range w.beats {
		kept := list[:0]
		for _, b := range list {
			if now >= b.deadline {
				b.call.Refuse(refusal.New(api.Code_NO_LEADER, "no leader acknowledged the keep-alive of session %d in time: retry", slices.Sorted(maps.Keys(b.missing))[0]))
			}
			if !b.call.Over() {
				kept = append(kept, b)
			}
		}
		w.keepBeats(id, kept)
	}
}

func stillWaits(id locks.ClaimID) *api.Error {
	e := refusal.Of(cell.ErrUnknown)
	e.Message = "the claim is still waiting: retry with the same session and sequence, or cancel it"
	return e
}

// lose ends all calls that wait for claims, because their events may be missing.
func (w *waits) lose() {
	w.eachClaim(func(id locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			e := stillWaits(id)
			e.Message = "the node may have missed the outcome: retry with the same session and sequence"
			x.call.Refuse(e)
		}
	})
	clear(w.claims)
}

// evict ends all acquires and campaigns on a stale node. Their claims keep their places in the queues.
func (w *waits) evict() {
	for c := range w.proposed {
		c.Refuse(staleError(api.Code_UNKNOWN_OUTCOME))
	}
	clear(w.proposed)
	w.eachClaim(func(_ locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			x.call.Refuse(staleError(api.Code_UNKNOWN_OUTCOME))
		}
	})
	clear(w.claims)
}

// stop ends all calls that wait.
func (w *waits) stop() {
	w.eachClaim(func(id locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			x.call.Refuse(stillWaits(id))
		}
	})
	clear(w.claims)
	for _, list := range w.beats {
		for _, b := range list {
			b.call.Refuse(refusal.Stopping())
		}
	}
	clear(w.beats)
}
