package sdk

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// claim is one request for a lock or a leadership, until its grant has ended.
// core.mu guards all fields but the first five, which do not change.
type claim struct {
	s     *Session
	op    string
	names []string
	req   *api.Request
	seq   uint64

	unkept   error         // the cell ignores its bounds or Or, so it is being withdrawn
	early    time.Duration // since when the cell has refused its bounds; 0: it has not
	call     *call         // awaits the first answer; nil when it is queued in the cell
	decided  bool
	recalled bool          // its lock may not be kept
	done     chan struct{} // closed when it is decided
	grant    *grant        // granted
	err      error         // not granted
}

// name is the lock or election; of several locks, the first one.
func (cl *claim) name() string { return cl.names[0] }

// await sends the claim and waits until it is decided. number puts its sequence
// into the request. Locks mu.
func (cl *claim) await(ctx context.Context, number func(seq, acked uint64)) (*grant, error) {
	s, c := cl.s, cl.s.all
	ca := &call{op: cl.op, name: cl.name(), kind: repeatable, session: s, req: cl.req}
	if err := c.calls.admit(ctx, ca); err != nil {
		return nil, err
	}
	cl.call, cl.done = ca, make(chan struct{})
	c.mu.Lock()
	if err := s.check(); err != nil {
		c.calls.release(ca)
		c.mu.Unlock()
		return nil, err
	}
	cl.seq = s.sequences.next()
	number(cl.seq, s.sequences.acked)
	s.claims.bySequence[cl.seq] = cl
	ca.finish = cl.answered
	c.calls.sendOff(ca)

	select {
	case <-cl.done:
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !cl.decided {
		err := cl.waitError(ctx)
		cl.cancel(err)
		return nil, err
	}
	if cl.err != nil {
		return nil, cl.err
	}
	// The grant may have been long under way: it counts only if the session's
	// own deadline has not passed, and if nothing has ended it since.
	if err := cl.grant.check(); err != nil {
		return nil, err
	}
	return cl.grant, nil
}

// answered handles the answer to the request.
func (cl *claim) answered(resp *api.Response, err error) {
	cl.call = nil
	if err != nil {
		if !cl.tooEarly(err) && !cl.undelayed(err) {
			cl.refuse(err)
		}
		return
	}
	var r outcome = resp.GetAcquire()
	if cl.req.GetCampaign() != nil {
		r = resp.GetCampaign()
	}
	if !cl.decided && (cl.unbounded(r) || cl.unchosen(r)) {
		return
	}
	switch r.GetState() {
	case api.ClaimState_CLAIM_GRANTED:
		cl.granted(r)
	default:
		// Queued. The cell may forget this answer, or a claim that waits for long would
		// make it remember the replies to all later commands. A repetition finds the
		// claim itself.
		cl.s.sequences.resolve(cl.seq)
		cl.s.claims.queued(cl)
	}
}

// granted makes the grant.
func (cl *claim) granted(r outcome) {
	if cl.decided || cl.unkept != nil || cl.unchosen(r) {
		return
	}
	cl.decide()
	cl.grant = newGrant(cl, r)
	// A node that lags may report a grant that had ended when another node listed
	// the claims of the session.
	cl.s.claims.review(cl)
	close(cl.done)
}

// unchosen withdraws a claim with Or that the cell takes for one of all its locks, and reports whether it did: the node runs an
// older version.
func (cl *claim) unchosen(r outcome) bool {
	a, _ := r.(*api.AcquireResponse)
	if !cl.req.GetAcquire().GetAny() || len(a.GetNames()) == 1 || a.GetAny() && a.GetState() == api.ClaimState_CLAIM_QUEUED {
		return false
	}
	if cl.unkept == nil {
		cl.unkept = &Error{Op: cl.op, Name: cl.name(), Code: CodeNotEnabled, Definite: true,
			Message: "the node that was asked runs a version that cannot grant one of several locks: upgrade it, or ask another node"}
		cl.withdraw()
	}
	return true
}

// refuse ends the claim without a grant.
func (cl *claim) refuse(err error) {
	if cl.decided {
		return
	}
	cl.decide()
	cl.err = err
	delete(cl.s.claims.bySequence, cl.seq)
	close(cl.done)
}

// decide notes that the outcome is known, and forgets the request.
func (cl *claim) decide() {
	cl.decided = true
	cl.s.sequences.resolve(cl.seq)
	if cl.call != nil {
		cl.s.all.calls.remove(cl.call)
		cl.call = nil
	}
}

// cancel withdraws the claim by its number, in the background, whether it is queued or
// granted.
func (cl *claim) cancel(err error) {
	s, c := cl.s, cl.s.all
	cl.decided, cl.err = true, err
	close(cl.done)
	if cl.call != nil {
		sent := cl.call.sent
		c.calls.remove(cl.call)
		cl.call = nil
		if !sent {
			delete(s.claims.bySequence, cl.seq)
			s.sequences.resolve(cl.seq)
			return
		}
	}
	cl.withdraw()
}

// withdraw cancels the claim in the cell.
func (cl *claim) withdraw() {
	s, c := cl.s, cl.s.all
	s.enqueue("cancel claim", cl.name(), func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{
			Cell: c.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, ClaimSequence: cl.seq,
		}}}
	}, func(_ *api.Response, err error) {
		if err != nil && s.err == nil {
			c.log.Warn("cannot withdraw claim", "session", uint64(s.id), "name", cl.name(), "error", err)
		}
		delete(s.claims.bySequence, cl.seq)
		s.sequences.resolve(cl.seq)
		if cl.unkept != nil {
			cl.refuse(cl.unkept)
		}
	})
}

