package rights

import (
	"slices"
	"strings"
)

// Need is one thing that a request does: a verb on all names of a range.
type Need struct {
	Kind  Kind
	Verb  Verbs // a single one
	Names Range
}

// ToAll is the need for a verb on all things of a kind.
func ToAll(k Kind, v Verbs) Need { return Need{Kind: k, Verb: v, Names: Everything} }

// String is the need as a rule that allows it.
func (n Need) String() string { return Rule{n.Kind, n.Verb, n.Names}.String() }

// maxRefusal bounds what a refusal repeats of a need, in bytes.
const maxRefusal = 600

// Refusal tells an identity that it lacks this right, and a client without a credential what to show.
func (n Need) Refusal(identity string) string {
	text := n.String()
	if len(text) > maxRefusal {
		text = text[:maxRefusal] + "…"
	}
	if identity == Anonymous {
		text += ": " + Remedy(identity)
	}
	return identity + " may not " + text
}

// Around is a need that covers this one and others like it: for one name it is about all names
// under the same path, so that few rules allow many requests.
func (n Need) Around() Need {
	name, exact := strings.CutSuffix(n.Names.To, "\x00")
	if slash := strings.LastIndexByte(name, '/'); exact && name == n.Names.From && slash > 0 {
		n.Names = Under(name[:slash])
	}
	return n
}

// Held is what one identity may do, by one table. It never changes.
type Held struct {
	names [kinds][]verbRanges
}

// verbRanges are the names on which a verb is allowed, merged.
type verbRanges struct {
	verb   Verbs
	ranges []Range
}

// newHeld puts rules together.
func newHeld(rules []Rule) *Held {
	h := &Held{}
	for _, r := range rules {
		verbs := r.Kind.withImplied(r.Verbs)
		for i := range verbNames {
			if v := Verbs(1 << i); verbs&v != 0 {
				h.add(r.Kind, v, r.Names)
			}
		}
	}
	for k := range h.names {
		for i := range h.names[k] {
			h.names[k][i].ranges = merged(h.names[k][i].ranges)
		}
	}
	return h
}

// OnlyKeys is the right to read and write the keys under a path.
func OnlyKeys(path string) *Held { return newHeld([]Rule{{Keys, Read | Write, Under(path)}}) }

func (h *Held) add(k Kind, v Verbs, names Range) {
	for i := range h.names[k] {
		if x := &h.names[k][i]; x.verb == v {
			x.ranges = append(x.ranges, names)
			return
		}
	}
	h.names[k] = append(h.names[k], verbRanges{v, []Range{names}})
}

// May reports whether a need is covered as a whole. Several rules may cover it together.
func (h *Held) May(n Need) bool {
	for _, x := range h.names[n.Kind] {
		if x.verb == n.Verb {
			return covered(x.ranges, n.Names)
		}
	}
	return false
}

// Missing returns the first need that is not covered; nil: all are.
func (h *Held) Missing(needs []Need) *Need {
	for i := range needs {
		if !h.May(needs[i]) {
			return &needs[i]
		}
	}
	return nil
}

// Some reports whether a need is covered for at least one of its names.
func (h *Held) Some(n Need) bool {
	for _, x := range h.names[n.Kind] {
		if x.verb == n.Verb {
			return slices.ContainsFunc(x.ranges, func(r Range) bool {
				_, both := r.within(n.Names)
				return both
			})
		}
	}
	return false
}

// Sees reports whether the identity may look at a record: it may observe the identities that the record is about.
// It sees a role whose names are under the same paths, or which is for everything, and an issuer that vouches for
// some of these identities.
func (h *Held) Sees(x Item) bool {
	observes := func(names Range) bool { return h.May(Need{Identities, Observe, names}) }
	if observes(Everything) {
		return true
	}
	switch x := x.(type) {
	case *Role:
		return len(x.Rules) > 0 && !slices.ContainsFunc(x.Rules, func(r Rule) bool { return r.Names != Everything && !observes(r.Names) })
	case *Issuer:
		return h.Some(Need{Identities, Observe, identities(x.of())})
	}
	return observes(identities(x.of()))
}

// Takes reports whether there is anything that the identity may acquire or write, and so
// needs a session for.
func (h *Held) Takes() bool {
	return h.Some(Need{Locks, Acquire, Everything}) || h.Some(Need{Elections, Acquire, Everything}) || h.Some(Need{Keys, Write, Everything})
}

// grants reports whether the identity may give rules to others: it holds all of them, or
// administers all identities.
func (h *Held) grants(rules []Rule) bool {
	if h.May(administers) {
		return true
	}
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

// administers is what an administrator of the cell holds.
var administers = Need{Identities, Admin, Everything}
