package sdk

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// claim is one request for a lock or a leadership, until its grant has ended.
// core.mu guards all fields but the first three, which do not change.
type claim struct {
	s     *Session
	op    string
	names []string
	req   *api.Request
	seq   uint64 // 0: its request waits for a number

	unkept    error         // the cell ignores its bounds or Or, so it is being withdrawn
	early     time.Duration // since when the cell has refused its bounds; 0: it has not
	call      *call         // awaits the first answer; nil when it is queued in the cell
	sentAt    time.Duration // when its request was first sent; valid once that is answered
	overtaken bool          // its grant was announced while call was under way; see announced
	decided   bool
	received  bool          // its caller has got the grant
	recalled  bool          // its lock may not be kept
	done      chan struct{} // closed when it is decided
	grant     *grant        // granted
	err       error         // not granted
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
	ca.build = func(seq, acked uint64) *api.Request {
		delete(s.claims.bySequence, cl.seq)
		cl.seq, s.claims.bySequence[seq] = seq, cl
		number(seq, acked)
		return cl.req
	}
	ca.finish = cl.answered
	c.calls.sendOff(ca)

	select {
	case <-cl.done:
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if cl.err != nil {
		return nil, cl.err
	}
	if ctx.Err() != nil { // also if the claim was granted at the same moment: its caller would release the lock unused
		err := cl.waitError(ctx)
		cl.cancel(err)
		return nil, err
	}
	// The grant may have been long under way: it counts only if the session's
	// own deadline has not passed, and if nothing has ended it since.
	if err := cl.grant.check(); err != nil {
		return nil, err
	}
	cl.received = true
	return cl.grant, nil
}

// answered handles the answer to the request.
func (cl *claim) answered(resp *api.Response, err error) {
	ca := cl.call
	cl.call = nil
	if ca.build != nil {
		cl.sentAt = ca.firstSent
	}
	if err != nil {
		if !cl.tooEarly(err) && !cl.undelayed(err) {
			cl.rejected(err, ca.build == nil || ca.maybeDone)
		}
		return
	}
	r := cl.outcomeOf(resp)
	if cl.decided || cl.unbounded(r) || cl.unchosen(r) {
		return
	}
	if r.GetState() == api.ClaimState_CLAIM_GRANTED {
		cl.grantAnswered(r, ca.sentAt)
		return
	}
	// Queued. The cell may forget this answer, or a claim that waits for long would
	// make it remember the replies to all later commands. A repetition finds the
	// claim itself.
	cl.s.resolve(cl.seq)
	cl.s.claims.queued(cl)
	if cl.overtaken {
		cl.overtaken = false
		cl.repeat()
	}
}

// outcomeOf returns the part of a response that describes the claim.
func (cl *claim) outcomeOf(resp *api.Response) outcome {
	if cl.req.GetCampaign() != nil {
		return resp.GetCampaign()
	}
	return resp.GetAcquire()
}

// rejected ends the claim with the error of its request. After a repetition the cell may still have the claim, unless the
// error says how the claim ended.
func (cl *claim) rejected(err error, repeated bool) {
	switch code := codeOf(err); {
	case code == CodeSequenceTooOld:
		cl.refuse(cl.forgottenEnd())
	case repeated && cl.s.err == nil && !endsClaim(code):
		cl.cancel(err)
	default:
		cl.refuse(err)
	}
}

// codeOf returns the code of an error of the cell; empty for other errors.
func codeOf(err error) Code {
	if e, ok := err.(*Error); ok {
		return e.Code
	}
	return ""
}

// endsClaim reports whether an error with that code says how a claim ended in the cell.
func endsClaim(code Code) bool {
	switch code {
	case CodeHeld, CodeWaitTimedOut, CodeClaimBroken, CodeClaimTransferred, CodeClaimCancelled, CodeClaimExpired:
		return true
	}
	return false
}

// forgottenEnd returns the error of a queued claim that ended while the client was disconnected. The cell remembers the
// reason for the last few claims of a session only, so the client infers it from the request.
func (cl *claim) forgottenEnd() error {
	var asked interface {
		heldFor
		GetTry() bool
		GetWaitMs() uint64
	} = cl.req.GetAcquire()
	if c := cl.req.GetCampaign(); c != nil {
		asked = c
	}
	err := &Error{Op: cl.op, Name: cl.name(), Definite: true}
	switch wait := millis(asked.GetWaitMs()); {
	case asked.GetTry():
		err.Code = CodeHeld
	case wait > 0 && cl.s.all.cfg.Now()-cl.sentAt >= wait/safeDen*safeNum:
		err.Code = CodeWaitTimedOut
	case asked.GetAtMostMs() > 0:
		err.Code = CodeClaimExpired
	default:
		err.Code, err.Message = CodeClaimBroken, "the request was ended while the client was disconnected"
	}
	return err
}

// granted makes the grant, which ends at the given time of the client's clock at the latest.
func (cl *claim) granted(r outcome, until time.Duration) {
	if cl.decided || cl.unkept != nil || cl.unchosen(r) {
		return
	}
	cl.decide()
	if cl.grant = newGrant(cl, r); until != never {
		cl.grant.limit(until)
	}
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
			Message: "this node's version cannot grant one of several locks: upgrade the node, or use another one"}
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
	if cl.call != nil {
		cl.s.all.calls.remove(cl.call)
		cl.call = nil
	}
	cl.s.resolve(cl.seq)
}

// cancel ends a claim whose caller has not received the grant, whether the claim is queued or granted. The cell then treats
// the claim as if it had never held the lock.
func (cl *claim) cancel(err error) {
	switch {
	case cl.grant != nil && cl.grant.err == nil:
		cl.grant.end(err)
		cl.withdraw()
	case !cl.decided:
		sent := cl.call == nil || cl.call.sent
		if cl.refuse(err); sent {
			cl.withdraw()
		}
	}
}

// withdraw cancels the claim in the cell, in the background. A copy of the claim that arrives later takes no effect.
func (cl *claim) withdraw() {
	s, c := cl.s, cl.s.all
	ca := s.newCleanup("cancel claim", cl.name(), func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{
			Cell: c.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, ClaimSequence: cl.seq,
		}}}
	}, func(_ *api.Response, err error) {
		if err != nil && s.err == nil {
			c.log.Warn("cannot cancel lock request", "session", uint64(s.id), "name", cl.name(), "error", err)
		}
		if cl.unkept != nil {
			cl.refuse(cl.unkept)
		}
	})
	ca.paced = cl.err == ErrSessionClosed
	s.resolve(cl.seq)
	c.calls.enqueue(ca)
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
	err := &waitError{op: cl.op, name: cl.name(), ctx: causeOf(ctx), note: "still waiting in the queue"}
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
	switch g, code := cl.grant, codeOf(err); {
	case code == CodeSequenceTooOld:
		g.endedUnheard(cl.op, nil) // the cell has forgotten why
	case endsClaim(code):
		g.ended(err.(*Error))
	default:
		// The grant cannot be relied upon without a confirmation. The cell may still
		// have it, so it is released, or it would keep others out.
		g.end(err)
		cl.s.enqueue("release", g.Name(), g.releaseRequest, nil)
	}
}

// claims are those of one session.
type claims struct {
	s          *Session
	bySequence map[uint64]*claim   // until they and their grants are over
	limited    map[*grant]struct{} // the grants with AtMost that stand
	held       int                 // grants that stand
	delayed    *Leadership         // that was lost, whose delay ends when this session stands again; nil: none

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
		cl.announced(e.GetGranted())
	case e.GetLeads() != nil:
		cl.announced(e.GetLeads())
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
			cl.announced(claimed)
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