// sessionOver ends the claim, and its grant, with its session.
func (cl *claim) sessionOver(err error) {
	if cl.grant != nil {
		cl.grant.end(err)
	}
	cl.refuse(err)
}

// waitError returns why the claim was not decided in time.
func (cl *claim) waitError(ctx context.Context) *waitError {
	if cl.call != nil {
		return cl.s.all.calls.waitError(ctx, cl.call)
	}
	err := &waitError{op: cl.op, name: cl.name(), ctx: causeOf(ctx), note: "it waited in the queue"}
	if cl.s.all.conns.current == nil {
		err.reason = cl.s.all.conns.dialer.unreachable(nil)
	}
	return err
}

// repeat sends the claim again under its number.
func (cl *claim) repeat() { cl.s.all.calls.enqueue(cl.again()) }

// repeatAfter does so after a pause, because of a refusal that will not last.
func (cl *claim) repeatAfter(refusal *Error) {
	ca := cl.again()
	ca.refusal = refusal
	cl.s.all.calls.number(ca)
	cl.s.all.calls.delay(ca, 0)
}

func (cl *claim) again() *call {
	cl.call = &call{op: cl.op, name: cl.name(), kind: repeatable, session: cl.s, sent: true,
		req: &api.Request{Op: cl.req.Op}, finish: cl.answered}
	return cl.call
}

// confirmed handles the answer to the repetition of a granted claim. The grant ends
// unless the cell confirms it.
func (cl *claim) confirmed(err error) {
	if err == nil || cl.grant.err != nil {
		return
	}
	refused, _ := err.(*Error)
	switch {
	case refused != nil && refused.Code == CodeSequenceTooOld:
		cl.grant.endedUnheard(cl.op, nil) // the cell has forgotten why
	case refused != nil && (refused.Code == CodeClaimBroken || refused.Code == CodeClaimTransferred || refused.Code == CodeClaimCancelled || refused.Code == CodeClaimExpired):
		cl.grant.ended(refused)
	default:
		// The grant cannot be relied upon without a confirmation. The cell may still
		// have it, so it is withdrawn, or it would keep others out.
		cl.grant.end(err)
		cl.withdraw()
	}
}

