package check

import "slices"

// checkGrants compares the responses about locks and elections with the audit in both directions. Every acknowledged change must be in
// the audit, and a client must have requested every grant in the audit.
func checkGrants(h *History, r *reporter) {
	if h.AuditFrom == 0 {
		return
	}
	l := indexTenures(h, ignoreFailure)
	proclaimed := auditedProclamations(h)
	auditEnd := auditCompleteUntil(h)
	timeline, requests := newRevisionTimeline(h), unrejectedHolderRequests(h)
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Outcome == Done && o.Revision > h.AuditTo {
			continue // The audit ends before this operation.
		}
		switch {
		case o.wasGranted():
			r.countCase(grantsSeen)
			l.checkGrant(o, r)
		case o.Outcome == Refused && o.Token != 0 && o.Code == "HELD":
			r.countCase(heldRejections)
			l.checkHeldRejection(timeline, o, r)
		case o.Outcome == Refused && o.Token != 0 && o.Code == "NOT_HOLDER":
			l.checkNotHolderRejection(h, timeline, o, r)
			l.checkRejectionHadNoEffect(requests, proclaimed, o, r)
		case o.Outcome != Done:
		case o.Kind == Release:
			l.checkEnd(auditEnd, o, "released", r)
		case o.Kind == Resign:
			l.checkEnd(auditEnd, o, "released", r)
		case o.Kind == Transfer:
			l.checkEnd(auditEnd, o, "transferred", r)
		case o.Kind == Proclaim:
			r.countCase(proclamationsSeen)
			if t := l.byToken[o.Token]; t == nil || !proclaimed[proclamation{o.Token, o.Value}] {
				r.failf("the value %q was acknowledged as proclaimed and is not in the audit: %v", o.Value, o)
			}
		}
	}
	l.checkGrantsRequested(h, r)
}

type proclamation struct {
	token uint64
	value string
}

func auditedProclamations(h *History) map[proclamation]bool {
	out := map[proclamation]bool{}
	for i := range h.Audit {
		if e := h.Audit[i].Election; e != nil && e.Leader != nil {
			out[proclamation{e.Leader.Token, e.Leader.Value}] = true
		}
	}
	return out
}

// checkGrant checks that an acknowledged grant is in the audit and matches the response.
func (l *tenureIndex) checkGrant(o *Operation, r *reporter) {
	t := l.byToken[o.Token]
	if t == nil {
		r.failf("the grant is not in the audit: %v", o)
		return
	}
	want := SpaceLocks
	if o.Kind == Campaign {
		want = SpaceElections
	}
	if t.space != want || t.session != o.Session || (o.Revision != 0 && t.from != o.Revision) {
		r.failf("the audit has the grant at revision %d to session %d (%s): %v", t.from, t.session, t.space, o)
	}
	for _, x := range o.Claim {
		if !slices.Contains(t.names, x.Name) {
			r.failf("the audit grants only %q: %v", t.names, o)
			continue
		}
		mode := x.Mode
		if mode == "" {
			mode = Exclusive
		}
		if o.Kind == Acquire && (mode != t.mode || (mode == Permits && x.Permits != t.item[x.Name].Permits)) {
			r.failf("lock %q was granted in mode %s with %d permits: %v", x.Name, t.mode, t.item[x.Name].Permits, o)
		}
	}
	if len(o.Claim) != len(t.names) {
		r.failf("the audit grants %q: %v", t.names, o)
	}
	if o.Kind == Campaign && o.Term != 0 && o.Term != t.term {
		r.failf("the audit has term %d, and the answer has term %d: %v", t.term, o.Term, o)
	}
}

// checkEnd checks that an acknowledged release, resignation or transfer is in the audit. A release or resignation that follows a
// revocation confirms the stop instead.
func (l *tenureIndex) checkEnd(auditEnd Time, o *Operation, why string, r *reporter) {
	r.countCase(endsSeen)
	t := l.byToken[o.Token]
	switch {
	case t == nil:
		r.failf("the request ended a grant that is not in the audit: %v", o)
	case t.to == 0 && (o.Revision != 0 || o.Return < auditEnd):
		r.failf("the request was acknowledged, but the grant of revision %d has not ended: %v", t.from, o)
	case o.Revision != 0 && t.to != 0 && t.to != o.Revision:
		r.failf("the grant ended at revision %d: %v", t.to, o)
	case t.to != 0 && t.ended != "" && t.ended != why && (o.Kind == Transfer || !t.wasRevoked()):
		r.failf("the request was acknowledged, but the grant has ended as %q: %v", t.ended, o)
	case t.session != o.Session && o.Session != 0:
		r.failf("the request ended a grant of session %d: %v", t.session, o)
	}
}

// auditCompleteUntil returns the time up to which the audit is known to be complete. That time is the earliest invocation of an
// operation whose revision lies beyond the audit.
func auditCompleteUntil(h *History) Time {
	out := Forever
	for i := range h.Operations {
		if o := &h.Operations[i]; o.Outcome == Done && o.Revision > h.AuditTo {
			out = min(out, o.Invoke)
		}
	}
	return out
}

