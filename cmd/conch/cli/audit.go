package cli

import (
	"context"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func auditCommand() *cobra.Command {
	var q sdk.AuditQuery
	var since string
	c := &cobra.Command{
		Use: "audit", Short: "Show who interfered with others, or changed the cluster",
		Long: `Audit prints a line for each broken lock or leadership, each session that an operator ended,
each deleted range of keys, each backup and restore, and each change of members, settings and
rights: when, who, from where, and why.

The cell keeps 100,000 events, or 32 MiB of them. When it has more, the team with most of them
loses its own oldest ones first. With --follow, audit goes on as they happen: it misses none and
repeats none, also over lost connections. To keep them for longer, write them to a file, and go on
with --from-revision.`,
		Example: "  conch audit\n  conch audit --name db/primary --since 24h\n  conch audit --identity team-a/\n  conch audit --follow -o json >> audit.jsonl",
		Args:    exactly(),
		RunE: action(func(ctx context.Context, a *App, _ []string) (err error) {
			if q.Since, err = a.ago(since); err != nil {
				return err
			}
			if q.Follow {
				return a.follow(ctx, func(ctx context.Context, c *sdk.Client) error { return printAudit(a, q, c.Audit(ctx, q)) })
			}
			ask := func(ctx context.Context, c *sdk.Client) iter.Seq2[[]sdk.AuditEvent, error] { return c.Audit(ctx, q) }
			return list(ctx, a, "events", ask, entries, true, func(pages iter.Seq2[[]sdk.AuditEvent, error]) error { return printAudit(a, q, pages) })
		}),
	}
	f := c.Flags()
	f.BoolVarP(&q.Follow, "follow", "f", false, "go on with new events, until it is interrupted")
	f.Uint64Var(&q.FromRevision, "from-revision", 0, "begin at revision `R` (default: the oldest event)")
	f.StringVar(&q.Name, "name", "", "only events about the lock, election, identity or other thing `NAME`, or with a slash at its end all below it")
	f.StringVar(&q.Identity, "identity", "", "only what `IDENTITY` did, or with a slash at its end all under that path")
	f.StringVar(&since, "since", "", "only events since `TIME`, like 24h for the last day, \"2025-05-01 10:30:00\" or 2025-05-01T08:30:00Z")
	return c
}

// ago reads a moment, or how long ago it was; empty: none.
func (a *App) ago(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := config.Duration(text); err == nil && d >= 0 {
		return a.Now().Add(-d), nil
	}
	return moment(text)
}

// printAudit prints events as they come, and says after each page how many are missing.
func printAudit(a *App, q sdk.AuditQuery, pages iter.Seq2[[]sdk.AuditEvent, error]) error {
	last := uint64(0)
	for page, err := range pages {
		if err != nil {
			return err
		}
		missing := uint64(0)
		for _, e := range page {
			if last != 0 {
				missing += e.Number - last - 1
			}
			last = e.Number
			if err := a.results().AuditEvent(e); err != nil {
				return err
			}
		}
		if missing > 0 && q.Name == "" && q.Identity == "" {
			a.say("%s between these had to make room for newer ones", report.Count(missing, "event"))
		}
	}
	return nil
}
