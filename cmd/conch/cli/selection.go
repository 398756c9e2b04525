package cli

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/conch-lock/conch/sdk"
)

// selection is which locks a listing has, and in which order.
type selection struct {
	host  string // of a holder; empty: any
	order lockOrder
	limit int // 0: all
}

// lockOrder is the value of --sort.
type lockOrder string

// lockOrders has nil for the order in which the cell lists locks.
var lockOrders = map[lockOrder]func(a, b sdk.LockInfo) int{
	"name": nil, "waiting": moreContended,
	"held": func(a, b sdk.LockInfo) int { // free locks come last
		if len(a.Holders) == 0 || len(b.Holders) == 0 {
			return min(1, len(b.Holders)) - min(1, len(a.Holders))
		}
		return heldLonger(a, b)
	},
}

// Set takes the name of an order.
func (o *lockOrder) Set(text string) error {
	text = strings.ToLower(text)
	if _, known := lockOrders[lockOrder(text)]; !known {
		return errors.New("must be name, held or waiting")
	}
	*o = lockOrder(text)
	return nil
}

// String is the name of the order.
func (o *lockOrder) String() string { return string(*o) }

// Type names the kind of value in the help.
func (o *lockOrder) Type() string { return "order" }

// of returns the locks of a listing that are wanted.
func (s selection) of(pages iter.Seq2[[]sdk.LockInfo, error]) iter.Seq2[[]sdk.LockInfo, error] {
	return func(yield func([]sdk.LockInfo, error) bool) {
		before, left := lockOrders[s.order], s.limit
		first := top{limit: s.limit, before: before}
		for page, err := range pages {
			if err != nil {
				yield(nil, err)
				return
			}
			page = slices.DeleteFunc(slices.Clone(page), func(l sdk.LockInfo) bool { return s.host != "" && !heldAt(l, s.host) })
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
				if !yield(page, nil) || s.limit > 0 && left == 0 {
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

// heldAt reports whether a holder of the lock is at a machine. Case does not count, as in DNS, and a name without a domain
// stands for the machine in any domain.
func heldAt(l sdk.LockInfo, host string) bool {
	return slices.ContainsFunc(l.Holders, func(h sdk.Holder) bool {
		short, _, _ := strings.Cut(h.Labels["host"], ".")
		return strings.EqualFold(h.Labels["host"], host) || strings.EqualFold(short, host)
	})
}
