package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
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
	t := g.w.witness.machine.PermissionTable()
	if g.w.healed != 0 && g.w.now > g.w.healed+permissionRestorePeriod {
		return
	}
	g.w.after(randomDuration(g.rng, 20*time.Millisecond, time.Second), g.applyChange)
	up := g.w.runningNodes()
	if len(up) == 0 {
		return
	}
	n := up[g.rng.IntN(len(up))]
	op := &machine.ChangeRights{By: rootIdentity, IsLocal: true}
	switch {
	case g.w.healed != 0:
		op.Changes = g.restorePermissions(t)
	case t.Mode() != rbac.On:
		op.Changes = g.enableAuth()
	case g.rng.IntN(4) == 0:
		op.Changes = []rbac.Change{g.randomQuota()}
	default:
		op.Changes = []rbac.Change{g.randomPermissionChange()}
	}
	n.calls = append(n.calls, func() {
		command := machine.Command{AuthRevision: n.cell.Machine().PermissionTable().AuthRevision(), Op: op}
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
func (g *authAdmin) enableAuth() []rbac.Change {
	return []rbac.Change{
		{Item: &rbac.Credential{ID: rootIdentity, Identity: rootIdentity}},
		{Item: &rbac.Grant{To: rootIdentity, Role: "admin"}}, {Item: &rbac.Grant{To: rootIdentity, Role: "client"}},
		{Item: g.randomRole()}, {Item: &rbac.Grant{To: everyClient, Role: "client"}}, {Item: &rbac.Settings{Mode: rbac.On}},
	}
}

// randomRole returns random rules for a role.
func (g *authAdmin) randomRole() *rbac.Role {
	r := rbac.Rule{Kind: rbac.Keys, Verbs: rbac.Read, Names: rbac.Everything}
	if g.rng.IntN(2) == 0 {
		r.Verbs |= rbac.Write
	}
	if g.rng.IntN(2) == 0 {
		r.Names = g.randomNameRange()
	}
	return &rbac.Role{Name: "some", Rules: []rbac.Rule{r, {Kind: rbac.Locks, Verbs: rbac.Acquire, Names: g.randomNameRange()}}}
}

// randomNameRange returns a random range of the names that clients use.
func (g *authAdmin) randomNameRange() rbac.Range {
	_, key, end := randomRange(g.rng)
	return rbac.OfKeys(key, end)
}

// randomPermissionChange returns a random change to the permissions of one client or of all clients.
func (g *authAdmin) randomPermissionChange() rbac.Change {
	who := g.w.clients[g.rng.IntN(len(g.w.clients))].identity()
	switch g.rng.IntN(8) {
	case 0:
		return rbac.Change{Item: g.randomRole()}
	case 1:
		return rbac.Change{Item: &rbac.Identity{Name: who, Blocked: g.rng.IntN(3) == 0}}
	case 2, 3:
		who = everyClient
	}
	if list := g.clientGrants(); len(list) > 0 && g.rng.IntN(2) == 0 {
		return rbac.Change{Item: list[g.rng.IntN(len(list))], Remove: true}
	}
	grant := &rbac.Grant{To: who, Role: [...]string{"client", "client", "client", "operator", "reader", "some"}[g.rng.IntN(6)]}
	if g.rng.IntN(2) == 0 {
		grant.Within = g.randomNameRange()
	}
	return rbac.Change{Item: grant}
}

// clientGrants lists the role grants of all clients.
func (g *authAdmin) clientGrants() (list []rbac.Item) {
	g.w.witness.machine.PermissionTable().Each(rbac.KeyGrant+everyClient, "", func(_ string, x rbac.Item) bool {
		list = append(list, x)
		return true
	})
	return list
}

// randomQuota returns a random quota change. It never limits the total number of sessions, because the final checks open sessions.
func (g *authAdmin) randomQuota() rbac.Change {
	q := &rbac.Quota{Of: [...]string{everyClient, everyClient, rbac.Everybody, "client/0", "client/1"}[g.rng.IntN(5)]}
	limit := func(r rbac.Resource, from, to int) {
		if g.rng.IntN(2) == 0 {
			q.Limits[r] = uint64(from + g.rng.IntN(to-from+1))
		}
	}
	if q.Of != rbac.Everybody {
		limit(rbac.OpenSessions, 1, 6)
	} else {
		limit(rbac.StoredKeys, 1, len(keyNames))
		limit(rbac.KeyBytes, 10, 60)
	}
	limit(rbac.HeldLocks, 1, 4)
	limit(rbac.WaitingClaims, 1, 4)
	limit(rbac.RequestRate, 1, 100) // nodes apply it, and the state machine must count and refuse nothing for it
	return rbac.Change{Item: q, Remove: q.Limits == rbac.Amounts{}}
}

// restorePermissions gives every client all permissions and no quota, because the final checks require every client to make
// progress.
func (g *authAdmin) restorePermissions(t *rbac.Table) (list []rbac.Change) {
	t.Each(rbac.KeyQuota, "", func(_ string, x rbac.Item) bool {
		list = append(list, rbac.Change{Item: x, Remove: true})
		return true
	})
	// Replacing an identity or a role makes every write in flight start again, for which the distanceCheck would blame distance.
	onlyNecessary := g.w.net.geography != nil && g.w.now >= g.w.healed+faultAftermath && t.Mode() == rbac.On
	for _, c := range g.w.clients {
		if !onlyNecessary || t.Blocked(c.identity()) {
			list = append(list, rbac.Change{Item: &rbac.Identity{Name: c.identity()}})
		}
	}
	if onlyNecessary {
		return append(list, rbac.Change{Item: &rbac.Grant{To: everyClient, Role: "client"}})
	}
	return append(list, g.enableAuth()...)
}
