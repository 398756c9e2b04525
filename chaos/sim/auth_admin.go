package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/rights"
)

// root is the identity that changes the rights of the others.
const root = "root"

// everyClient is the path of all clients' identities.
const everyClient = "client/"

// restoring is for how long after everything has healed rights are restored again and again: an earlier change may come late.
const restoring = 20 * time.Second

// granter changes the rights and quotas of clients while they work, through any node: it switches rights on when the cell
// can have them, and then revokes, narrows and grants roles, blocks identities, and sets quotas.
type granter struct {
	w   *world
	rng *rand.Rand
}

func newGranter(w *world) *granter {
	g := &granter{w: w, rng: w.stream(streamRights, 0)}
	w.after(time.Second, g.change)
	return g
}

func (g *granter) change() {
	t := g.w.witness.machine.Rights()
	if g.w.healed != 0 && g.w.now > g.w.healed+restoring {
		return
	}
	g.w.after(between(g.rng, 20*time.Millisecond, time.Second), g.change)
	up := g.w.running()
	if len(up) == 0 {
		return
	}
	n := up[g.rng.IntN(len(up))]
	op := &machine.ChangeRights{By: root, Near: true}
	switch {
	case g.w.healed != 0:
		op.Changes = g.restore(t)
	case t.Mode() != rights.On:
		op.Changes = g.begin()
	case g.rng.IntN(4) == 0:
		op.Changes = []rights.Change{g.quota()}
	default:
		op.Changes = []rights.Change{g.right()}
	}
	n.calls = append(n.calls, func() {
		command := machine.Command{Judged: n.cell.Machine().Rights().AuthRevision(), Op: op}
		n.cell.SubmitCommand(n.clock.local(g.w.now), command, func(p machine.Reply, err error) {
			if err == nil && p.Code == machine.OK {
				applied, _ := n.cell.Applied()
				g.w.witness.auth.RecordAcknowledgement(applied)
			}
		})
	})
	n.wake(0)
}

// begin switches rights on. Every client may do everything at first.
func (g *granter) begin() []rights.Change {
	return []rights.Change{
		{Item: &rights.Credential{ID: root, Identity: root}}, {Item: &rights.Grant{To: root, Role: "admin"}}, {Item: &rights.Grant{To: root, Role: "client"}},
		{Item: g.role()}, {Item: &rights.Grant{To: everyClient, Role: "client"}}, {Item: &rights.Settings{Mode: rights.On}},
	}
}

// role draws the rules of a role.
func (g *granter) role() *rights.Role {
	r := rights.Rule{Kind: rights.Keys, Verbs: rights.Read, Names: rights.Everything}
	if g.rng.IntN(2) == 0 {
		r.Verbs |= rights.Write
	}
	if g.rng.IntN(2) == 0 {
		r.Names = g.names()
	}
	return &rights.Role{Name: "some", Rules: []rights.Rule{r, {Kind: rights.Locks, Verbs: rights.Acquire, Names: g.names()}}}
}

// names draws a range of names that clients use.
func (g *granter) names() rights.Range {
	_, key, end := span(g.rng)
	return rights.OfKeys(key, end)
}

// right draws a change of the rights of one client or of all.
func (g *granter) right() rights.Change {
	who := g.w.clients[g.rng.IntN(len(g.w.clients))].identity()
	switch g.rng.IntN(8) {
	case 0:
		return rights.Change{Item: g.role()}
	case 1:
		return rights.Change{Item: &rights.Identity{Name: who, Blocked: g.rng.IntN(3) == 0}}
	case 2, 3:
		who = everyClient
	}
	if list := g.grants(); len(list) > 0 && g.rng.IntN(2) == 0 {
		return rights.Change{Item: list[g.rng.IntN(len(list))], Remove: true}
	}
	grant := &rights.Grant{To: who, Role: [...]string{"client", "client", "client", "operator", "reader", "some"}[g.rng.IntN(6)]}
	if g.rng.IntN(2) == 0 {
		grant.Within = g.names()
	}
	return rights.Change{Item: grant}
}

// grants lists those of clients.
func (g *granter) grants() (list []rights.Item) {
	g.w.witness.machine.Rights().Each(rights.KeyGrant+everyClient, "", func(_ string, x rights.Item) bool {
		list = append(list, x)
		return true
	})
	return list
}

// quota draws a change of a quota. The sessions of all identities together have no limit, since the end of a run needs some
// for its checks.
func (g *granter) quota() rights.Change {
	q := &rights.Quota{Of: [...]string{everyClient, everyClient, rights.Everybody, "client/0", "client/1"}[g.rng.IntN(5)]}
	limit := func(r rights.Resource, from, to int) {
		if g.rng.IntN(2) == 0 {
			q.Limits[r] = uint64(from + g.rng.IntN(to-from+1))
		}
	}
	if q.Of != rights.Everybody {
		limit(rights.OpenSessions, 1, 6)
	} else {
		limit(rights.StoredKeys, 1, len(keyNames))
		limit(rights.KeyBytes, 10, 60)
	}
	limit(rights.HeldLocks, 1, 4)
	limit(rights.WaitingClaims, 1, 4)
	limit(rights.RequestRate, 1, 100) // nodes apply it, and the state machine must count and refuse nothing for it
	return rights.Change{Item: q, Remove: q.Limits == rights.Amounts{}}
}

// restore gives every client all rights and no quota, since the end of a run checks that all make progress.
func (g *granter) restore(t *rights.Table) (list []rights.Change) {
	t.Each(rights.KeyQuota, "", func(_ string, x rights.Item) bool {
		list = append(list, rights.Change{Item: x, Remove: true})
		return true
	})
	for _, c := range g.w.clients {
		list = append(list, rights.Change{Item: &rights.Identity{Name: c.identity()}})
	}
	return append(list, g.begin()...)
}
