package rbac

import "slices"

// Need is a permission that a request requires: one verb on all names in a range.
type Need struct {
	Kind  Kind
	Verb  Verbs // exactly one verb
	Names Range
}

// ToAll returns the Need for a verb on all resources of a kind.
func ToAll(k Kind, v Verbs) Need { return Need{Kind: k, Verb: v, Names: Everything} }

// String formats the need as the rule that would allow it.
func (n Need) String() string { return Rule{n.Kind, n.Verb, n.Names}.String() }

// maxDenialBytes limits how much of a need's text a denial message quotes.
const maxDenialBytes = 600

// Rejection returns the "permission denied" message for an identity that lacks this permission. For anonymous clients it adds how
// to authenticate.
func (n Need) Rejection(identity string) string {
	text := n.String()
	if len(text) > maxDenialBytes {
		text = text[:maxDenialBytes] + "…"
	}
	if identity == Anonymous {
		text += ": " + Remedy(identity)
	}
	return identity + " may not " + text
}

// Permissions is the immutable set of permissions that one identity has according to one table.
type Permissions struct {
	allowed [numKinds][]verbRanges
}

// verbRanges holds the merged name ranges on which one verb is allowed.
type verbRanges struct {
	verb   Verbs
	ranges []Range
}

// newHeld compiles rules into a permission set.
func newHeld(rules []Rule) *Permissions {
	h := &Permissions{}
	for _, r := range rules {
		verbs := r.Kind.withImplied(r.Verbs)
		for i := range verbNames {
			if v := Verbs(1 << i); verbs&v != 0 {
				h.add(r.Kind, v, r.Names)
			}
		}
	}
	for k := range h.allowed {
		for i := range h.allowed[k] {
			h.allowed[k][i].ranges = mergeRanges(h.allowed[k][i].ranges)
		}
	}
	return h
}

// OnlyKeys returns a permission set that only allows reading and writing the keys under a path.
func OnlyKeys(path string) *Permissions { return newHeld([]Rule{{Keys, Read | Write, Under(path)}}) }

func (h *Permissions) add(k Kind, v Verbs, names Range) {
	for i := range h.allowed[k] {
		if x := &h.allowed[k][i]; x.verb == v {
			x.ranges = append(x.ranges, names)
			return
		}
	}
	h.allowed[k] = append(h.allowed[k], verbRanges{v, []Range{names}})
}

// May reports whether the permissions cover the whole need, possibly through several rules together.
func (h *Permissions) May(n Need) bool {
	for _, x := range h.allowed[n.Kind] {
		if x.verb == n.Verb {
			return rangesCover(x.ranges, n.Names)
		}
	}
	return false
}

// Missing returns the first need that the permissions do not cover, or nil if they cover all needs.
func (h *Permissions) Missing(needs []Need) *Need {
	for i := range needs {
		if !h.May(needs[i]) {
			return &needs[i]
		}
	}
	return nil
}

// Some reports whether a need is covered for at least one of its names.
func (h *Permissions) Some(n Need) bool {
	for _, x := range h.allowed[n.Kind] {
		if x.verb == n.Verb {
			return slices.ContainsFunc(x.ranges, func(r Range) bool {
				_, both := r.intersect(n.Names)
				return both
			})
		}
	}
	return false
}

// MayRead reports whether the identity may read an access control record, which requires permission to observe the identities that
// the record concerns. A role is visible if each of its rules is for all names or for observable paths. An issuer is visible if
// some of its identities are observable.
func (h *Permissions) MayRead(x Item) bool {
	observes := func(names Range) bool { return h.May(Need{Identities, Observe, names}) }
	if observes(Everything) {
		return true
	}
	switch x := x.(type) {
	case *Role:
		return len(x.Rules) > 0 && !slices.ContainsFunc(x.Rules, func(r Rule) bool { return r.Names != Everything && !observes(r.Names) })
	case *Issuer:
		return h.Some(Need{Identities, Observe, identityRange(x.subject())})
	}
	return observes(identityRange(x.subject()))
}

// MayAcquireOrWrite reports whether the identity may acquire or write anything, and therefore has a use for a session.
func (h *Permissions) MayAcquireOrWrite() bool {
	return h.Some(Need{Locks, Acquire, Everything}) || h.Some(Need{Elections, Acquire, Everything}) || h.Some(Need{Keys, Write, Everything})
}

// mayGrant reports whether the identity may give the rules to others, because it holds all of them or administers all
// identities.
func (h *Permissions) mayGrant(rules []Rule) bool {
	return h.May(adminPermission) || h.Covers(rules)
}

// Covers reports whether the permissions allow everything that the rules allow.
func (h *Permissions) Covers(rules []Rule) bool {
	for _, r := range rules {
		verbs := r.Kind.withImplied(r.Verbs)
		for i := range verbNames {
			if v := Verbs(1 << i); verbs&v != 0 && !h.May(Need{r.Kind, v, r.Names}) {
				return false
			}
		}
	}
	return true
}

// adminPermission is the permission that makes an identity an administrator of the cell.
var adminPermission = Need{Identities, Admin, Everything}
