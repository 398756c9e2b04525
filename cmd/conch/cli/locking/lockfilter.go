package locking

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/conch-lock/conch/sdk"
)

// lockFilter filters, sorts and limits the output of conch locks ls.
type lockFilter struct {
	host  string // list only locks held by this host; empty matches all locks
	order lockOrder
	limit int // the maximum number of locks; 0 means no limit
}

// lockOrder is the value of --sort.
type lockOrder string

// lockOrders maps each --sort value to its comparison. The order "name" needs none, because the cell lists locks by name.
var lockOrders = map[lockOrder]func(a, b sdk.LockInfo) int{
	"name": nil, "waiting": compareByWaiters,
	"held": func(a, b sdk.LockInfo) int { // free locks come last
		if len(a.Holders) == 0 || len(b.Holders) == 0 {
			return min(1, len(b.Holders)) - min(1, len(a.Holders))
		}
		return compareByHoldTime(a, b)
	},
}

// Set implements pflag.Value. It accepts the keys of lockOrders.
func (o *lockOrder) Set(text string) error {
	text = strings.ToLower(text)
	if _, known := lockOrders[lockOrder(text)]; !known {
		return errors.New("must be name, held or waiting")
	}
	*o = lockOrder(text)
	return nil
}

// String implements pflag.Value.
func (o *lockOrder) String() string { return string(*o) }

// Type implements pflag.Value.
func (o *lockOrder) Type() string { return "order" }

// apply returns the pages of locks after filtering, sorting and limiting.
func (s lockFilter) apply(pages iter.Seq2[[]sdk.LockInfo, error]) iter.Seq2[[]sdk.LockInfo, error] {
	return func(yield func([]sdk.LockInfo, error) bool) {
		before, left := lockOrders[s.order], s.limit
		first := topLocks{limit: s.limit, compare: before}
		for page, err := range pages {
			if err != nil {
				yield(nil, err)
				return
			}
			page = slices.DeleteFunc(slices.Clone(page), func(l sdk.LockInfo) bool { return s.host != "" && !isHeldByHost(l, s.host) })
			switch {
			case before != nil && s.limit > 0:
				for _, l := range page {
					first.add(l)
				}
			case before != nil:
				first.list = append(first.list, page...)
			default:
				if s.limit > 0 {
					page = page[:min(len(page), left)]
					left -= len(page)
				}
				if !yield(page, nil) || (s.limit > 0 && left == 0) {
					return
				}
			}
		}
		if before != nil {
			slices.SortStableFunc(first.list, before)
			yield(first.list, nil)
		}
	}
}

// isHeldByHost reports whether a current or stopping holder of the lock runs on host. The match ignores case, as DNS does, and a host
// name without a domain matches any domain.
func isHeldByHost(l sdk.LockInfo, host string) bool {
	matches := func(labels map[string]string) bool {
		short, _, _ := strings.Cut(labels["host"], ".")
		return strings.EqualFold(labels["host"], host) || strings.EqualFold(short, host)
	}
	return slices.ContainsFunc(l.Holders, func(h sdk.Holder) bool { return matches(h.Labels) }) ||
		slices.ContainsFunc(l.Stopping, func(s sdk.StoppingHolder) bool { return matches(s.Labels) })
}
