package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/auth"
	"github.com/conch-lock/conch/cmd/conch/cli/cluster"
	"github.com/conch-lock/conch/cmd/conch/cli/data"
	"github.com/conch-lock/conch/cmd/conch/cli/jobs"
	"github.com/conch-lock/conch/cmd/conch/cli/locking"
	"github.com/conch-lock/conch/cmd/conch/cli/server"
	"github.com/conch-lock/conch/cmd/conch/cli/setup"
)

// These are the command groups in the top-level help.
const (
	groupServer    = "server"
	groupJobs      = "jobs"
	groupLocks     = "locks"
	groupElections = "elections"
	groupData      = "data"
	groupCluster   = "cluster"
	groupSecurity  = "security"
	groupOther     = "other"
)

// newRootCommand builds the tree of all commands.
func newRootCommand(a *app.App) *cobra.Command {
	version := false
	root := &cobra.Command{
		Use:   "conch",
		Short: "A distributed lock and leader-election service",
		Long: `Locks are granted in request order. Each new holder gets a higher fencing token than the previous
holder, so the protected resource can reject writes from a stale holder.

Results go to standard output, and messages to standard error.

Flags that are settings have an environment variable, such as CONCH_ENDPOINTS for --endpoints. These are
the global flags, and the flags of dev, init, join, serve, snapshot restore, members recover, cron, once,
elect, lock and locks acquire. Any other flag has a variable only if its help names one.

CONCH_URL, which conch access prints, holds the addresses, the CA's key, an access token and the cell.
It overrides the variables for those settings, and flags on the command line override it.
With --endpoints and no other credential, an administrative command proves the cluster secret in
CONCH_SECRET or CONCH_SECRET_FILE, and is the identity admin.

Write durations as 500ms, 30s, 1h30m or 2d, and separate list items with commas. To pass an argument
that starts with a dash, put "--" before it; negative numbers do not need this. "list" is an alias for
"ls".` + app.ExitCodesHelp(),
		Example: `  conch dev
  conch cron /etc/conch.crontab
  conch jobs ls
  conch lock backup -- ./backup.sh
  conch elect primary -- ./serve
  conch locks ls`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Name() == cobra.ShellCompRequestCmd {
				return nil // during shell completion, the flags belong to the command that is being typed
			}
			if err := cmp.Or(checkLong(cmd), a.ApplyEnvironment(cmd), app.CheckSecretFileFlags(cmd)); err != nil {
				return err
			}
			a.Quiet, _ = cmd.Flags().GetBool("quiet") // commands without --quiet get false
			if err := a.Global.Check(); err != nil {
				return err
			}
			if err := a.SelectCell(cmd, args); err != nil {
				return err
			}
			a.DefaultToLocalNode(cmd)
			if app.TakesCommand(cmd) && cmd.ArgsLenAtDash() >= 0 {
				app.BypassSupervisor(a)
			}
			if isAdministrative(cmd) {
				app.UseSecretAsCredential(a, cmd)
			}
			return app.CheckStrayVariables(a, cmd)
		},
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
			if version {
				return showVersion(a)
			}
			return printWelcome(ctx, a)
		}),
	}
	root.SetContext(app.NewContext(a))
	root.Flags().BoolVar(&version, "version", false, "print the version")
	a.Global.Register(root.PersistentFlags())
	addHelp(root)
	root.SetFlagErrorFunc(app.ExplainFlagError)
	root.AddGroup(
		&cobra.Group{ID: groupServer, Title: "Server:"},
		&cobra.Group{ID: groupJobs, Title: "Jobs:"},
		&cobra.Group{ID: groupLocks, Title: "Locks:"},
		&cobra.Group{ID: groupElections, Title: "Elections:"},
		&cobra.Group{ID: groupData, Title: "Data:"},
		&cobra.Group{ID: groupCluster, Title: "Cluster:"},
		&cobra.Group{ID: groupSecurity, Title: "Security:"},
		&cobra.Group{ID: groupOther, Title: "Other:"},
	)
	root.SetHelpCommandGroupID(groupOther)
	for _, g := range []struct {
		id       string
		commands []*cobra.Command
	}{
		{groupServer, []*cobra.Command{server.DevCommand(), setup.InitCommand(), setup.JoinCommand(), server.ServeCommand()}},
		{groupJobs, []*cobra.Command{jobs.CronCommand(), jobs.Command(), jobs.OnceCommand()}},
		{groupLocks, []*cobra.Command{
			locking.LockCommand(), locking.LocksCommand(), locking.SuperviseCommand(), locking.TokenCommand(), locking.FenceCommand(),
		}},
		{groupElections, []*cobra.Command{locking.ElectCommand(), locking.ElectionsCommand()}},
		{groupData, []*cobra.Command{data.KVCommand(), data.SessionsCommand(), data.ImportCommand()}},
		{groupCluster, []*cobra.Command{
			cluster.StatusCommand(), cluster.UICommand(), cluster.MembersCommand(), cluster.CellsCommand(),
			cluster.LeaderCommand(), cluster.SnapshotCommand(), cluster.SettingsCommand(), cluster.HashCommand(),
		}},
		{groupSecurity, []*cobra.Command{
			auth.AccessCommand(), auth.AuthCommand(), auth.AuditCommand(), auth.LoginCommand(), auth.LogoutCommand(), auth.CertsCommand(),
		}},
		{groupOther, []*cobra.Command{cluster.BenchCommand(), versionCommand(), completionCommand()}},
	} {
		for _, c := range g.commands {
			c.GroupID = g.id
			root.AddCommand(c)
		}
	}
	addListAliases(root)
	app.VisitFlags(root, a.InstallNormalizer)
	addCompletion(a, root)
	return root
}
