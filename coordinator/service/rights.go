package service

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// gate lets requests through that the rights of the cell allow. All requests pass it, those of streams, unary calls and
// HTTP:
//
//  1. enter judges a request on the goroutine that has read it, by the newest table that this node has applied.
//  2. admit judges it again in its turn if it was refused or rights were restricted meanwhile. A refusal is final only when
//     the node is up to date: see [reads.doubt].
//  3. pass does so before each further step of a long answer.
//  4. sessions checks that the sessions in it belong to its sender.
//  5. A command carries the number of the restriction that it was judged under. If there is a newer one when it is applied,
//     it does nothing, and is judged again.
//  6. What goes on, such as a watch, ends when its right does: see [streams.follow].
//
// While rights are off, none of this happens.
type gate struct {
	*loop
	renewing map[string]struct{} // ids of the access tokens of logins
}

// Denials counts the requests that lack a right. Any goroutine may call its methods.
type Denials interface {
	// Note counts one from a host. rule would have allowed it; empty: no rule would. On trial nothing is refused.
	Note(trial bool, identity, host, rule, reason string)
	// Report lists what was counted.
	Report() *api.ReportRefusalsResponse
}

// Others stands for the identities of all denials that are not counted apart.
const Others = "others"

// judgement is how a call was judged.
type judgement struct {
	by    *rights.Table // nil: it was refused, or not judged yet
	needs machine.Access
}

// denial is why a request is refused.
type denial struct {
	identity string // empty: it does not lack a right
	rule     string // that would allow it; empty: no rule would
	reason   *api.Error
}

// judgedAt is the number of the restriction that a call was judged under; 0 while nothing is
// refused.
func (c *Call) judgedAt() uint64 {
	if c.judged == nil {
		return 0
	}
	return c.judged.by.Judged()
}

// lacks returns why the caller may not do something; nil: it may.
func (s *Standing) lacks(list ...rights.Need) *denial {
	if s.Refusal != nil {
		return &denial{identity: s.Identity, reason: s.Refusal}
	}
	if n := s.Held.Missing(list); n != nil {
		return &denial{identity: s.Identity, rule: n.Around().String(), reason: denied(s.Identity, *n)}
	}
	return nil
}

// enter judges a request before it is submitted, and returns the work for its turn.
func (g *gate) enter(c *Call, t *rights.Table, now int64, run func()) func() {
	if t.Mode() == rights.Off {
		return run
	}
	c.judged = &judgement{by: t, needs: c.Needs()}
	switch d := g.judge(c, t, now); {
	case d == nil:
	case t.Mode() == rights.On:
		c.judged.by = nil // admit judges it again
	default:
		run = g.counting(c, run)
	}
	if len(c.judged.needs.Sessions) == 0 {
		return run
	}
	return func() { g.sessions(c, run) }
}

// counting returns the work of a call that lacks a right in trial mode. It counts the refusal once this node is up to
// date.
func (g *gate) counting(c *Call, run func()) func() {
	return func() {
		g.reads.doubt(func(err error) {
			if t := g.machine().Rights(); err == nil {
				g.deny(t, c.Caller, g.judge(c, t, int64(g.machine().Now())))
			}
		})
		run()
	}
}

// admit reports whether a call from the queue may run. If not, it is answered, or waits until this node is up to
// date and is then judged again.
func (g *gate) admit(c *Call, run func()) bool {
	if g.reconsider(c) == nil {
		return true
	}
	g.reads.doubt(g.reads.after(c, run))
	return false
}

// pass reports whether a call may go on, on a node that is up to date. If not, it answers it.
func (g *gate) pass(c *Call) bool {
	d := g.reconsider(c)
	if d == nil {
		return true
	}
	g.refuse(c, g.deny(g.machine().Rights(), c.Caller, d))
	return false
}

// reconsider judges a call again if rights were restricted since it was judged last.
func (g *gate) reconsider(c *Call) *denial {
	t := g.machine().Rights()
	if t.Judged() == 0 || c.judged != nil && c.judged.by.Judged() == t.Judged() {
		return nil
	}
	if c.judged == nil && c.Stream == nil { // streams end when rights are switched on
		if n := c.Needs(); len(n.Sessions) == 0 {
			c.judged = &judgement{needs: n}
		}
	}
	if c.judged == nil {
		return &denial{reason: refusal.Unavailable("authentication was just enabled, and the request had no effect: reconnect")}
	}
	d := g.judge(c, t, int64(g.machine().Now()))
	if d == nil {
		c.judged.by = t
	}
	return d
}

