package access

import (
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// Of returns what a command of a client needs. A command that is not listed is for administrators of the cell.
func Of(op machine.Op) Needs {
	switch o := op.(type) {
	case *machine.ChangeRights: // the state machine judges it
		return Needs{}
	case *machine.OpenSession:
		return Needs{Takes: true}
	case *machine.EndSession:
		if o.Why == locks.Closed {
			return own(o.Session)
		}
		return Needs{Sessions: []Session{{ID: o.Session, Others: rights.Break}}}
	case *machine.Acquire:
		return toAcquire(o)
	case *machine.Release:
		return own(o.Session)
	case *machine.Cancel:
		return own(o.Session)
	case *machine.Break:
		return Right(rights.Locks, rights.Break, rights.Exactly(string(o.Name)))
	case *machine.Campaign:
		return toLead(o.Session, o.Name)
	case *machine.Proclaim:
		if o.OfLock {
			return toAcquire(&machine.Acquire{Request: o.Request, Items: []locks.Item{{Name: o.Name}}})
		}
		return toLead(o.Session, o.Name)
	case *machine.Transfer:
		return toLead(o.Session, o.Name)
	case *machine.Resign:
		if o.Session != 0 {
			return own(o.Session)
		}
		return toLead(0, o.Name)
	case *machine.Txn:
		var n Needs
		n.txn(&o.Txn)
		if o.Session != 0 {
			n.Sessions = append(n.Sessions, Session{ID: o.Session})
		}
		return n
	}
	return Right(rights.Cluster, rights.Admin, rights.Everything)
}

// own is for commands that give something back or keep it: the session is enough.
func own(id sessions.ID) Needs { return Needs{Sessions: []Session{{ID: id}}} }

func toAcquire(o *machine.Acquire) Needs {
	most := &struct { // in one allocation, as most requests are for one lock
		session [1]Session
		right   [1]rights.Need
	}{}
	most.session[0] = Session{ID: o.Session, Takes: true}
	n := Needs{Sessions: most.session[:], Rights: most.right[:0]}
	for i := range o.Items {
		n.Rights = append(n.Rights, rights.Need{Kind: rights.Locks, Verb: rights.Acquire, Names: rights.Exactly(string(o.Items[i].Name))})
	}
	return n
}

// toLead is for candidates and leaders, and without a session for operators, who need another verb.
func toLead(id sessions.ID, election locks.Name) Needs {
	name := rights.Exactly(string(election))
	if id == 0 {
		return Right(rights.Elections, rights.Break, name)
	}
	n := Right(rights.Elections, rights.Acquire, name)
	n.Sessions = []Session{{ID: id, Takes: true}}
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
func (n *Needs) txn(t *store.Txn) {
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
					n.Sessions = append(n.Sessions, Session{ID: sessions.ID(x.Put.Session), Takes: true})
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
func (n *Needs) put(p *store.PutOp) {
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
func (n *Needs) write(key, end string, prev bool) {
	n.Rights = append(n.Rights, rights.Need{Kind: rights.Keys, Verb: rights.Write, Names: rights.OfKeys(key, end)})
	if prev {
		n.Rights = append(n.Rights, Look(store.Keys, key, end))
	}
}
