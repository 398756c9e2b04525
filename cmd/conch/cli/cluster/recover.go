package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/machine"
)

func membersRecoverCommand() *cobra.Command {
	cfg, look, force := coordinator.RestoreConfig{}, false, false
	c := &cobra.Command{
		Use: "recover", Short: "Recover the cluster or a cell from one node after permanent quorum loss",
		Annotations: app.Traits{Scope: app.ScopeCell}.Annotations(),
		Long: `Turns a stopped node into a single-node cluster with that node's data. Use this command only when a
majority of the nodes have permanently lost their data. The data directory is taken from --data-dir,
CONCH_DATA_DIR, or the configuration file (CONCH_CONFIG or /etc/conch.toml).

The command fails if a member or a node at --endpoints has a leader, or is running but cannot be asked.
With your own certificates, pass --cacert. A node that this machine cannot reach counts as down, so rule
out a network partition yourself.

Writes that had not reached this node are lost, even if they were acknowledged. If several nodes
survive, choose the node with the highest Raft term, or on a tie the highest index (see --dry-run).

Recovery ends all sessions, and the cell serves no client for its first 15.5 s. If the clocks are
correct, new fencing tokens are higher than all earlier tokens. The old data is kept in the
subdirectory before-recovery.

In a cluster with several cells, only the selected cell (--cell) is recovered; the other cells are
unchanged. Run the command once for each cell that has lost its quorum. You can recover the default
cell even on a learner (a non-voting member). The other replicas of the recovered cell are
rebuilt from this node's replica.`,
		Example: `  conch members recover --data-dir /var/lib/conch --dry-run
  conch members recover --data-dir /var/lib/conch
  conch members recover --data-dir /var/lib/conch --cell billing`,
		Args: app.ExactArgs(),
	}
	f := c.Flags()
	f.StringVar(&cfg.DataDir, "data-dir", "", "data directory `DIR` of a stopped node")
	f.StringVar(&cfg.Cluster, "cluster", "conch", "`NAME` of the cluster, as for conch serve")
	f.StringVar(&cfg.Peer, "peer", "", "peer address `HOST:PORT` of the node (default: unchanged)")
	app.MarkAddresses(f, "peer")
	f.Uint64Var(&cfg.Above, "above", 0, aboveUsage)
	f.BoolVar(&look, "dry-run", false, "show the node's state without changing it")
	f.BoolVar(&force, "force", false, "recover even if another node has a leader or cannot be asked")
	app.DeclareAllVariables(f, "force")
	c.RunE = app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
		fillFromNodeConfig(a, a.Cmd, &cfg)
		if cfg.DataDir == "" {
			return app.UsageErrorf("--data-dir is required: give the data directory of a stopped node")
		}
		if err := checkAbove(cfg.Above); err != nil {
			return err
		}
		s, err := coordinator.ReadCellSurvivor(cfg, a.Global.Cell)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s contains no node data: run this command on a node that still has its data, or restore a backup (%w)",
				report.Escape(cfg.DataDir), err)
		}
		if err != nil {
			return err
		}
		if look {
			return a.StdoutPrinter().SurvivorState(s)
		}
		if !force {
			if err := checkLeaderless(ctx, a, s); err != nil {
				return err
			}
		}
		kept := *s.Backup // copy the summary, because Recover modifies it
		r, err := s.Recover()
		if errors.Is(err, machine.ErrClock) {
			return app.UsageErrorf("%v; new fencing tokens are derived from the clock: correct the clock, or pass --above with the highest token that any resource has seen",
				err)
		}
		if err != nil {
			return err
		}
		if s.Cell != app.DefaultCell || len(s.Cells) > 0 {
			return a.StdoutPrinter().RecoveredInPlace(r, &kept, s, cfg.DataDir)
		}
		return a.StdoutPrinter().Recovered(r, &kept, s.Members, cfg.DataDir)
	})
	return c
}

// fillFromNodeConfig takes the data directory and cluster name from the local node's settings, unless flags set them. The
// cluster name in packagedConfigFile applies only to the data directory in that file.
func fillFromNodeConfig(a *app.App, cmd *cobra.Command, cfg *coordinator.RestoreConfig) {
	setting := app.NodeSettings(a, cmd)
	named, _ := a.Getenv("CONCH_CONFIG")
	cfg.DataDir = cmp.Or(cfg.DataDir, setting(config.KeyDataDir))
	if !app.IsFlagSet(cmd, "cluster") && (named != "" || filepath.Clean(cfg.DataDir) == filepath.Clean(setting(config.KeyDataDir))) {
		cfg.Cluster = cmp.Or(setting("cluster"), cfg.Cluster)
	}
}
