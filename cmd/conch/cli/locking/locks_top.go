package locking

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// maxTopLimit is the largest --limit that conch locks top accepts.
const maxTopLimit = 1000

func locksTop() *cobra.Command {
	limit := 10
	c := &cobra.Command{
		Use: "top [PREFIX]", Short: "Show the longest-held and most contended locks",
		Annotations: app.Traits{FirstArg: app.LockName}.Annotations(),
		Long: `Scans all locks, or the locks whose names start with PREFIX. For trends over time, use the metrics
conch_lock_wait_seconds and conch_lock_hold_seconds.`,
		Example: "  conch locks top\n  conch locks top batch/ --limit 3 -o json | jq '.contended[0].name'",
		Args:    app.RangeArgs(0, "PREFIX"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			prefix, err := app.PrefixArg(args)
			if err != nil {
				return err
			}
			if limit < 1 || limit > maxTopLimit {
				return app.UsageErrorf("--limit must be between 1 and %d, got %d", maxTopLimit, limit)
			}
			ask := func(ctx context.Context, c *sdk.Client) iter.Seq2[[]sdk.LockInfo, error] {
				return c.LockPages(ctx, prefix)
			}
			return app.PrintPagedList(ctx, a, "locks", ask, app.PageLen, false, func(pages iter.Seq2[[]sdk.LockInfo, error]) error {
				longest, contended := topLocks{limit: limit, compare: compareByHoldTime}, topLocks{limit: limit, compare: compareByWaiters}
				for page, err := range pages {
					if err != nil {
						return err
					}
					for _, l := range page {
						if len(l.Holders) > 0 {
							longest.add(l)
						}
						if connectedWaiters(l) > 0 {
							contended.add(l)
						}
					}
				}
				return a.StdoutPrinter().TopLocks(report.TopLocks{Longest: longest.list, Contended: contended.list})
			})
		}),
	}
	c.Flags().IntVar(&limit, "limit", limit, "show `N` locks in each list")
	return c
}

// topLocks keeps the first limit locks in the order that compare defines.
type topLocks struct {
	limit   int
	compare func(a, b sdk.LockInfo) int
	list    []sdk.LockInfo
}

func (t *topLocks) add(l sdk.LockInfo) {
	at, _ := slices.BinarySearchFunc(t.list, l, func(a, b sdk.LockInfo) int {
		if c := t.compare(a, b); c != 0 {
			return c
		}
		return -1 // among equal locks, the lock that was added first stays first
	})
	if at == t.limit {
		return
	}
	t.list = slices.Insert(t.list, at, l)
	t.list = t.list[:min(len(t.list), t.limit)]
}

// compareByHoldTime sorts the lock with the oldest grant first.
func compareByHoldTime(a, b sdk.LockInfo) int { return oldestGrant(a).Compare(oldestGrant(b)) }

func oldestGrant(l sdk.LockInfo) time.Time {
	return slices.MinFunc(l.Holders, func(a, b sdk.Holder) int { return a.Since.Compare(b.Since) }).Since
}

func compareByWaiters(a, b sdk.LockInfo) int { return connectedWaiters(b) - connectedWaiters(a) }

func connectedWaiters(l sdk.LockInfo) int { return l.WaiterCount - l.DisconnectedCount }