// judge returns why the sender of a call may not make it; nil: it may.
func (g *gate) judge(c *Call, t *rights.Table, now int64) *denial {
	s := g.uses(c.Caller, t, now)
	if s.Refusal != nil {
		return s.lacks()
	}
	switch missing, allowed := c.judged.needs.Judge(s.Held); {
	case missing != nil:
		return s.lacks(*missing)
	case !allowed:
		return &denial{identity: s.Identity, reason: refusal.New(api.Code_PERMISSION_DENIED, "%s cannot open a session, because it has no acquire or write permission: %s", s.Identity, rights.Remedy(s.Identity))}
	}
	return nil
}

// deny counts a request that is denied, and returns its refusal if the cell enforces its rights. d is nil if nothing
// is denied.
func (g *gate) deny(t *rights.Table, c Caller, d *denial) *api.Error {
	if d == nil || t.Mode() == rights.Off {
		return nil
	}
	if d.identity != "" {
		g.cfg.Denials.Note(t.Mode() == rights.Trial, d.identity, c.Host(), d.rule, d.reason.Message)
	}
	if t.Mode() != rights.On {
		return nil
	}
	return d.reason
}

// denied is the refusal for a missing right. It is the same whether or not the thing exists.
func denied(identity string, n rights.Need) *api.Error {
	return refusal.New(api.Code_PERMISSION_DENIED, "%s", n.Refusal(identity))
}

// sessions runs the work of a call if its sender may use the sessions in it. Before it refuses one,
// it makes sure that the node has not merely fallen behind.
func (g *gate) sessions(c *Call, run func()) {
	final := func() {
		_, d := g.checkSessions(c)
		if e := g.deny(g.machine().Rights(), c.Caller, d); e != nil {
			g.refuse(c, e)
			return
		}
		run()
	}
	switch unknown, d := g.checkSessions(c); {
	case d == nil:
		run()
	case unknown:
		g.reads.then(c, final)
	case g.machine().Rights().Mode() == rights.On:
		g.reads.doubt(g.reads.after(c, final))
	default:
		final()
	}
}

// checkSessions returns why the sender of a call may not use the first session that is denied to it.
// One of another identity reads as one that does not exist; unknown: it is one that this node does not know.
func (g *gate) checkSessions(c *Call) (unknown bool, d *denial) {
	t := g.machine().Rights()
	who := g.standing(c.Caller)
	for _, n := range c.judged.needs.Sessions {
		if n.ID == 0 {
			continue // the request is refused for that
		}
		s, verdict := g.machine().Sessions().Get(n.ID), machine.Foreign
		if s != nil {
			verdict = n.Judge(s.Owner(), who.Identity, who.Held)
		}
		var e *api.Error
		switch {
		case verdict == machine.Foreign:
			e = sessionNotFound(n.ID)
		case verdict == machine.Unowned && t.Mode() == rights.On:
			e = refusal.New(api.Code_PERMISSION_DENIED, "session %d was opened while authentication was disabled, and cannot acquire anything new: open a new session", n.ID)
		}
		if e != nil {
			return s == nil, &denial{identity: who.Identity, reason: e}
		}
	}
	return false, nil
}

// mayKeep reports whether a caller may keep a session alive; known is false if this node does
// not know the session.
func (g *gate) mayKeep(c *Call, id sessions.ID) (may, known bool) {
	t := g.machine().Rights()
	if t.Mode() != rights.On {
		return true, true
	}
	s := g.machine().Sessions().Get(id)
	if s == nil {
		return false, false
	}
	return s.Owner() == "" || s.Owner() == g.standing(c.Caller).Identity, true
}

// Check refuses a caller that lacks a right by a table at a cluster time, and counts that. It is for what a node serves
// without a call. Any goroutine may call it.
func (s *Service) Check(c Caller, t *rights.Table, now int64, list ...rights.Need) *api.Error {
	if t.Mode() == rights.Off {
		return nil
	}
	return s.gate.deny(t, c, s.gate.uses(c, t, now).lacks(list...))
}

