package invariants

import (
	"slices"

	"github.com/conch-lock/conch/locks"
)

// waitGraph describes which claims wait for which claims and holders.
type waitGraph struct {
	claims  []*graphClaim // in order of acceptance
	holders func(locks.Name) []locks.Holder
}

// graphClaim is a claim that waits, or has waited during the present entry.
type graphClaim struct {
	id    locks.ClaimID
	items []locks.Item
	any   bool
	under []locks.Token
}

// isBlockedBy reports whether one of the grants keeps a waiter from lock n, directly or through other waiters.
func (g *waitGraph) isBlockedBy(grants []locks.Token, waiter locks.ClaimID, n locks.Name) bool {
	type place struct {
		claim int
		name  locks.Name
	}
	seen := map[place]bool{}
	var reaches func(i int, x locks.Item) bool
	reaches = func(i int, x locks.Item) bool {
		if seen[place{i, x.Name}] {
			return false
		}
		seen[place{i, x.Name}] = true
		var holders []locks.Holder // that are in the way
		if all := g.holders(x.Name); !fitsWithHolders(x, all) {
			holders = all
		}
		named := func(tokens []locks.Token) bool {
			return slices.ContainsFunc(holders, func(h locks.Holder) bool { return slices.Contains(tokens, h.Token) })
		}
		if named(grants) {
			return true
		}
		for j, other := range g.claims {
			for _, y := range other.items {
				if ((j < i && y.Name == x.Name) || (j == i && !other.any) || named(other.under)) && reaches(j, y) {
					return true
				}
			}
		}
		return false
	}
	i := slices.IndexFunc(g.claims, func(c *graphClaim) bool { return c.id == waiter })
	return slices.ContainsFunc(g.claims[i].items, func(x locks.Item) bool { return x.Name == n && reaches(i, x) })
}

// fitsWithHolders reports whether a lock can be granted in addition to its current holders.
func fitsWithHolders(x locks.Item, holders []locks.Holder) bool {
	used := x.Permits
	for _, h := range holders {
		if h.Mode != x.Mode || x.Mode == locks.Exclusive || h.Capacity != x.Capacity {
			return false
		}
		used += h.Permits
	}
	return x.Mode != locks.Permits || used <= x.Capacity
}
