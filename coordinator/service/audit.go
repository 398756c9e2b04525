package service

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

const (
	// maxAuditWait is how long a request may wait for a new audit event.
	maxAuditWait = time.Minute
	// maxAuditWaits is the largest number of requests that may wait for audit events on one node.
	maxAuditWaits = 1000
)

// auditHandler serves requests that read the audit log.
type auditHandler struct{ *eventLoop }

// auditQuery is the state of a request for one page of audit events. The request may wait for its first event.
type auditQuery struct {
	call     *Call
	request  *api.AuditRequest
	deadline time.Duration
	afterKey string // reading continues after the event with this key
	listPage[*api.AuditEvent]
}

func (a *auditHandler) readEvents(c *Call, q *api.AuditRequest) {
	limit, e := pageLimit(q.GetLimit())
	switch n := len(q.GetAfter()); {
	case e != nil:
	case n != 0 && n != len(machine.AuditKey(0)):
		e = apierror.Invalid("after: got %d bytes: must be empty, or the value of next from the previous page", n)
	case time.Duration(q.GetWaitMs())*time.Millisecond > maxAuditWait:
		e = apierror.Invalid("wait_ms: got %d: must be at most %d", q.GetWaitMs(), maxAuditWait.Milliseconds())
	}
	if e != nil {
		a.reject(c, e)
		return
	}
	w := &auditQuery{call: c, request: q, afterKey: string(q.GetAfter()), deadline: a.now() + time.Duration(q.GetWaitMs())*time.Millisecond}
	w.limit = limit
	if w.afterKey == "" {
		w.afterKey = machine.AuditKey(q.GetFromRevision())
	}
	a.reads.runAfterCatchUp(c, func() { a.continueRead(w) })
}

// continueRead scans the next batch of audit events. At the end of the log it responds, or waits if no event has matched.
func (a *auditHandler) continueRead(w *auditQuery) {
	m, unfinished := a.machine(), false
	w.beginStep()
	m.Audit(w.afterKey, func(key string, e *machine.AuditEvent) bool {
		if !w.countVisited(1) {
			unfinished = true
			return false
		}
		if matchesAuditFilter(w.request, e) && !w.add(encodeAuditEvent(e)) {
			return false
		}
		w.afterKey = key
		return true
	})
	switch {
	case unfinished:
		a.scheduleNextStep(w.call, func() { a.continueRead(w) })
	case len(w.list) > 0 || a.now() >= w.deadline:
		a.reply(w.call, &api.Response{Result: &api.Response_Audit{Audit: &api.AuditResponse{
			Events: w.list, Next: []byte(w.afterKey), More: w.hasMore, Revision: m.Store().Revision(),
		}}})
	case a.polled.countSameKind(w.call) >= maxAuditWaits:
		a.reject(w.call, apierror.Overloaded("too many requests are waiting for audit events on this node (limit %d)", maxAuditWaits))
	default:
		a.awaitEvents(w)
	}
}

// awaitEvents resumes a query when there are new audit events or its wait has timed out. The request is then authorized again.
func (a *auditHandler) awaitEvents(w *auditQuery) {
	seen := a.machine().LastAuditNumber()
	a.polled.add(w.call, func(last bool) bool {
		switch {
		case last:
			w.call.Reject(apierror.Stopping())
		case a.machine().LastAuditNumber() == seen && a.now() < w.deadline:
			return false
		case a.authorizer.authorizeOrReject(w.call):
			a.continueRead(w)
		}
		return true
	})
}

// matchesAuditFilter reports whether an event passes the request's name, identity and time filters.
func matchesAuditFilter(q *api.AuditRequest, e *machine.AuditEvent) bool {
	named := matchesNameOrPrefix(e.Name, q.GetName())
	switch e.Kind {
	case rbac.Keys: // the event's name is a list of key ranges
		named = strings.Contains(e.Name, strings.TrimSuffix(q.GetName(), "/"))
	case rbac.Identities, rbac.Sessions: // these events also match by the identity that they concern
		named = named || matchesNameOrPrefix(e.Owner, q.GetName())
	}
	return named && matchesNameOrPrefix(actorOf(e), q.GetIdentity()) && e.Millis >= q.GetSinceUnixMs()
}

