package cli

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func settingsCommand() *cobra.Command {
	var to sdk.SettingsChange
	c := &cobra.Command{
		Use: "settings", Short: "Show or change the storage quota and history retention",
		Long: `Without flags, shows the current settings. With flags, changes the settings on all nodes immediately,
without a restart.

When the data reaches the quota, the cluster rejects requests that would add data. History is
compacted when it exceeds --history-age, --history-revisions or a quarter of the quota.

Set --max-cell-quota in the default cell to limit the --quota that all other cells may set for
themselves. --max-cell-quota does not change existing quotas, and does not limit conch cells create
--quota.

--zookeeper-addresses lists the nodes' client addresses in the znode /zookeeper/config; it is off in a
new cluster, and on after an upgrade from version 1.0. While --zookeeper-addresses is on, Apache
Curator clients replace their connection string with the nodes' addresses, and can lose their chroot
path.`,
		Example: "  conch settings\n  conch settings --quota 4GiB --history-age 2h\n  conch settings --max-cell-quota 1GiB",
		Args:    exactArgs(),
		RunE: runWithApp(func(ctx context.Context, a *App, _ []string) error {
			if err := checkSettings(a.cmd, to.Settings); err != nil {
				return withSource(err, a.cmd)
			}
			if v := to.ZooKeeperAddresses; isFlagSet(a.cmd, zooKeeperAddressesFlag) && v != "on" && v != "off" {
				return withSource(&config.Error{Key: zooKeeperAddressesFlag, Value: v, Requirement: "must be on or off"}, a.cmd)
			}
			to.RemoveMaxCellQuota = isFlagSet(a.cmd, maxCellQuotaFlag) && to.MaxCellQuotaBytes == 0
			return a.withClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				if to != (sdk.SettingsChange{}) {
					is, err := c.ChangeSettings(ctx, to)
					if err != nil {
						return err
					}
					a.warnOfMemory(is.MemoryWarning)
					return a.stdoutPrinter().Settings(is)
				}
				s, err := c.Status(ctx)
				if err != nil {
					return err
				}
				return a.stdoutPrinter().Settings(sdk.SettingsResult{MaxCellQuotaBytes: s.MaxCellQuotaBytes, ZooKeeperAddresses: s.ZooKeeperAddresses, Settings: sdk.Settings{
					QuotaBytes: s.QuotaBytes, HistoryAge: time.Duration(s.HistoryMillis) * time.Millisecond, HistoryRevisions: s.HistoryRevisions,
				}})
			})
		}),
	}
	addSettingsFlags(c.Flags(), &to.Settings, "")
	c.Flags().Uint64Var(&to.MaxCellQuotaBytes, maxCellQuotaFlag, 0, "largest quota `SIZE` that other cells may set for themselves, or \"none\"")
	c.Flags().StringVar(&to.ZooKeeperAddresses, zooKeeperAddressesFlag, "", "list the nodes' client addresses in /zookeeper/config: `on|off`")
	normalizeWith(c.Flags(), readMaxCellQuota, maxCellQuotaFlag)
	normalizeWith(c.Flags(), normalizeKeyword, zooKeeperAddressesFlag)
	return c
}

const (
	maxCellQuotaFlag       = "max-cell-quota"
	zooKeeperAddressesFlag = "zookeeper-addresses"
)

// readMaxCellQuota converts a size or "none" to a number of bytes, where 0 means no maximum.
func readMaxCellQuota(text string) (string, error) {
	if strings.EqualFold(config.TrimQuotes(text), "none") {
		return "0", nil
	}
	n, err := config.ParseSize(text)
	if err != nil || n < 1<<20 || n > 1<<50 {
		return "", errors.New(`must be a size between 1MiB and 1024TiB, or "none"`)
	}
	return strconv.FormatUint(n, 10), nil
}

// warnOfMemory prints a node's warning that the storage quotas need more memory than a node has, if there is one.
func (a *App) warnOfMemory(warning string) {
	if warning != "" {
		a.notify("warning: %s", report.Escape(warning))
	}
}

// addSettingsFlags adds the flags for a cell's quota and history retention. when is appended to each help text.
func addSettingsFlags(f *pflag.FlagSet, s *sdk.Settings, when string) {
	f.Uint64Var(&s.QuotaBytes, config.KeyQuota, 0, "maximum data `SIZE`, such as 4GiB"+when)
	normalizeWith(f, normalizeSize, config.KeyQuota)
	f.DurationVar(&s.HistoryAge, config.KeyHistoryAge, 0, "keep history for at most this `DURATION`"+when)
	f.Uint64Var(&s.HistoryRevisions, config.KeyHistoryRevs, 0, "keep at most `N` revisions of history"+when)
}

// checkSettings validates the quota and history settings whose flags are set.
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
		if x.wrong && isFlagSet(cmd, x.key) {
			return &config.Error{Key: x.key, Value: cmd.Flags().Lookup(x.key).Value.String(), Requirement: x.allowed}
		}
	}
	return nil
}
