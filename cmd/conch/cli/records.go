package cli

import (
	"context"
	"iter"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// The commands that conch locks and conch elections have in common.

// lsCommand lists the records whose names begin with a prefix. what names them.
func lsCommand[T any](what, short, example string, pages func(*sdk.Client, context.Context, string) iter.Seq2[[]T, error], print func(*report.Printer, iter.Seq2[[]T, error]) error) *cobra.Command {
	return &cobra.Command{
		Use: "ls [PREFIX]", Short: short, Example: example, Args: between(0, "PREFIX"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			prefix, err := prefixOf(args)
			if err != nil {
				return err
			}
			ask := func(ctx context.Context, c *sdk.Client) iter.Seq2[[]T, error] { return pages(c, ctx, prefix) }
			return list(ctx, a, what, ask, entries, a.results().JSON, func(pages iter.Seq2[[]T, error]) error { return print(a.results(), pages) })
		}),
	}
}

// showCommand shows one record.
func showCommand[T any](short, example string, ask func(*sdk.Client, context.Context, string) (T, error), print func(*report.Printer, T) error) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: short, Example: example, Args: nameAnd(),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				record, err := ask(c, ctx, args[0])
				if err != nil {
					return err
				}
				return print(a.results(), record)
			})
		}),
	}
}

// historyCommand shows the tenures of one record.
func historyCommand[T any](short, example, limits string, ask func(*sdk.Client, context.Context, string, int) (T, error), print func(*report.Printer, string, T) error) *cobra.Command {
	limit := 0
	c := &cobra.Command{
		Use: "history NAME", Short: short, Example: example, Args: nameAnd(),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if limit < 0 {
				return usage("--limit must not be negative, got %d", limit)
			}
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				h, err := ask(c, ctx, args[0], limit)
				if err != nil {
					return err
				}
				return print(a.results(), args[0], h)
			})
		}),
	}
	c.Flags().IntVar(&limit, "limit", 0, limits)
	return c
}

// nameAnd is the rule for arguments of which the first names a lock or an election.
func nameAnd(more ...string) cobra.PositionalArgs {
	all := exactly(append([]string{"NAME"}, more...)...)
	return func(cmd *cobra.Command, args []string) error {
		if err := all(cmd, args); err != nil {
			return err
		}
		return checkName("NAME", args[0])
	}
}
