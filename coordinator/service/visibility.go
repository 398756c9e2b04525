package service

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
)

// This file decides what a response may reveal about other identities and their locks.

// identityFilter returns the identity of a holder or waiter if the caller may see it, and "" otherwise. The identity of an operator
// who ended a tenure is not filtered, because the history would then show only the name that the operator's client chose.
type identityFilter func(identity string) string

func showAllIdentities(identity string) string { return identity }

func hideAllIdentities(string) string { return "" }

// identityFilterFor returns the filter for the sender of a call. A caller sees its own identity, and every identity whose
// sessions it may list.
func (g *authorizer) identityFilterFor(c *Call) identityFilter {
	who := g.principalOf(c.Caller)
	if !who.Mode.Enforced() {
		return showAllIdentities
	}
	return func(identity string) string {
		if identity == who.Identity || who.May(rbac.Need{Kind: rbac.Sessions, Verb: rbac.Observe, Names: rbac.Exactly(identity)}) {
			return identity
		}
		return ""
	}
}

// maySeeHolders reports whether a caller's watch events include the identities of lock holders. Events are encoded once for many
// callers, so this requires permission to observe the sessions of all identities.
func (g *authorizer) maySeeHolders(c Caller) bool {
	return g.principalOf(c).May(rbac.ToAll(rbac.Sessions, rbac.Observe))
}

// redactSession removes the lock, election and key names that the caller may not see from the description of another identity's
// session. The counts are unchanged.
func (g *authorizer) redactSession(c *Call, info *api.SessionInfo) *api.SessionInfo {
	who := g.principalOf(c.Caller)
	if info.GetOwner() == who.Identity {
		return info
	}
	hidden := func(k rbac.Kind, v rbac.Verbs, name string) bool {
		return !who.May(rbac.Need{Kind: k, Verb: v, Names: rbac.Exactly(name)})
	}
	info.Locks = slices.DeleteFunc(info.Locks, func(n string) bool { return hidden(rbac.Locks, rbac.Observe, n) })
	info.Elections = slices.DeleteFunc(info.Elections, func(n string) bool { return hidden(rbac.Elections, rbac.Observe, n) })
	info.Keys = slices.DeleteFunc(info.Keys, func(k []byte) bool { return hidden(rbac.Keys, rbac.Read, string(k)) })
	return info
}

// hidesNodeAddresses reports whether node addresses must be hidden from a caller.
func (g *authorizer) hidesNodeAddresses(c Caller) bool { return g.principalOf(c).LoginRequired() }

// visibleLockFilter returns a predicate that reports whether the sender of a call may learn that a lock exists.
func (g *authorizer) visibleLockFilter(c *Call) func(locks.Name) bool {
	who := g.principalOf(c.Caller)
	return func(n locks.Name) bool {
		name := rbac.Exactly(string(n))
		return who.May(rbac.Need{Kind: rbac.Locks, Verb: rbac.Observe, Names: name}) ||
			who.May(rbac.Need{Kind: rbac.Locks, Verb: rbac.Acquire, Names: name})
	}
}

// sessionOwner returns the identity that opened a claim's session. It prefers recorded, the identity in the lock's record, and
// falls back to the session for records from before feature level 4. The result is empty if authentication was disabled when the
// session was opened.
func (l *eventLoop) sessionOwner(recorded string, c locks.ClaimID) string {
	if s := l.machine().Sessions().Get(c.Session); recorded == "" && s != nil {
		return s.Owner()
	}
	return recorded
}
