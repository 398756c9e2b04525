package service

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
)

// What answers show a caller of the things of others.

// viewer returns an identity if the caller may see it, and otherwise nothing.
type viewer func(identity string) string

func seesAll(identity string) string { return identity }

func seesNone(string) string { return "" }

// viewer is that of the sender of a call: who may list the sessions of an identity sees what it holds, and everybody sees the own.
func (g *gate) viewer(c *Call) viewer {
	t := g.machine().Rights()
	if t.Mode() != rights.On {
		return seesAll
	}
	who := g.standing(c.Caller)
	return func(identity string) string {
		if identity == who.Identity || who.Held.May(rights.Need{Kind: rights.Sessions, Verb: rights.Observe, Names: rights.Exactly(identity)}) {
			return identity
		}
		return ""
	}
}

// seesHolders reports whether watches show a caller who holds locks. Their events are encoded once for many callers, so that
// it takes the right to see the sessions of all.
func (g *gate) seesHolders(c Caller) bool {
	t := g.machine().Rights()
	return t.Mode() != rights.On || g.standing(c).Held.May(rights.ToAll(rights.Sessions, rights.Observe))
}

// hideNames removes from the description of another's session the names of what the caller may not
// see. The counts stay.
func (g *gate) hideNames(c *Call, info *api.SessionInfo) *api.SessionInfo {
	t := g.machine().Rights()
	if t.Mode() != rights.On {
		return info
	}
	who := g.standing(c.Caller)
	if info.GetOwner() == who.Identity {
		return info
	}
	hidden := func(k rights.Kind, v rights.Verbs, name string) bool {
		return !who.Held.May(rights.Need{Kind: k, Verb: v, Names: rights.Exactly(name)})
	}
	info.Locks = slices.DeleteFunc(info.Locks, func(n string) bool { return hidden(rights.Locks, rights.Observe, n) })
	info.Elections = slices.DeleteFunc(info.Elections, func(n string) bool { return hidden(rights.Elections, rights.Observe, n) })
	info.Keys = slices.DeleteFunc(info.Keys, func(k []byte) bool { return hidden(rights.Keys, rights.Read, string(k)) })
	return info
}

// hides reports whether the addresses of nodes are kept from a caller.
func (g *gate) hides(c Caller) bool {
	t := g.machine().Rights()
	return t.Mode() == rights.On && g.standing(c).Identity == rights.Anonymous
}

// knowsLock returns whether the sender of a call may learn that a lock exists.
func (g *gate) knowsLock(c *Call) func(locks.Name) bool {
	t := g.machine().Rights()
	if t.Mode() != rights.On {
		return func(locks.Name) bool { return true }
	}
	held := g.standing(c.Caller).Held
	return func(n locks.Name) bool {
		name := rights.Exactly(string(n))
		return held.May(rights.Need{Kind: rights.Locks, Verb: rights.Observe, Names: name}) ||
			held.May(rights.Need{Kind: rights.Locks, Verb: rights.Acquire, Names: name})
	}
}

// opener is the identity that opened the session of a claim, by the record of its lock or else, for one from before level 4, by
// the session; empty: there were no rights then.
func (l *loop) opener(recorded string, c locks.ClaimID) string {
	if s := l.machine().Sessions().Get(c.Session); recorded == "" && s != nil {
		return s.Owner()
	}
	return recorded
}
