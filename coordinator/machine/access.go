package machine

import (
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// Access is what a request needs once rights are on. It is allowed or refused as a whole.
type Access struct {
	Rights   []rights.Need
	Sessions []UsedSession
	Takes    bool // the identity needs the right to acquire or write something, whatever it is
	Part     bool // of the only right, any name is enough: the answer has what the identity may see
	Own      bool // without the only right, an identity with a credential gets an answer about itself
}

// UsedSession is a session that a request uses. It belongs to the identity that opened it.
type UsedSession struct {
	ID sessions.ID
	// Others is the verb on sessions with which another identity may make the request, too; 0: none may.
	Others rights.Verbs
	// Takes: the session gets something by the request. One without an owner gets nothing more.
	Takes bool
}

// Right is the need for a single right.
func Right(k rights.Kind, v rights.Verbs, names rights.Range) Access {
	return Access{Rights: []rights.Need{{Kind: k, Verb: v, Names: names}}}
}

// ofItself is what every identity with a credential may do: look at its own sessions.
var ofItself = rights.Need{Kind: rights.Sessions, Verb: rights.Observe, Names: rights.Everything}

// Judge reports whether the rights of an identity suffice, and otherwise which one is missing; nil: the identity may
// acquire and write nothing at all.
func (n *Access) Judge(held *rights.Held) (missing *rights.Need, allowed bool) {
	if n.Part && held.Some(n.Rights[0]) || n.Own && held.Some(ofItself) {
		return nil, true
	}
	missing = held.Missing(n.Rights)
	return missing, missing == nil && (!n.Takes || held.Takes())
}

// Verdict is whether an identity may use a session.
type Verdict uint8

// The verdicts.
const (
	Allowed Verdict = iota
	Foreign         // another identity owns it: the answer is that there is no such session
	Unowned         // it was opened while rights were off, and takes nothing new
)

// Judge decides whether an identity, with the rights that it has, may use the session of an owner; an empty owner: it
// was opened while rights were off.
func (s UsedSession) Judge(owner, identity string, held *rights.Held) Verdict {
	switch {
	case owner == identity:
		return Allowed
	case s.Others != 0:
		if held.May(rights.Need{Kind: rights.Sessions, Verb: s.Others, Names: rights.Exactly(owner)}) {
			return Allowed
		}
		return Foreign
	case owner != "":
		return Foreign
	case s.Takes:
		return Unowned
	}
	return Allowed
}

// ownSession is for commands that give something back or keep it: the session is enough.
func ownSession(id sessions.ID) Access { return Access{Sessions: []UsedSession{{ID: id}}} }

func toAcquire(o *Acquire) Access {
	most := &struct { // in one allocation, as most requests are for one lock
		session [1]UsedSession
		right   [1]rights.Need
	}{}
	most.session[0] = UsedSession{ID: o.Session, Takes: true}
	n := Access{Sessions: most.session[:], Rights: most.right[:0]}
	for i := range o.Items {
		n.Rights = append(n.Rights, rights.Need{Kind: rights.Locks, Verb: rights.Acquire, Names: rights.Exactly(string(o.Items[i].Name))})
	}
	return n
}

// toLead is for candidates and leaders, and without a session for operators, who need another verb.
func toLead(id sessions.ID, election locks.Name) Access {
	name := rights.Exactly(string(election))
	if id == 0 {
		return Right(rights.Elections, rights.Break, name)
	}
	n := Right(rights.Elections, rights.Acquire, name)
	n.Sessions = []UsedSession{{ID: id, Takes: true}}
	return n
}

// Look is the right to read or watch a range of a space.
func Look(space store.Space, key, end string) rights.Need {
	n := rights.Need{Kind: rights.Keys, Verb: rights.Read, Names: rights.OfKeys(key, end)}
	switch space {
	case store.Locks:
		n.Kind, n.Verb = rights.Locks, rights.Observe
	case store.Elections:
		n.Kind, n.Verb = rights.Elections, rights.Observe
	}
	return n
}

// txn adds what a transaction needs: for its compares and for both branches, at every depth.
func (n *Access) txn(t *store.Txn) {
	for i := range t.Compares {
		c := &t.Compares[i]
		if c.Target == store.TargetHeldLock { // the token may be that of a lock or of an election
			n.Rights = append(n.Rights, Look(store.Locks, c.Key, ""), Look(store.Elections, c.Key, ""))
		} else {
			n.Rights = append(n.Rights, Look(store.Keys, c.Key, c.End))
		}
	}
	for _, ops := range [...][]store.Op{t.Success, t.Failure} {
		for i := range ops {
			switch x := &ops[i]; {
			case x.Range != nil:
				n.Rights = append(n.Rights, Look(x.Range.Space, x.Range.Key, x.Range.End))
			case x.Put != nil:
				n.put(x.Put)
				if x.Put.Session != 0 {
					n.Sessions = append(n.Sessions, UsedSession{ID: sessions.ID(x.Put.Session), Takes: true})
				}
			case x.Delete != nil:
				n.write(x.Delete.Key, x.Delete.End, x.Delete.Prev)
			case x.Txn != nil:
				n.txn(x.Txn)
			}
		}
	}
}

// put adds what a put needs for its key, whatever its number will be, and for its counter, which the number shows.
func (n *Access) put(p *store.PutOp) {
	if p.Numbered {
		n.write(p.Key+"0", p.Key+":", false)
	} else {
		n.write(p.Key, "", p.Prev)
	}
	if p.Counter != "" {
		n.write(p.Counter, "", p.Numbered)
	}
}

// write adds what a change of keys needs. With prev it also returns what was there before.
func (n *Access) write(key, end string, prev bool) {
	n.Rights = append(n.Rights, rights.Need{Kind: rights.Keys, Verb: rights.Write, Names: rights.OfKeys(key, end)})
	if prev {
		n.Rights = append(n.Rights, Look(store.Keys, key, end))
	}
}

// toAdminister is for commands about the cell, and for those that only nodes send.
func toAdminister() Access { return Right(rights.Cluster, rights.Admin, rights.Everything) }
