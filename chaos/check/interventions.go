package check

import "slices"

// These are the kinds of interventions in addition to Resign and Transfer. The comments list the fields that each kind uses.
const (
	BreakLock  Kind = "break lock"  // Name, Token
	ResignAs   Kind = "resign as"   // Name, Token, Session. The operator resigns on behalf of the leader.
	EndSession Kind = "end session" // Session
)

// Intervention is an operator's request to end a client's lock, leadership or session.
type Intervention struct {
	Kind    Kind // Resign, Transfer, BreakLock, ResignAs or EndSession.
	Name    string
	Token   uint64
	Session uint64 // For Transfer, the session of the next leader.
	Force   bool   // The intervention does not wait for the holder to stop. Below feature level 7, no intervention waits.
	Invoke  Time
	Return  Time
	Outcome Outcome
	Code    string
}

// skipsStop reports whether the next holder may start before the holder has stopped. ResignAs is the leader's own release.
func (x *Intervention) skipsStop() bool { return x.Force || x.Kind == ResignAs }

// endReason returns the reason that the audit records for a tenure that the intervention ends.
func (x *Intervention) endReason() string {
	switch x.Kind {
	case Transfer:
		return "transferred"
	case ResignAs:
		return "released"
	case EndSession:
		return "ended"
	}
	return "broken"
}

// interventionIndex finds interventions by token and by session.
type interventionIndex struct {
	byToken         map[uint64][]*Intervention
	bySession       map[uint64][]*Intervention
	selfTransferred map[uint64]bool // The tokens of leaders that may have transferred their own leadership.
}

func indexInterventions(h *History) *interventionIndex {
	t := &interventionIndex{
		byToken:         map[uint64][]*Intervention{},
		bySession:       map[uint64][]*Intervention{},
		selfTransferred: map[uint64]bool{},
	}
	for i := range h.Operations {
		if o := &h.Operations[i]; o.Kind == Transfer && o.Outcome != Refused {
			t.selfTransferred[o.Token] = true
		}
	}
	for i := range h.Interventions {
		x := &h.Interventions[i]
		if x.Kind == EndSession {
			t.bySession[x.Session] = append(t.bySession[x.Session], x)
		} else {
			t.byToken[x.Token] = append(t.byToken[x.Token], x)
		}
	}
	return t
}

// forGrant returns the interventions that may have ended a grant.
func (t *interventionIndex) forGrant(token, session uint64) []*Intervention {
	return slices.Concat(t.byToken[token], t.bySession[session])
}

// earliestForcedRevocation returns the earliest time at which an operator may have passed a grant on without waiting for its holder. From
// that time until the holder has stopped, only the fencing token protects the resource.
func (t *interventionIndex) earliestForcedRevocation(token, session uint64) Time {
	from := Forever
	for _, x := range t.forGrant(token, session) {
		if x.Outcome != Refused && x.skipsStop() {
			from = min(from, x.Invoke)
		}
	}
	return from
}

// checkInterventions compares the requests of operators with the audit in both directions, and checks the notifications that holders
// received.
func checkInterventions(h *History, r *reporter) {
	t := indexInterventions(h)
	t.checkNotices(h, r)
	t.countStoppingHolders(h, r)
	if len(h.Interventions) == 0 || h.AuditFrom == 0 {
		return
	}
	l, timeline, auditEnd := indexTenures(h, ignoreFailure), newRevisionTimeline(h), auditCompleteUntil(h)
	for i := range h.Interventions {
		switch x := &h.Interventions[i]; {
		case x.Outcome == Done && x.Kind == EndSession:
			r.countCase(sessionsEnded)
			for _, e := range l.list {
				if e.session == x.Session {
					e.checkEnded(h, timeline, auditEnd, x, r)
				}
			}
		case x.Outcome == Done:
			r.countCase(tenuresEnded)
			e := l.byToken[x.Token]
			switch {
			case e == nil || !slices.Contains(e.names, x.Name):
				r.failf("the intervention ended %q with token %d, which is not in the audit: %+v", x.Name, x.Token, *x)
			case e.ended != "" && e.ended != x.endReason() && (!x.Force || e.ended == "released"): // Force also applies to a lost grant.
				r.failf("the intervention succeeded, but the tenure of session %d has ended as %q: %+v", e.session, e.ended, *x)
			default:
				e.checkEnded(h, timeline, auditEnd, x, r)
			}
		case x.Outcome == Refused && x.Code == "TOKEN_MISMATCH":
			r.countCase(tokensRefused)
			e, before, after := l.byToken[x.Token], timeline.highestBefore(x.Invoke), timeline.lowestAfter(x.Return)
			if e != nil && slices.Contains(e.names, x.Name) && before >= e.from && after <= h.AuditTo && (e.to == 0 || e.to > after) {
				r.failf("the intervention was rejected for its token, which was the current one from revision %d to %d (0: still is), seen up to %d before and from %d on after it: %+v",
					e.from, e.to, before, after, *x)
			}
		}
	}
	t.checkRevocationsRequested(l, r)
}

