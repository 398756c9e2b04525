package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func kvHistory() *cobra.Command {
	return &cobra.Command{
		Use: "history KEY", Short: "Print the recorded versions of a key, oldest first",
		Long: `Prints the time, revision and value of each put and delete of KEY. Compaction keeps only the newest of
the compacted versions, and drops its timestamp. The exit code is 1 if no version is recorded.`,
		Example: "  conch kv history config/limit",
		Args:    exactly("KEY"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			keys, err := keyRange(args[0], false)
			if err != nil {
				return err
			}
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				return (&keyHistory{c: c, keys: keys, out: a.results()}).print(ctx)
			})
		}),
	}
}

// keyHistory prints what is recorded of a key.
type keyHistory struct {
	c    *sdk.Client
	keys sdk.KeyRange
	out  *report.Printer
	n    int // how many versions are printed
}

// print prints all versions up to now.
func (h *keyHistory) print(ctx context.Context) error {
	last, err := newest(ctx, h.c)
	if err != nil {
		return err
	}
	s, err := h.c.Status(ctx)
	if err != nil {
		return err
	}
	// 1. What it was when the history begins. That may move ahead meanwhile.
	begin := s.CompactedRevision
	for begin > 0 {
		res, err := h.c.Range(ctx, h.keys, sdk.AtRevision(begin))
		var refused *sdk.Error
		if errors.Is(err, sdk.ErrCompacted) && errors.As(err, &refused) && refused.Revision > begin {
			begin = refused.Revision
			continue
		}
		if err != nil {
			return err
		}
		for _, kv := range res.KVs {
			if err := h.event(sdk.Event{KV: kv}); err != nil {
				return err
			}
		}
		break
	}
	// 2. What changed from there on.
	if err := h.changes(ctx, begin+1, last); err != nil {
		return err
	}
	if h.n == 0 {
		return &sdk.Error{Op: "history", Name: h.keys.Key, Code: sdk.CodeNotFound, Definite: true, Message: "no version of this key is recorded"}
	}
	return nil
}

// changes prints the changes of revisions first to last.
func (h *keyHistory) changes(ctx context.Context, first, last uint64) error {
	if first > last {
		return nil
	}
	for batch, err := range h.c.Watch(ctx, h.keys, sdk.FromRevision(first), sdk.WithProgress()) {
		if errors.Is(err, sdk.ErrLagging) {
			continue // the reader of the output is slow; the watch goes on from where it was
		}
		if err != nil {
			return err
		}
		for _, e := range batch.Events {
			if e.KV.ModRevision > last {
				return nil
			}
			if err := h.event(e); err != nil {
				return err
			}
		}
		if batch.Revision >= last {
			return nil
		}
	}
	return ctx.Err()
}

func (h *keyHistory) event(e sdk.Event) error {
	h.n++
	return printKeyEvent(h.out, e)
}

// newest is the revision of the cell, at least as it was when it was asked. It needs a leader.
func newest(ctx context.Context, c *sdk.Client) (uint64, error) {
	res, err := c.Range(ctx, sdk.One("\x00"), sdk.CountOnly()) // any key does
	if errors.Is(err, sdk.ErrPermissionDenied) {
		s, err := c.Status(ctx) // a node catches up with the leader before it refuses
		return s.Revision, err
	}
	return res.Revision, err
}