// Forbids is [Service.Check] without counting.
func (s *Service) Forbids(c Caller, t *rights.Table, now int64, list ...rights.Need) *api.Error {
	if t.Mode() != rights.On {
		return nil
	}
	if d := s.gate.uses(c, t, now).lacks(list...); d != nil {
		return d.reason
	}
	return nil
}

// uses returns what a caller is that uses the cell. A login lives longer by it. Any goroutine may call it.
func (g *gate) uses(c Caller, t *rights.Table, now int64) *Standing {
	s := c.Under(t, now)
	if s.Login != nil && s.Login.Due(now) {
		g.cfg.Node.Submit(Item{Run: func() { g.renew(s.Credential) }})
	}
	return s
}

// renew has a login live longer if it is due.
func (g *gate) renew(id string) {
	x := g.machine().Rights().Credential(id)
	if _, already := g.renewing[id]; already || x == nil || !x.Due(int64(g.machine().Now())) {
		return
	}
	g.renewing[id] = struct{}{}
	g.cell.Submit(g.now(), &machine.Login{Login: rights.Login{ID: id}}, func(machine.Reply, error) {
		delete(g.renewing, id) // if it has failed, the next use tries again
	})
}

// sign notes in a command which identity it comes from, as far as that matters.
func (g *gate) sign(c *Call, op machine.Op) *api.Error {
	t := g.machine().Rights()
	switch o := op.(type) {
	case *machine.OpenSession:
		if t.Mode() == rights.Off {
			return nil
		}
		if s := g.standing(c.Caller); t.Mode() == rights.On || s.Identity != rights.Anonymous {
			o.Opener = s.Identity
		}
	case *machine.ChangeRights: // judged in every mode
		o.Changes = t.KeepBlocks(o.Changes)
		s := g.standing(c.Caller)
		o.By, o.Near = s.Identity, s.Certified
		if s.Refusal != nil && (t.Mode() != rights.Off || s.Shows) {
			return s.Refusal // many certificates for clients of etcd have no name, and its first user needs no credential
		}
		if !o.Near && t.Open(int64(g.machine().Now())) && !t.Administers(o.By) {
			return g.first(c, o)
		}
	}
	return nil
}

// first lets a change through that makes the first administrator, or comes before there is one, if its sender can
// read the data directory.
func (g *gate) first(c *Call, o *machine.ChangeRights) *api.Error {
	err := c.Caller.Unproven()
	if o.Near = err == nil; o.Near {
		return nil
	}
	return refusal.New(api.Code_PERMISSION_DENIED, "the cluster has no administrator yet, and this request may not create one: %v. Run conch auth enable on a "+
		"node's machine, without --endpoints, as root or as the node's user (sudo)", err)
}

// command is what a call has the state machine do, with all that it must know of its sender.
func (g *gate) command(c *Call, op machine.Op) machine.Command {
	x := machine.Command{Judged: c.judgedAt(), Op: op}
	if g.machine().Names(op) {
		x.Asker = g.asker(c.Caller, c.Address)
	}
	return x
}

// asker is who sends a request from an address, as the audit names them.
func (g *gate) asker(c Caller, from fmt.Stringer) *machine.Asker {
	a := &machine.Asker{Node: g.cfg.NodeName}
	if from != nil {
		text := from.String()
		a.Address = strings.ToValidUTF8(text[:min(len(text), machine.MaxAddress)], "")
	}
	if t := g.machine().Rights(); t.Mode() != rights.Off {
		s := g.standing(c)
		a.Identity, a.Credential = s.Identity, s.Credential
	}
	return a
}

// adopt makes a session that was opened while rights were off the caller's, who has shown its
// nonce, and then calls f. It reports false if there is nothing to do.
func (g *gate) adopt(c *Call, s *sessions.Session, f func()) bool {
	op := &machine.OpenSession{Nonce: s.Nonce, TTL: uint64(s.TTL / sessions.Millisecond), Labels: s.Labels}
	if e := g.sign(c, op); e != nil || op.Opener == "" || s.Owner() != "" {
		return false
	}
	g.cell.SubmitCommand(g.now(), g.command(c, op), func(p machine.Reply, err error) {
		switch {
		case err != nil:
			g.refuse(c, refusal.Of(err))
		case p.Code != machine.OK && p.Code != machine.Outdated:
			g.refuse(c, sessionNotFound(s.ID))
		default:
			g.again(c, f)
		}
	})
	return true
}
