package service

import (
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/rights"
)

const (
	// maxAuditWait is how long a request may wait for an event.
	maxAuditWait = time.Minute
	// maxAuditWaits is how many may do so on one node.
	maxAuditWaits = 1000
)

// audit answers requests for events of the audit.
type audit struct{ *loop }

// auditWait is a request for events: a page that is being read, or that waits for its first event.
type auditWait struct {
	call     *Call
	q        *api.AuditRequest
	deadline time.Duration
	next     string // after which reading goes on
	listPage[*api.AuditEvent]
}

func (a *audit) read(c *Call, q *api.AuditRequest) {
	limit, e := pageOf(q.GetLimit())
	switch n := len(q.GetAfter()); {
	case e != nil:
	case n != 0 && n != len(machine.AuditKey(0)):
		e = refusal.Invalid("after: got %d bytes: must be empty, or the value of next from the previous page", n)
	case time.Duration(q.GetWaitMs())*time.Millisecond > maxAuditWait:
		e = refusal.Invalid("wait_ms: got %d: must be at most %d", q.GetWaitMs(), maxAuditWait.Milliseconds())
	}
	if e != nil {
		a.refuse(c, e)
		return
	}
	w := &auditWait{call: c, q: q, next: string(q.GetAfter()), deadline: a.now() + time.Duration(q.GetWaitMs())*time.Millisecond}
	if w.limit = limit; w.next == "" {
		w.next = machine.AuditKey(q.GetFromRevision())
	}
	a.reads.then(c, func() { a.step(w) })
}

// step reads more events, and answers or lets the request wait once it has seen all.
func (a *audit) step(w *auditWait) {
	m, unfinished := a.machine(), false
	w.begin()
	m.Audit(w.next, func(key string, e *machine.AuditEvent) bool {
		if !w.look(1) {
			unfinished = true
			return false
		}
		if picked(w.q, e) && !w.add(auditEventOf(e)) {
			return false
		}
		w.next = key
		return true
	})
	switch {
	case unfinished:
		a.goOn(w.call, func() { a.step(w) })
	case len(w.list) > 0 || a.now() >= w.deadline:
		a.reply(w.call, &api.Response{Result: &api.Response_Audit{Audit: &api.AuditResponse{
			Events: w.list, Next: []byte(w.next), More: w.more, Revision: m.Store().Revision(),
		}}})
	case a.waiting.like(w.call) >= maxAuditWaits:
		a.refuse(w.call, refusal.Overloaded("too many requests are waiting for audit events on this node (limit %d)", maxAuditWaits))
	default:
		a.await(w)
	}
}

// await lets a request read on once there are new events, or it has timed out. Its rights are judged again then.
func (a *audit) await(w *auditWait) {
	seen := a.machine().Audited()
	a.waiting.add(w.call, func(last bool) bool {
		switch {
		case last:
			w.call.Refuse(refusal.Stopping())
		case a.machine().Audited() == seen && a.now() < w.deadline:
			return false
		case a.gate.pass(w.call):
			a.step(w)
		}
		return true
	})
}

// picked reports whether a request is for an event.
func picked(q *api.AuditRequest, e *machine.AuditEvent) bool {
	named := beneath(e.Name, q.GetName())
	switch e.Kind {
	case rights.Keys: // the name says which ranges
		named = strings.Contains(e.Name, strings.TrimSuffix(q.GetName(), "/"))
	case rights.Identities, rights.Sessions: // they are about an identity
		named = named || beneath(e.Owner, q.GetName())
	}
	return named && beneath(e.Identity, q.GetIdentity()) && e.Millis >= q.GetSinceUnixMs()
}

// beneath reports whether a name is the wanted one or, if that ends with a slash, below it. An empty one wants all.
func beneath(name, wanted string) bool {
	return wanted == "" || name == wanted || strings.HasSuffix(wanted, "/") && strings.HasPrefix(name, wanted)
}

func auditEventOf(e *machine.AuditEvent) *api.AuditEvent {
	return &api.AuditEvent{
		Number: e.Number, Revision: e.Revision, TimeUnixMs: e.Millis,
		Identity: e.Identity, Credential: e.Credential, Address: e.Address, Node: e.Node, By: e.By,
		Action: string(e.Action), Kind: e.Kind.String(), Name: e.Name, Owner: e.Owner, Session: uint64(e.Session), Token: uint64(e.Token),
		Count: e.Count, Reason: e.Reason, Outcome: string(e.Outcome),
	}
}

// Record submits a command of the node itself, and logs its events of the audit.
func (s *Service) Record(op machine.Op, done func(machine.Reply, error)) {
	from := &machine.Asker{Node: s.cfg.NodeName}
	s.cell.SubmitCommand(s.now(), machine.Command{Asker: from, Op: op}, func(p machine.Reply, err error) {
		s.logAudit(from, p.Audit)
		done(p, err)
	})
}

// Attest puts an action outside the log into the audit, and then calls f. c is nil for an action of the node itself. With
// judged, the rights of the caller must not have been restricted since: otherwise f is told that it is outdated.
func (s *Service) Attest(c Caller, from fmt.Stringer, judged uint64, o *machine.Attest, f func(outdated bool, e *api.Error)) {
	asker := &machine.Asker{Node: s.cfg.NodeName}
	if c != nil {
		asker = s.gate.asker(c, from)
	}
	s.attest(asker, judged, o, func(outdated bool, err error) {
		if err != nil {
			f(false, s.reads.failed(err))
		} else {
			f(outdated, nil)
		}
	})
}

// attest puts an action outside the log into the audit, and then calls f. Below level 3, and after an
// error, only the log of the node has it for certain.
func (l *loop) attest(from *machine.Asker, judged uint64, o *machine.Attest, f func(outdated bool, err error)) {
	l.cell.SubmitCommand(l.now(), machine.Command{Judged: judged, Asker: from, Op: o}, func(p machine.Reply, err error) {
		if err != nil || p.Code == machine.NotEnabled {
			p.Audit = []machine.AuditEvent{{
				Revision: l.machine().Store().Revision(), Action: o.Action, Kind: o.Kind, Name: o.Name, Reason: o.Reason, Outcome: o.Outcome,
			}}
		}
		l.logAudit(from, p.Audit)
		f(p.Code == machine.Outdated, err)
	})
}

// logAudit writes a line to the log of the node that was asked for each event. Below level 3 the events do not have the
// sender.
func (l *loop) logAudit(from *machine.Asker, events []machine.AuditEvent) {
	for i := range events {
		e := &events[i]
		if from != nil {
			e.Asker = *from
		}
		fields := []any{"revision", e.Revision, "action", string(e.Action), "kind", e.Kind.String(), "name", e.Name}
		for _, x := range [...]struct {
			field string
			value any
		}{
			{"identity", e.Identity}, {"credential", e.Credential}, {"client", e.Address}, {"by", e.By},
			{"owner", e.Owner}, {"reason", e.Reason}, {"outcome", string(e.Outcome)},
			{"session", uint64(e.Session)}, {"token", uint64(e.Token)}, {"count", e.Count},
		} {
			if x.value != "" && x.value != uint64(0) {
				fields = append(fields, x.field, x.value)
			}
		}
		l.cfg.Log.Warn("audit", fields...)
	}
}