// checkHeldRejection checks a request that was rejected because the lock is held. The holder in the response must not have lost the
// lock before the request, or acquired the lock after the response.
func (l *tenureIndex) checkHeldRejection(timeline *revisionTimeline, o *Operation, r *reporter) {
	t := l.byToken[o.Token]
	if t == nil {
		r.failf("the request was rejected for a holder that never existed: %v", o)
		return
	}
	if !slices.ContainsFunc(o.Claim, func(x Item) bool { return slices.Contains(t.names, x.Name) }) {
		r.failf("the request was rejected for a holder of %q: %v", t.names, o)
	}
	before, after := timeline.highestBefore(o.Invoke), timeline.lowestAfter(o.Return)
	if t.to != 0 && before >= t.from {
		r.countCase(heldRejectionsAfterEnd)
	}
	if t.to != 0 && t.to <= before {
		r.failf("the request was rejected for a holder that ended at revision %d, and revision %d had been seen before it was invoked: %v",
			t.to, before, o)
	}
	if after < t.from {
		r.failf("the request was rejected for a holder since revision %d, and revision %d was the newest after its answer: %v",
			t.from, after, o)
	}
}

// checkNotHolderRejection checks a request that was rejected because its client does not hold the grant. The client must not have held
// the grant for the whole time from the request to the response.
func (l *tenureIndex) checkNotHolderRejection(h *History, timeline *revisionTimeline, o *Operation, r *reporter) {
	t := l.byToken[o.Token]
	if t == nil || t.session != o.Session {
		return
	}
	before, after := timeline.highestBefore(o.Invoke), timeline.lowestAfter(o.Return)
	if before >= t.from && after <= h.AuditTo && (t.to == 0 || t.to > after) {
		r.failf("the request was rejected although its client has been the holder since revision %d, with revision %d seen before it and %d after it: %v",
			t.from, before, after, o)
	}
}

// holderRequest is a request that ends a grant or sets a leader's value.
type holderRequest struct {
	kind  Kind
	token uint64
	value string // The value of a Proclaim request.
}

// unrejectedHolderRequests returns the holder requests that succeeded or may have succeeded.
func unrejectedHolderRequests(h *History) map[holderRequest]bool {
	out := map[holderRequest]bool{}
	for _, o := range h.Operations {
		if o.Outcome != Refused && (o.endsGrant() || o.Kind == Proclaim) {
			out[holderRequest{o.Kind, o.Token, o.Value}] = true
		}
	}
	for _, x := range h.Interventions {
		if x.Outcome != Refused && x.Kind == Transfer {
			out[holderRequest{Transfer, x.Token, ""}] = true
		}
		if x.Outcome != Refused && x.Kind == ResignAs {
			out[holderRequest{Resign, x.Token, ""}] = true
		}
	}
	return out
}

// endsGrant reports whether the operation is of a kind that ends a grant.
func (o *Operation) endsGrant() bool {
	return o.Kind == Release || o.Kind == Resign || o.Kind == Transfer
}

// checkRejectionHadNoEffect checks that a request had no effect if it was rejected because its client does not hold the grant.
func (l *tenureIndex) checkRejectionHadNoEffect(
	requests map[holderRequest]bool, proclaimed map[proclamation]bool, o *Operation, r *reporter,
) {
	t := l.byToken[o.Token]
	if t == nil || requests[holderRequest{o.Kind, o.Token, o.Value}] {
		return
	}
	done := false
	switch o.Kind {
	case Release, Resign:
		done = t.to != 0 && t.ended == "released"
	case Transfer:
		done = t.to != 0 && t.ended == "transferred"
	case Proclaim:
		done = o.Value != t.value && proclaimed[proclamation{o.Token, o.Value}]
	}
	if done {
		r.failf("the request was rejected but took effect: the grant of revision %d ended at revision %d (%s), and no other request explains that: %v",
			t.from, t.to, t.ended, o)
	}
}

// checkGrantsRequested checks that every grant in the audit was requested. Either a client received the grant, or the grant's session
// sent a request for the same locks whose outcome is unknown.
func (l *tenureIndex) checkGrantsRequested(h *History, r *reporter) {
	if h.Strangers {
		return
	}
	received := map[uint64]bool{}     // By token.
	open := map[uint64][]*Operation{} // Requests with an unknown outcome, by session.
	for i := range h.Operations {
		o := &h.Operations[i]
		switch {
		case o.wasGranted():
			received[o.Token] = true
		case o.Kind != Acquire && o.Kind != Campaign:
		case o.Outcome == Unknown:
			open[o.Session] = append(open[o.Session], o)
		}
	}
	for _, t := range l.list {
		if received[t.token] {
			continue
		}
		r.countCase(grantsUnseen)
		if !slices.ContainsFunc([]uint64{t.session, 0}, func(session uint64) bool {
			i := slices.IndexFunc(open[session], t.matchesRequest)
			if i >= 0 {
				open[session] = slices.Delete(open[session], i, i+1) // A request explains only one grant.
			}
			return i >= 0
		}) {
			r.failf("revision %d: %q was granted with token %d to session %d, which had not asked for it",
				t.from, t.names, t.token, t.session)
		}
	}
}

// matchesRequest reports whether an operation requests exactly the locks or the election of the tenure.
func (t *tenure) matchesRequest(o *Operation) bool {
	return len(o.Claim) == len(t.names) && (o.Kind == Campaign) == (t.space == SpaceElections) &&
		!slices.ContainsFunc(o.Claim, func(x Item) bool { return !slices.Contains(t.names, x.Name) })
}
