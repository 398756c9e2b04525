package cli

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// maxTop is how many locks conch locks top can show of each kind.
const maxTop = 1000

func locksTop() *cobra.Command {
	limit := 10
	c := &cobra.Command{
		Use: "top [PREFIX]", Short: "Show the longest-held and most contended locks",
		Long: `Scans all locks, or the locks whose names start with PREFIX. For trends over time, use the metrics
conch_lock_wait_seconds and conch_lock_hold_seconds.`,
		Example: "  conch locks top\n  conch locks top batch/ --limit 3 -o json | jq '.contended[0].name'",
		Args:    between(0, "PREFIX"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			prefix, err := prefixOf(args)
			if err != nil {
				return err
			}
			if limit < 1 || limit > maxTop {
				return usage("--limit must be between 1 and %d, got %d", maxTop, limit)
			}
			ask := func(ctx context.Context, c *sdk.Client) iter.Seq2[[]sdk.LockInfo, error] {
				return c.LockPages(ctx, prefix)
			}
			return list(ctx, a, "locks", ask, entries, false, func(pages iter.Seq2[[]sdk.LockInfo, error]) error {
				longest, contended := top{limit: limit, before: heldLonger}, top{limit: limit, before: moreContended}
				for page, err := range pages {
					if err != nil {
						return err
					}
					for _, l := range page {
						if len(l.Holders) > 0 {
							longest.add(l)
						}
						if l.WaiterCount > 0 {
							contended.add(l)
						}
					}
				}
				return a.results().TopLocks(report.TopLocks{Longest: longest.list, Contended: contended.list})
			})
		}),
	}
	c.Flags().IntVar(&limit, "limit", limit, "show `N` locks in each list")
	return c
}

// top keeps the first locks in an order.
type top struct {
	limit  int
	before func(a, b sdk.LockInfo) int
	list   []sdk.LockInfo
}

func (t *top) add(l sdk.LockInfo) {
	at, _ := slices.BinarySearchFunc(t.list, l, func(a, b sdk.LockInfo) int {
		if c := t.before(a, b); c != 0 {
			return c
		}
		return -1 // of equal ones the first stays before the others
	})
	if at == t.limit {
		return
	}
	t.list = slices.Insert(t.list, at, l)
	t.list = t.list[:min(len(t.list), t.limit)]
}

// heldLonger orders locks by the grant that has lasted longest.
func heldLonger(a, b sdk.LockInfo) int { return oldestGrant(a).Compare(oldestGrant(b)) }

func oldestGrant(l sdk.LockInfo) time.Time {
	return slices.MinFunc(l.Holders, func(a, b sdk.Holder) int { return a.Since.Compare(b.Since) }).Since
}

func moreContended(a, b sdk.LockInfo) int { return b.WaiterCount - a.WaiterCount }
