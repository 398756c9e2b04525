package machine

import (
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Access lists the permissions and sessions that a request needs when authentication is enabled. The request is allowed or
// denied as a whole.
type Access struct {
	Needs    []rbac.Need
	Sessions []UsedSession
	Acquires bool // the identity needs an acquire or write permission on at least one name
	Part     bool // having the single entry of Needs for at least one name suffices, because the response is filtered
	Own      bool // an authenticated identity without the single entry of Needs still gets a response about itself
}

// UsedSession is a session that a request uses. A session belongs to the identity that opened it.
type UsedSession struct {
	ID sessions.ID
	// Others is the permission on sessions that lets another identity make the request. If it is 0, only the owner may.
	Others rbac.Verbs
	// Acquires is set if the request gives the session a lock or key. A session without an owner may not acquire anything new.
	Acquires bool
}

// RequirePermission returns an Access that requires a single permission.
func RequirePermission(k rbac.Kind, v rbac.Verbs, names rbac.Range) Access {
	return Access{Needs: []rbac.Need{{Kind: k, Verb: v, Names: names}}}
}

// observeSessionsNeed is a permission that every authenticated identity has in part, namely for its own sessions.
var observeSessionsNeed = rbac.Need{Kind: rbac.Sessions, Verb: rbac.Observe, Names: rbac.Everything}

// Authorize reports whether the permissions in held allow the request, and otherwise which permission is missing. If the request is
// denied and missing is nil, the identity has no acquire or write permission at all.
func (n *Access) Authorize(held *rbac.Permissions) (missing *rbac.Need, allowed bool) {
	if (n.Part && held.Some(n.Needs[0])) || (n.Own && held.Some(observeSessionsNeed)) {
		return nil, true
	}
	missing = held.Missing(n.Needs)
	return missing, missing == nil && (!n.Acquires || held.MayAcquireOrWrite())
}

// Verdict is the result of checking whether an identity may use a session.
type Verdict uint8

// The verdicts.
const (
	Allowed Verdict = iota
	Foreign         // another identity owns the session, which is reported as not found
	Unowned         // the session was opened while authentication was disabled, and may acquire nothing new
)

// Authorize decides whether an identity with the permissions in held may use a session that belongs to owner. owner is empty if the
// session was opened while authentication was disabled.
func (s UsedSession) Authorize(owner, identity string, held *rbac.Permissions) Verdict {
	switch {
	case owner == identity:
		return Allowed
	case s.Others != 0:
		if held.May(rbac.Need{Kind: rbac.Sessions, Verb: s.Others, Names: rbac.Exactly(owner)}) {
			return Allowed
		}
		return Foreign
	case owner != "":
		return Foreign
	case s.Acquires:
		return Unowned
	}
	return Allowed
}

// ownSessionAccess returns the Access for commands that only release or keep something. Owning the session is enough for them.
func ownSessionAccess(id sessions.ID) Access { return Access{Sessions: []UsedSession{{ID: id}}} }

func acquireAccess(o *Acquire) Access {
	buf := &struct { // one allocation, since most requests are for one lock
		session [1]UsedSession
		right   [1]rbac.Need
	}{}
	buf.session[0] = UsedSession{ID: o.Session, Acquires: true}
	n := Access{Sessions: buf.session[:], Needs: buf.right[:0]}
	for i := range o.Items {
		n.Needs = append(n.Needs, rbac.Need{Kind: rbac.Locks, Verb: rbac.Acquire, Names: rbac.Exactly(string(o.Items[i].Name))})
	}
	return n
}

// electionAccess returns the Access for a candidate or leader. If id is 0 the sender is an operator, who needs the break
// permission instead.
func electionAccess(id sessions.ID, election locks.Name) Access {
	name := rbac.Exactly(string(election))
	if id == 0 {
		return RequirePermission(rbac.Elections, rbac.Break, name)
	}
	n := RequirePermission(rbac.Elections, rbac.Acquire, name)
	n.Sessions = []UsedSession{{ID: id, Acquires: true}}
	return n
}

// ReadPermission returns the permission that is needed to read or watch a range of keys, locks or elections.
func ReadPermission(space store.Space, key, end string) rbac.Need {
	n := rbac.Need{Kind: rbac.Keys, Verb: rbac.Read, Names: rbac.OfKeys(key, end)}
	switch space {
	case store.Locks:
		n.Kind, n.Verb = rbac.Locks, rbac.Observe
	case store.Elections:
		n.Kind, n.Verb = rbac.Elections, rbac.Observe
	}
	return n
}

// addTxn adds the permissions for a transaction's comparisons and both of its branches, at every depth.
func (n *Access) addTxn(t *store.Txn) {
	for i := range t.Compares {
		c := &t.Compares[i]
		if c.Target == store.TargetHeldLock { // the token may belong to a lock or to an election
			n.Needs = append(n.Needs, ReadPermission(store.Locks, c.Key, ""), ReadPermission(store.Elections, c.Key, ""))
		} else {
			n.Needs = append(n.Needs, ReadPermission(store.Keys, c.Key, c.End))
		}
	}
	for _, ops := range [...][]store.Op{t.Success, t.Failure} {
		for i := range ops {
			switch x := &ops[i]; {
			case x.Range != nil:
				n.Needs = append(n.Needs, ReadPermission(x.Range.Space, x.Range.Key, x.Range.End))
			case x.Put != nil:
				n.addPut(x.Put)
				if x.Put.Session != 0 {
					n.Sessions = append(n.Sessions, UsedSession{ID: sessions.ID(x.Put.Session), Acquires: true})
				}
			case x.Delete != nil:
				n.addWrite(x.Delete.Key, x.Delete.End, x.Delete.Prev)
			case x.Txn != nil:
				n.addTxn(x.Txn)
			}
		}
	}
}

// addPut adds the permissions for a put. A numbered put needs write permission for every possible number, and read permission
// for its counter, whose value the number reveals.
func (n *Access) addPut(p *store.PutOp) {
	if p.Numbered {
		n.addWrite(p.Key+"0", p.Key+":", false)
	} else {
		n.addWrite(p.Key, "", p.Prev)
	}
	if p.Counter != "" {
		n.addWrite(p.Counter, "", p.Numbered)
	}
}

// addWrite adds the write permission for a key range. If prev is set, the write returns the previous values, and also needs the
// read permission.
func (n *Access) addWrite(key, end string, prev bool) {
	n.Needs = append(n.Needs, rbac.Need{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.OfKeys(key, end)})
	if prev {
		n.Needs = append(n.Needs, ReadPermission(store.Keys, key, end))
	}
}

// clusterAdminAccess returns the Access for commands that administer the cell, and for internal commands that only nodes send.
func clusterAdminAccess() Access {
	return RequirePermission(rbac.Cluster, rbac.Admin, rbac.Everything)
}