// claims are those of one session.
type claims struct {
	s          *Session
	bySequence map[uint64]*claim // until they and their grants are over
	limited    []*grant          // those whose time has an end
	held       int               // grants that stand
	delayed    *Leadership       // that was lost, whose delay ends when this session stands again; nil: none

	// What the cell listed when the session was attached last.
	listedAt uint64                // the revision; 0: it has not listed them
	listed   map[uint64]bool       // sequences
	ended    map[uint64]*api.Error // why the last ones of the others ended
}

// inOrder returns the claims in the order of their numbers.
func (cs *claims) inOrder() []*claim {
	out := make([]*claim, 0, len(cs.bySequence))
	for _, cl := range cs.bySequence {
		out = append(out, cl)
	}
	slices.SortFunc(out, func(a, b *claim) int { return cmp.Compare(a.seq, b.seq) })
	return out
}

// event handles the end or the grant of a claim.
func (cs *claims) event(e *api.ClaimEvent) {
	cl := cs.bySequence[e.GetSequence()]
	if cl == nil {
		return
	}
	switch {
	case e.GetGranted() != nil:
		cl.granted(e.GetGranted())
	case e.GetLeads() != nil:
		cl.granted(e.GetLeads())
	case e.GetError() != nil:
		err := fromWire(cl.op, cl.name(), e.GetError())
		switch {
		case err.Code == CodeSessionOver || err.Code == CodeSessionNotFound:
			cs.s.lose(sessionLost(cs.s, err.Code))
		case cl.grant != nil:
			cl.grant.ended(err)
		default:
			cl.refuse(err)
		}
	}
}

// compare takes the cell's list of the session's claims. A grant that is not listed has ended
// while the client was not connected.
func (cs *claims) compare(r *api.AttachSessionResponse) {
	cs.listedAt = r.GetRevision()
	listed := make([]outcome, 0, len(r.GetClaims())+len(r.GetCandidacies()))
	for _, claimed := range r.GetClaims() {
		listed = append(listed, claimed)
	}
	for _, stands := range r.GetCandidacies() {
		listed = append(listed, stands)
	}
	cs.listed = make(map[uint64]bool, len(listed))
	for _, claimed := range listed {
		cs.listed[claimed.GetSequence()] = true
	}
	cs.ended = make(map[uint64]*api.Error, len(r.GetEnded()))
	for _, e := range r.GetEnded() {
		cs.ended[e.GetSequence()] = e.GetError()
	}
	for _, cl := range cs.inOrder() {
		if cl.grant != nil {
			cs.review(cl)
		}
	}
	for _, claimed := range listed {
		if cl := cs.bySequence[claimed.GetSequence()]; cl != nil && claimed.GetState() == api.ClaimState_CLAIM_GRANTED {
			cl.granted(claimed)
		}
	}
}

// review ends a grant that had ended when the cell last listed the claims.
func (cs *claims) review(cl *claim) {
	if cs.listedAt != 0 && cl.grant.revision <= cs.listedAt && !cs.listed[cl.seq] {
		cl.grant.endedUnheard(cl.op, cs.ended[cl.seq])
	}
}

// resend repeats the claims that are queued in the cell, so that their outcome
// arrives on this connection. The answer to the attachment does not suffice: of claims
// that have ended it lists only the last few.
func (cs *claims) resend() {
	for _, cl := range cs.inOrder() {
		if cl.decided || cl.call != nil || cl.unkept != nil {
			continue
		}
		cl.repeat()
	}
}

// askForGrants repeats the claims that were granted, after the cell could not list
// them: the answer may be too large. resend repeats those that wait.
func (cs *claims) askForGrants() {
	for _, cl := range cs.inOrder() {
		if cl.grant != nil {
			cs.s.all.calls.enqueue(&call{op: cl.op, name: cl.name(), kind: perConn, session: cs.s,
				req: &api.Request{Op: cl.req.Op}, finish: func(_ *api.Response, err error) { cl.confirmed(err) }})
		}
	}
}
