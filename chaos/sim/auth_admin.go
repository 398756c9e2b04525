package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/rights"
)

// rootIdentity is the administrator that changes the clients' permissions.
const rootIdentity = "root"

// everyClient is the path of all clients' identities.
const everyClient = "client/"

// permissionRestorePeriod is how long permissions are repeatedly restored after the faults heal, because an earlier change may
// arrive late.
const permissionRestorePeriod = 20 * time.Second

// authAdmin changes the clients' permissions and quotas while the clients work. It enables access control, and then revokes,
// narrows and grants roles, blocks identities, and sets quotas.
type authAdmin struct {
	w   *world
	rng *rand.Rand
}

func newAuthAdmin(w *world) *authAdmin {
	g := &authAdmin{w: w, rng: w.newRNG(rngAuth, 0)}
	w.after(time.Second, g.applyChange)
	return g
}

func (g *authAdmin) applyChange() {
	t := g.w.witness.machine.Rights()
	if g.w.healed != 0 && g.w.now > g.w.healed+permissionRestorePeriod {
		return
	}
	g.w.after(randomDuration(g.rng, 20*time.Millisecond, time.Second), g.applyChange)
	up := g.w.runningNodes()
	if len(up) == 0 {
		return
	}
	n := up[g.rng.IntN(len(up))]
	op := &machine.ChangeRights{By: rootIdentity, Near: true}
	switch {
	case g.w.healed != 0:
		op.Changes = g.restorePermissions(t)
	case t.Mode() != rights.On:
		op.Changes = g.enableAuth()
	case g.rng.IntN(4) == 0:
		op.Changes = []rights.Change{g.randomQuota()}
	default:
		op.Changes = []rights.Change{g.randomPermissionChange()}
	}
	n.calls = append(n.calls, func() {
		command := machine.Command{Judged: n.cell.Machine().Rights().AuthRevision(), Op: op}
		n.cell.SubmitCommand(n.clock.localTime(g.w.now), command, func(p machine.Reply, err error) {
			if err == nil && p.Code == machine.OK {
				applied, _ := n.cell.Applied()
				g.w.witness.auth.RecordAcknowledgement(applied)
			}
		})
	})
	n.scheduleTurn(0)
}

// enableAuth enables access control. At first, every client has all permissions.
func (g *authAdmin) enableAuth() []rights.Change {
	return []rights.Change{
		{Item: &rights.Credential{ID: rootIdentity, Identity: rootIdentity}},
		{Item: &rights.Grant{To: rootIdentity, Role: "admin"}}, {Item: &rights.Grant{To: rootIdentity, Role: "client"}},
		{Item: g.randomRole()}, {Item: &rights.Grant{To: everyClient, Role: "client"}}, {Item: &rights.Settings{Mode: rights.On}},
	}
}

// randomRole returns random rules for a role.
func (g *authAdmin) randomRole() *rights.Role {
	r := rights.Rule{Kind: rights.Keys, Verbs: rights.Read, Names: rights.Everything}
	if g.rng.IntN(2) == 0 {
		r.Verbs |= rights.Write
	}
	if g.rng.IntN(2) == 0 {
		r.Names = g.randomNameRange()
	}
	return &rights.Role{Name: "some", Rules: []rights.Rule{r, {Kind: rights.Locks, Verbs: rights.Acquire, Names: g.randomNameRange()}}}
}

// randomNameRange returns a random range of the names that clients use.
func (g *authAdmin) randomNameRange() rights.Range {
	_, key, end := randomRange(g.rng)
	return rights.OfKeys(key, end)
}

// randomPermissionChange returns a random change to the permissions of one client or of all clients.
func (g *authAdmin) randomPermissionChange() rights.Change {
	who := g.w.clients[g.rng.IntN(len(g.w.clients))].identity()
	switch g.rng.IntN(8) {
	case 0:
		return rights.Change{Item: g.randomRole()}
	case 1:
		return rights.Change{Item: &rights.Identity{Name: who, Blocked: g.rng.IntN(3) == 0}}
	case 2, 3:
		who = everyClient
	}
	if list := g.clientGrants(); len(list) > 0 && g.rng.IntN(2) == 0 {
		return rights.Change{Item: list[g.rng.IntN(len(list))], Remove: true}
	}
	grant := &rights.Grant{To: who, Role: [...]string{"client", "client", "client", "operator", "reader", "some"}[g.rng.IntN(6)]}
	if g.rng.IntN(2) == 0 {
		grant.Within = g.randomNameRange()
	}
	return rights.Change{Item: grant}
}

// clientGrants lists the role grants of all clients.
func (g *authAdmin) clientGrants() (list []rights.Item) {
	g.w.witness.machine.Rights().Each(rights.KeyGrant+everyClient, "", func(_ string, x rights.Item) bool {
		list = append(list, x)
		return true
	})
	return list
}

// randomQuota returns a random quota change. It never limits the total number of sessions, because the final checks open sessions.
func (g *authAdmin) randomQuota() rights.Change {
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

// restorePermissions gives every client all permissions and no quota, because the final checks require every client to make
// progress.
func (g *authAdmin) restorePermissions(t *rights.Table) (list []rights.Change) {
	t.Each(rights.KeyQuota, "", func(_ string, x rights.Item) bool {
		list = append(list, rights.Change{Item: x, Remove: true})
		return true
	})
	// Replacing an identity or a role makes every write in flight start again, for which the distanceCheck would blame distance.
	onlyNecessary := g.w.net.geography != nil && g.w.now >= g.w.healed+faultAftermath && t.Mode() == rights.On
	for _, c := range g.w.clients {
		if !onlyNecessary || t.Blocked(c.identity()) {
			list = append(list, rights.Change{Item: &rights.Identity{Name: c.identity()}})
		}
	}
	if onlyNecessary {
		return append(list, rights.Change{Item: &rights.Grant{To: everyClient, Role: "client"}})
	}
	return append(list, g.enableAuth()...)
}