// actorOf returns who has caused an event, as conch audit and the web UI show it.
func actorOf(e *machine.AuditEvent) string {
	switch {
	case e.Identity != "" || e.By != "":
		return cmp.Or(e.Identity, e.By)
	case e.Address != "":
		return "unauthenticated"
	case e.Node != "":
		return "node " + e.Node
	case e.Action == "restore":
		return "offline"
	}
	return "the cell"
}

// matchesNameOrPrefix reports whether name equals wanted, or starts with wanted if wanted ends with a slash. An empty wanted
// matches every name.
func matchesNameOrPrefix(name, wanted string) bool {
	return wanted == "" || name == wanted || (strings.HasSuffix(wanted, "/") && strings.HasPrefix(name, wanted))
}

func encodeAuditEvent(e *machine.AuditEvent) *api.AuditEvent {
	return &api.AuditEvent{
		Number: e.Number, Revision: e.Revision, TimeUnixMs: e.Millis,
		Identity: e.Identity, Credential: e.Credential, Address: e.Address, Node: e.Node, By: e.By,
		Action: string(e.Action), Kind: e.Kind.String(), Name: e.Name, Owner: e.Owner, Session: uint64(e.Session), Token: uint64(e.Token),
		Count: e.Count, Reason: e.Reason, Outcome: string(e.Outcome), Successor: uint64(e.Successor), SuccessorHost: e.SuccessorHost,
	}
}

// SubmitInternal submits a command on behalf of the node itself, and logs the audit events that result.
func (s *Service) SubmitInternal(op machine.Op, done func(machine.Reply, error)) {
	from := &machine.Sender{Node: s.cfg.NodeName}
	s.cell.SubmitCommand(s.now(), machine.Command{Sender: from, Op: op}, func(p machine.Reply, err error) {
		s.logAudit(from, p.Audit)
		done(p, err)
	})
}

// RecordAuditEvent records in the audit log an action that is not itself a log command, and then calls f. c is nil for an action of the
// node itself. If authRevision is not 0 and permissions were reduced since that revision, f is called with outdated set.
func (s *Service) RecordAuditEvent(
	c Caller, from fmt.Stringer, authRevision uint64, o *machine.RecordAudit, f func(outdated bool, e *api.Error),
) {
	sender := &machine.Sender{Node: s.cfg.NodeName}
	if c != nil {
		sender = s.authorizer.auditActor(c, from)
	}
	s.recordAuditEvent(sender, authRevision, o, func(outdated bool, err error) {
		if err != nil {
			f(false, s.reads.readIndexError(err))
		} else {
			f(outdated, nil)
		}
	})
}

// recordAuditEvent records in the audit log an action that is not itself a log command, and then calls f. After an error,
// only the node's own log is certain to have the event.
func (l *eventLoop) recordAuditEvent(from *machine.Sender, authRevision uint64, o *machine.RecordAudit, f func(outdated bool, err error)) {
	l.cell.SubmitCommand(l.now(), machine.Command{AuthRevision: authRevision, Sender: from, Op: o}, func(p machine.Reply, err error) {
		if err != nil {
			p.Audit = []machine.AuditEvent{{
				Revision: l.machine().Store().Revision(),
				Action:   o.Action,
				Kind:     o.Kind,
				Name:     o.Name,
				Reason:   o.Reason,
				Outcome:  o.Outcome,
			}}
		}
		l.logAudit(from, p.Audit)
		f(p.Code == machine.Outdated, err)
	})
}

// logAudit writes each audit event to the log of the node that received the request. It fills in the sender if an event has
// none.
func (l *eventLoop) logAudit(from *machine.Sender, events []machine.AuditEvent) {
	for i := range events {
		e := &events[i]
		if from != nil {
			e.Sender = *from
		}
		fields := []any{"revision", e.Revision, "action", string(e.Action), "kind", e.Kind.String(), "name", e.Name}
		for _, x := range [...]struct {
			field string
			value any
		}{
			{"identity", e.Identity}, {"credential", e.Credential}, {"client", e.Address}, {"by", e.By},
			{"owner", e.Owner}, {"reason", e.Reason}, {"outcome", string(e.Outcome)},
			{"session", uint64(e.Session)}, {"token", uint64(e.Token)}, {"count", e.Count},
			{"successor", uint64(e.Successor)}, {"successor_host", e.SuccessorHost},
		} {
			if x.value != "" && x.value != uint64(0) {
				fields = append(fields, x.field, x.value)
			}
		}
		l.cfg.Log.Warn("audit", fields...)
	}
}
