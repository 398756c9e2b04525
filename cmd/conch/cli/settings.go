package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/sdk"
)

func settingsCommand() *cobra.Command {
	var to sdk.Settings
	c := &cobra.Command{
		Use: "settings", Short: "Show or change the storage quota and history retention",
		Long: `Without flags, shows the current settings. With flags, changes the settings on all nodes immediately,
without a restart.

When the data reaches the quota, the cluster rejects requests that would add data. History is
compacted when it exceeds --history-age, --history-revisions or a quarter of the quota.`,
		Example: "  conch settings\n  conch settings --quota 4GiB --history-age 2h",
		Args:    exactly(),
		RunE: action(func(ctx context.Context, a *App, _ []string) error {
			if err := checkSettings(a.cmd, to); err != nil {
				return withSource(err, a.cmd)
			}
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				if to != (sdk.Settings{}) {
					is, err := c.Configure(ctx, to)
					if err != nil {
						return err
					}
					return a.results().Settings(is)
				}
				s, err := c.Status(ctx)
				if err != nil {
					return err
				}
				return a.results().Settings(sdk.Settings{
					QuotaBytes: s.QuotaBytes, HistoryAge: time.Duration(s.HistoryMillis) * time.Millisecond, HistoryRevisions: s.HistoryRevisions,
				})
			})
		}),
	}
	settingsFlags(c.Flags(), &to, "")
	return c
}

// settingsFlags adds the flags of the cell's settings. when is added to what each says.
func settingsFlags(f *pflag.FlagSet, s *sdk.Settings, when string) {
	f.Uint64Var(&s.QuotaBytes, config.KeyQuota, 0, "maximum data `SIZE`, such as 4GiB"+when)
	f.DurationVar(&s.HistoryAge, config.KeyHistoryAge, 0, "keep history for at most this `DURATION`"+when)
	f.Uint64Var(&s.HistoryRevisions, config.KeyHistoryRevs, 0, "keep at most `N` revisions of history"+when)
}

// checkSettings refuses settings that no cell can have. Those that were not given are 0.
func checkSettings(cmd *cobra.Command, s sdk.Settings) error {
	for _, x := range []struct {
		key     string
		wrong   bool
		allowed string
	}{
		{config.KeyQuota, s.QuotaBytes < 1<<20 || s.QuotaBytes > 1<<50, "must be between 1 MiB and 1 PiB"},
		{config.KeyHistoryAge, s.HistoryAge < time.Second || s.HistoryAge%time.Millisecond != 0, "must be at least 1s, in whole milliseconds"},
		{config.KeyHistoryRevs, s.HistoryRevisions < 1 || s.HistoryRevisions > 1<<50, "must be between 1 and 2^50"},
	} {
		if x.wrong && given(cmd, x.key) {
			return &config.Error{Key: x.key, Value: cmd.Flags().Lookup(x.key).Value.String(), Allowed: x.allowed}
		}
	}
	return nil
}
