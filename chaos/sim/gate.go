package sim

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/coordinator/watch"
	"github.com/conch-lock/conch/rights"
)

// gate lets the requests of clients through that the rights of the cell allow, and has their watches.
//
// What a request needs, and whether its sender has that, the server's own code decides ([machine.Access]). The gate asks
// when the server does: when a request arrives, and again if rights were restricted by the time when the request takes
// effect or its answer is shown. The rest of the server's gate is bound to its goroutines, streams and API errors, and
// does not run here.
//
// Once everything has healed rights are not enforced, because the end of a run checks that every client makes progress.
type gate struct {
	n *node

	// In runs in which rights change.
	hub     *watch.Hub
	streams []*stream     // for watches of clients
	table   *rights.Table // that was followed last
}

// newGate returns the gate of a process that begins to serve.
func newGate(n *node) gate {
	g := gate{n: n}
	if n.w.set.work&Rights != 0 {
		g.hub, g.table = n.newHub(), n.cell.Machine().Rights()
	}
	return g
}

func (g *gate) enforces() bool {
	return g.n.w.healed == 0 && g.n.cell.Machine().Rights().Mode() == rights.On
}

// bars reports whether a client's identity is blocked. Its connection ends then, without an answer.
func (g *gate) bars(c *client) bool {
	return g.enforces() && g.n.cell.Machine().Rights().Blocked(c.identity())
}

// submit submits a command that the rights at the node's last applied entry allow.
func (g *gate) submit(c *client, op machine.Op, done func(machine.Reply, error)) {
	n, m := g.n, g.n.cell.Machine()
	command := machine.Command{Judged: m.Rights().Judged(), Op: op}
	if g.enforces() {
		if g.bars(c) {
			n.w.sometimes(identityBarred)
			return
		}
		if !g.permits(c, op) {
			n.w.sometimes(requestForbidden)
			done(machine.Reply{Code: machine.PermissionDenied, Revision: m.Store().Revision()}, nil)
			return
		}
		if o, ok := op.(*machine.OpenSession); ok {
			signed := *o
			signed.Opener = c.identity()
			command.Op = &signed
		}
	}
	if m.Names(op) {
		command.Asker = &machine.Asker{Identity: c.identity(), Node: member(n.id).Name}
	}
	n.cell.SubmitCommand(n.clock.local(n.w.now), command, func(p machine.Reply, err error) {
		if err != nil || p.Code != machine.Outdated {
			done(p, err)
			return
		}
		n.w.sometimes(judgedAgain)
		n.calls = append(n.calls, func() { g.submit(c, op, done) })
		n.wake(0)
	})
}

// permits reports whether a client may send a command. The witness judges a refusal.
func (g *gate) permits(c *client, op machine.Op) bool {
	m, needs := g.n.cell.Machine(), op.Access()
	held := m.Rights().AtNode(c.identity())
	if _, allowed := needs.Judge(held); !allowed {
		g.refused(c, op, func(b *rulebook) error { return b.permits(c.identity(), op) })
		return false
	}
	for _, s := range needs.Sessions {
		known := m.Sessions().Get(s.ID)
		if known == nil {
			continue // the state machine refuses it
		}
		switch s.Judge(known.Owner(), c.identity(), held) {
		case machine.Foreign:
			g.n.w.fail(Withheld, "node %v does not let client %d use its session %d", g.n.id, c.id, s.ID)
		case machine.Unowned:
			return false
		}
	}
	return true
}

// may reports whether a client may look at something. The witness judges a refusal.
func (g *gate) may(c *client, need rights.Need) bool {
	if g.n.cell.Machine().Rights().AtNode(c.identity()).May(need) {
		return true
	}
	g.refused(c, need, func(b *rulebook) error { return b.forbids(c.identity(), need) })
	return false
}

func (g *gate) refused(c *client, what any, by func(*rulebook) error) {
	index, _ := g.n.cell.Applied()
	g.n.w.witness.checked++
	g.n.w.check(Withheld, g.n.w.witness.rights.refused(c.identity(), what, index, by))
}

// look calls show when a client may see something of the state: at once where that may be stale, and otherwise once the
// leader has confirmed that the node is up to date. Without the right it calls refused, which may be nil.
func (g *gate) look(c *client, need rights.Need, stale bool, show func(), refused func()) {
	n := g.n
	floor, by := n.w.witness.rights.acked, n.cell.Machine().Rights()
	deny := func() {
		n.w.sometimes(readForbidden)
		if refused != nil {
			refused()
		}
	}
	switch {
	case g.bars(c):
		return
	case g.enforces() && !g.may(c, need):
		deny()
		return
	case stale:
		g.shows(c, need, 0)
		show()
		return
	}
	n.in.Reads = append(n.in.Reads, func(err error) {
		switch {
		case err != nil:
			n.w.sometimes(readTimedOut)
		case !n.up || g.bars(c):
		case g.enforces() && n.cell.Machine().Rights().Judged() != by.Judged() && !g.may(c, need):
			n.w.sometimes(readJudgedAgain)
			deny()
		default:
			g.shows(c, need, floor)
			show()
		}
	})
}

// shows has the witness judge what a client sees.
func (g *gate) shows(c *client, need rights.Need, floor uint64) {
	if g.n.w.healed != 0 || g.n.w.set.work&Rights == 0 {
		return
	}
	index, _ := g.n.cell.Applied()
	g.n.w.witness.checked++
	g.n.w.check(Hidden, g.n.w.witness.rights.shown(c.identity(), need, index, floor))
}

// connect gives a client a stream for its watches. It takes the place of an earlier one.
func (g *gate) connect(c *client) *stream {
	s := &stream{c: c, n: g.n, run: g.n.run, needs: map[uint64]rights.Need{}}
	s.set = g.hub.NewSet(s)
	for _, old := range g.streams {
		if old.c == c || old.broken {
			old.end()
		}
	}
	g.streams = append(slices.DeleteFunc(g.streams, func(s *stream) bool { return s.broken }), s)
	return s
}

// follow takes over the rights after entries were applied, before anything of these entries is shown. It ends the
// streams and watches that are not allowed any more.
func (g *gate) follow() {
	t, was := g.n.cell.Machine().Rights(), g.table
	if g.table = t; t == was || !g.enforces() {
		return
	}
	for _, s := range g.streams { // also of clients that have gone, which the node does not know
		if was.Mode() != rights.On || g.bars(s.c) { // the client has to show its credentials again
			s.end()
			continue
		}
		s.set.Review(func(space api.Space, key, end string) *api.Error {
			if g.may(s.c, machine.Look(store.Space(space), key, end)) {
				return nil
			}
			g.n.w.sometimes(watchForbidden)
			return errForbidden
		})
	}
}
