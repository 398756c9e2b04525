package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"
)

// groups of commands in the help of the root.
const (
	groupServer    = "server"
	groupLocks     = "locks"
	groupElections = "elections"
	groupCluster   = "cluster"
	groupOther     = "other"
)

// Commands returns the tree of all commands, for manual pages and completion.
func (a *App) Commands() *cobra.Command { return a.root() }

// root makes the tree of all commands.
func (a *App) root() *cobra.Command {
	version := false
	root := &cobra.Command{
		Use:   "conch",
		Short: "A distributed lock service: server and command line",
		Long: `Conch is a distributed lock and leader-election service. Claims are granted in order,
and every grant has a higher token, by which a resource rejects stale writers.

Results are on standard output, messages on standard error. Every flag has an
environment variable: CONCH_ and its name in capitals, unless its help says otherwise.

A duration is like 500ms, 30s, 1h30m or 2d. Lists have commas between their values. A word
that begins with - is not taken for a flag when it follows --, or when it is a number.

Exit status: 0 done; 1 refused or failed; 64 wrong usage; 69 no cluster; 70 the
lock or the leadership was lost while the command ran; 75 not acquired. A command
that ran under a lock or as a leader has its own status passed on.`,
		Example: `  conch dev
  conch lock backup -- ./backup.sh
  conch elect primary -- ./serve
  conch locks ls`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Name() == cobra.ShellCompRequestCmd {
				return nil // the flags are those of the command that is being typed
			}
			if err := cmp.Or(checkLong(cmd), a.fromEnvironment(cmd)); err != nil {
				return err
			}
			a.quiet, _ = cmd.Flags().GetBool("quiet") // false where there is no such flag
			if err := a.global.check(); err != nil {
				return err
			}
			a.stayHere(cmd)
			a.warnOfVariables(cmd.Root())
			return nil
		},
		RunE: action(func(ctx context.Context, a *App, _ []string) error {
			if version {
				return a.showVersion()
			}
			return a.welcome(ctx)
		}),
	}
	root.SetContext(context.WithValue(context.Background(), appKey{}, a))
	root.Flags().BoolVar(&version, "version", false, "print the version of this program")
	a.global.add(root.PersistentFlags())
	addHelp(root)
	root.SetFlagErrorFunc(wrongFlag)
	root.AddGroup(
		&cobra.Group{ID: groupServer, Title: "Server:"},
		&cobra.Group{ID: groupLocks, Title: "Locks:"},
		&cobra.Group{ID: groupElections, Title: "Elections:"},
		&cobra.Group{ID: groupCluster, Title: "Sessions, keys, cluster:"},
		&cobra.Group{ID: groupOther, Title: "Other:"},
	)
	root.SetHelpCommandGroupID(groupOther)
	for _, g := range []struct {
		id       string
		commands []*cobra.Command
	}{
		{groupServer, []*cobra.Command{devCommand(), serveCommand()}},
		{groupLocks, []*cobra.Command{lockCommand(), onceCommand(), locksCommand(), tokenCommand()}},
		{groupElections, []*cobra.Command{electCommand(), electionsCommand()}},
		{groupCluster, []*cobra.Command{
			sessionsCommand(), kvCommand(), statusCommand(), uiCommand(), membersCommand(), cellsCommand(), leaderCommand(), snapshotCommand(), importCommand(), settingsCommand(), authCommand(), auditCommand(), loginCommand(), logoutCommand(), certsCommand(), hashCommand(), benchCommand(),
		}},
		{groupOther, []*cobra.Command{versionCommand(), completionCommand()}},
	} {
		for _, c := range g.commands {
			c.GroupID = g.id
			root.AddCommand(c)
		}
	}
	visitFlags(root, describeVariable)
	visitFlags(root, a.readAsTyped)
	a.addCompletion(root)
	return root
}

// group makes a command that only has commands below it.
func group(use, short, example string, below ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Example: example,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return usage("%s: one of %s is needed", cmd.Name(), strings.Join(names(cmd), ", "))
		},
	}
	c.AddCommand(below...)
	return c
}

func names(cmd *cobra.Command) []string {
	var out []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			out = append(out, c.Name())
		}
	}
	return out
}

// exactly refuses any other number of arguments and says what they are.
func exactly(what ...string) cobra.PositionalArgs {
	return between(len(what), what...)
}

// between allows the first least of what and no more than all.
func between(least int, what ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usage("%s is missing", what[len(args)])
		case len(args) > len(what):
			return usage("%q is one argument too many", args[len(what)])
		}
		return nil
	}
}