// countStoppingHolders counts the holders that were still working after an intervention. Only those show that the next holder waits.
func (t *interventionIndex) countStoppingHolders(h *History, r *reporter) {
	for i := range h.Operations {
		o := &h.Operations[i]
		if !o.wasGranted() {
			continue
		}
		for _, x := range t.forGrant(o.Token, o.Session) {
			switch {
			case x.Outcome != Done || x.Return < o.Return || x.Return >= o.Until:
			case x.skipsStop():
				r.countCase(workAfterForce)
			default:
				r.countCase(workAfterRevocation)
			}
		}
	}
}

// checkEnded checks that every operation after an acknowledged intervention sees the tenure as ended.
func (t *tenure) checkEnded(h *History, timeline *revisionTimeline, auditEnd Time, x *Intervention, r *reporter) {
	after := timeline.lowestAfter(x.Return)
	switch {
	case t.from > after && x.Kind == EndSession:
		r.failf("its session was ended, revision %d was seen after that, and at revision %d it was granted %q: %+v",
			after, t.from, t.names, *x)
	case t.to == 0 && x.Return < auditEnd:
		r.failf("the intervention succeeded, but the grant of %q of revision %d has not ended: %+v", t.names, t.from, *x)
	case t.to > after:
		r.failf("the intervention succeeded, revision %d was seen after that, and the grant of %q ended at revision %d: %+v",
			after, t.names, t.to, *x)
	}
}

// wasRevoked reports whether an intervention or a transfer has ended the tenure.
func (t *tenure) wasRevoked() bool {
	return t.ended == "broken" || t.ended == "transferred" || t.ended == "ended"
}

// checkRevocationsRequested checks that an operator or the leader requested the end of every revoked tenure.
func (t *interventionIndex) checkRevocationsRequested(l *tenureIndex, r *reporter) {
	for _, e := range l.list {
		if !e.wasRevoked() {
			continue
		}
		r.countCase(tenuresRevoked)
		if e.ended == "transferred" && t.selfTransferred[e.token] {
			continue
		}
		if !slices.ContainsFunc(t.forGrant(e.token, e.session), func(x *Intervention) bool {
			return x.Outcome != Refused && x.endReason() == e.ended
		}) {
			r.failf("revision %d: the tenure of %q by session %d with token %d ended as %q without a request",
				e.to, e.names, e.session, e.token, e.ended)
		}
	}
}

// Notice is a notification to a client that an operator ended the client's grant, lock request or session.
type Notice struct {
	Client  string
	Session uint64
	Name    string // The lock or election. Empty if the notice is about the session.
	Token   uint64 // Zero if the client did not know the grant, or the notice is about the session.
	Ended   string // The reason: broken, transferred, released (on behalf of the leader) or ended.
	At      Time
}

// checkNotices checks that every notification follows a matching request of an operator. A leader may also be notified of its own
// transfer.
func (t *interventionIndex) checkNotices(h *History, r *reporter) {
	for i := range h.Notices {
		x := &h.Notices[i]
		r.countCase(revocationsNoticed)
		asked := slices.ContainsFunc(h.Interventions, func(y Intervention) bool {
			if y.Outcome == Refused || y.Invoke > x.At || y.endReason() != x.Ended {
				return false
			}
			return (y.Kind == EndSession && y.Session == x.Session) ||
				(y.Kind != EndSession && (y.Token == x.Token || (x.Token == 0 && y.Name == x.Name)))
		})
		if !asked && !(x.Ended == "transferred" && t.selfTransferred[x.Token]) {
			r.failf("the client was notified of an end for which no operator had asked by then: %+v", *x)
		}
	}
}
