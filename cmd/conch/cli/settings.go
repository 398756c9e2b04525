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
		Use: "settings", Short: "Show or change the quota and the retention of history",
		Long: `Settings shows the settings of the cell, which all nodes share. With flags it changes them,
at once and without a restart.

At the quota the cell refuses what makes its state grow. History ends with what is reached
first: its age, its revisions, or a quarter of the quota.`,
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
	f.Uint64Var(&s.QuotaBytes, config.KeyQuota, 0, "`SIZE` of the state from which on it cannot grow, like 4GiB"+when)
	f.DurationVar(&s.HistoryAge, config.KeyHistoryAge, 0, "`DURATION` for which history is kept at most"+when)
	f.Uint64Var(&s.HistoryRevisions, config.KeyHistoryRevs, 0, "how many revisions, `N`, history is kept for at most"+when)
}

// checkSettings refuses settings that no cell can have. Those that were not given are 0.
func checkSettings(cmd *cobra.Command, s sdk.Settings) error {
	for _, x := range []struct {
		key     string
		wrong   bool
		allowed string
	}{
		{config.KeyQuota, s.QuotaBytes < 1<<20 || s.QuotaBytes > 1<<50, "1 MiB to 1 PiB is allowed"},
		{config.KeyHistoryAge, s.HistoryAge < time.Second || s.HistoryAge%time.Millisecond != 0, "at least 1s is allowed, in whole milliseconds"},
		{config.KeyHistoryRevs, s.HistoryRevisions < 1 || s.HistoryRevisions > 1<<50, "1 to 2^50 are allowed"},
	} {
		if x.wrong && given(cmd, x.key) {
			return &config.Error{Key: x.key, Value: cmd.Flags().Lookup(x.key).Value.String(), Allowed: x.allowed}
		}
	}
	return nil
}
