package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
)

// These are the command groups in the top-level help.
const (
	groupServer    = "server"
	groupLocks     = "locks"
	groupElections = "elections"
	groupData      = "data"
	groupCluster   = "cluster"
	groupSecurity  = "security"
	groupOther     = "other"
)

// Commands returns the tree of all commands, for manual pages and completion.
func (a *App) Commands() *cobra.Command { return a.newRootCommand() }

// newRootCommand builds the tree of all commands.
func (a *App) newRootCommand() *cobra.Command {
	version := false
	root := &cobra.Command{
		Use:   "conch",
		Short: "A distributed lock and leader-election service",
		Long: `Locks are granted in request order. Each new holder gets a higher fencing token than the previous
holder, so the protected resource can reject writes from a stale holder.

Results go to standard output, and messages to standard error. Every flag has an environment variable,
such as CONCH_ENDPOINTS for --endpoints. If a flag's variable is not CONCH_ plus the flag's name, the
flag's help names the variable.

Write durations as 500ms, 30s, 1h30m or 2d, and separate list items with commas. To pass an argument
that starts with a dash, put "--" before it; negative numbers do not need this. "list" is an alias for
"ls".` + exitCodesHelp(),
		Example: `  conch dev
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
			if err := cmp.Or(checkLong(cmd), a.applyEnvironment(cmd)); err != nil {
				return err
			}
			a.quiet, _ = cmd.Flags().GetBool("quiet") // commands without --quiet get false
			if err := a.global.check(); err != nil {
				return err
			}
			if err := a.selectCell(cmd, args); err != nil {
				return err
			}
			a.defaultToLocalNode(cmd)
			a.warnOfMisspelledVariables(cmd.Root())
			return nil
		},
		RunE: runWithApp(func(ctx context.Context, a *App, _ []string) error {
			if version {
				return a.showVersion()
			}
			return a.printWelcome(ctx)
		}),
	}
	root.SetContext(context.WithValue(context.Background(), appKey{}, a))
	root.Flags().BoolVar(&version, "version", false, "print the version")
	a.global.register(root.PersistentFlags())
	addHelp(root)
	root.SetFlagErrorFunc(explainFlagError)
	root.AddGroup(
		&cobra.Group{ID: groupServer, Title: "Server:"},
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
		{groupServer, []*cobra.Command{devCommand(), serveCommand()}},
		{groupLocks, []*cobra.Command{lockCommand(), onceCommand(), cronCommand(), locksCommand(), tokenCommand(), fenceCommand()}},
		{groupElections, []*cobra.Command{electCommand(), electionsCommand()}},
		{groupData, []*cobra.Command{kvCommand(), sessionsCommand(), importCommand()}},
		{groupCluster, []*cobra.Command{
			statusCommand(), uiCommand(), membersCommand(), cellsCommand(), leaderCommand(), snapshotCommand(), settingsCommand(), hashCommand(),
		}},
		{groupSecurity, []*cobra.Command{authCommand(), auditCommand(), loginCommand(), logoutCommand(), certsCommand()}},
		{groupOther, []*cobra.Command{benchCommand(), versionCommand(), completionCommand()}},
	} {
		for _, c := range g.commands {
			c.GroupID = g.id
			root.AddCommand(c)
		}
	}
	addListAliases(root)
	visitFlags(root, describeVariable)
	visitFlags(root, a.installNormalizer)
	a.addCompletion(root)
	return root
}

// commandGroup returns a command that only contains subcommands.
func commandGroup(use, short, example string, below ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Example: example,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return usageErrorf("missing subcommand: %s", subcommandChoices(cmd))
		},
	}
	c.AddCommand(below...)
	return c
}

func subcommandNames(cmd *cobra.Command) []string {
	var out []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			out = append(out, c.Name())
		}
	}
	return out
}

// exactArgs returns an argument check that requires exactly the named arguments.
func exactArgs(what ...string) cobra.PositionalArgs {
	return rangeArgs(len(what), what...)
}

// rangeArgs returns an argument check that accepts the named arguments, of which the first minArgs are required.
func rangeArgs(minArgs int, what ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return usageErrorf("%s is missing", what[len(args)])
		case len(args) > len(what):
			return usageErrorf("unexpected argument %q", args[len(what)])
		}
		return nil
	}
}
