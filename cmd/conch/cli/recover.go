package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/machine"
)

func membersRecoverCommand() *cobra.Command {
	cfg, look := coordinator.RestoreConfig{}, false
	c := &cobra.Command{
		Use: "recover", Short: "Begin the cluster again with the data of one node, when a majority is lost for good",
		Long: `Recover makes a node that does not run the only member of the cluster, with its own data. It is
for a majority of nodes whose data is lost for good: with a majority, nodes are replaced, and nothing
is lost. The folder is found as conch serve finds it: CONCH_DATA_DIR, or the file of CONCH_CONFIG or
/etc/conch.toml.

What it can lose: all that the lost nodes had confirmed and this one had not received yet. Of several
nodes that are left, take the one with the highest term, and then the highest index: --dry-run shows
them and changes nothing. It is newer than every backup.

As after conch snapshot restore, all sessions are over, and the locks that were held stay closed for
the TTL and the lock delay of their holders. New tokens are larger than all earlier ones. The data
from before stays in the folder before-recovery of the data directory.

In a cluster with other cells, only default begins again. The node may be one without a vote. Its
other cells are not touched, and the other nodes stay members with their data, without a vote.`,
		Example: `  conch members recover --data-dir /var/lib/conch --dry-run
  conch members recover --data-dir /var/lib/conch`,
		Args: exactly(),
	}
	f := c.Flags()
	f.StringVar(&cfg.DataDir, "data-dir", "", "folder `DIR` of a node that does not run")
	f.StringVar(&cfg.Cluster, "cluster", "conch", "`NAME` of the cluster, as for conch serve")
	f.StringVar(&cfg.Peer, "peer", "", "`HOST:PORT` at which other nodes will reach it (default: as before)")
	f.Uint64Var(&cfg.Above, "above", 0, aboveUsage)
	f.BoolVar(&look, "dry-run", false, "only show what the node has")
	c.RunE = action(func(_ context.Context, a *App, _ []string) error {
		a.findSurvivor(a.cmd, &cfg)
		if cfg.DataDir == "" {
			return usage("--data-dir is missing: name the folder of a node that does not run")
		}
		if err := checkAbove(cfg.Above); err != nil {
			return err
		}
		s, err := coordinator.ReadSurvivor(cfg)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s lacks the data of a node: run this on a node that has kept its data, or restore a backup (%w)", report.Text(cfg.DataDir), err)
		}
		if err != nil {
			return err
		}
		if look {
			return a.results().Survivor(s)
		}
		kept := *s.Backup // Recover changes the state
		r, err := s.Recover()
		if errors.Is(err, machine.ErrClock) {
			return usage("%v, and new tokens depend on it: set the clock, or give --above with a token that is larger than all that resources remember", err)
		}
		if err != nil {
			return err
		}
		if len(s.Cells) > 0 {
			return a.results().RecoveredInPlace(r, &kept, cfg.DataDir)
		}
		return a.results().Recovered(r, &kept, s.Members, cfg.DataDir)
	})
	return c
}

// findSurvivor takes the folder and the name of the cluster from the settings of the node, unless the command line has them.
// The file of the packages counts for its own folder alone.
func (a *App) findSurvivor(cmd *cobra.Command, cfg *coordinator.RestoreConfig) {
	setting := a.nodeSettings(cmd)
	named, _ := a.Getenv("CONCH_CONFIG")
	cfg.DataDir = cmp.Or(cfg.DataDir, setting(config.KeyDataDir))
	if !given(cmd, "cluster") && (named != "" || filepath.Clean(cfg.DataDir) == filepath.Clean(setting(config.KeyDataDir))) {
		cfg.Cluster = cmp.Or(setting("cluster"), cfg.Cluster)
	}
}
