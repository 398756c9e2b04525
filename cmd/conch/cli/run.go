package cli

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/jobs"
	"github.com/conch-lock/conch/cmd/conch/cli/locking"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/run"
)

// CommandLine is the conch command line. Callers may replace the streams of its App before they call Run.
type CommandLine struct{ *app.App }

// New returns the command line on the streams and the environment of the process.
func New() CommandLine {
	a := app.New()
	a.Version = Release
	return CommandLine{a}
}

// Run runs the command line args, without the program's name, and returns the exit code.
func (c CommandLine) Run(args []string) int { return runCommandLine(c.App, args) }

// Commands returns the tree of all commands, for manual pages and completion.
func (c CommandLine) Commands() *cobra.Command {
	root := newRootCommand(c.App)
	inheritGlobalFlags(root)
	return root
}

// inheritGlobalFlags adds the global flags to the flags of cmd and of all commands below it. cobra does so only for the command that runs.
func inheritGlobalFlags(cmd *cobra.Command) {
	cmd.InheritedFlags()
	for _, c := range cmd.Commands() {
		inheritGlobalFlags(c)
	}
}

// supervisesPrograms reports whether args select a command that starts and stops other programs.
func supervisesPrograms(root *cobra.Command, args []string) bool {
	cmd, _, err := root.Find(args)
	return err == nil && (app.TakesCommand(cmd) || cmd.Name() == "cron")
}

// runCommandLine parses args, runs the selected command with a, prints its error, and returns the exit code.
func runCommandLine(a *app.App, args []string) int {
	root := newRootCommand(a)
	if len(args) > 0 && args[0] == run.HandoverCommand {
		root.AddCommand(locking.HandoverCommand())
	}
	cmd, err := jobs.ResolveOnceJobName(root, args)
	selected, ownArgs, _ := root.Find(args) // cobra reports an unknown command later
	err = cmp.Or(app.CheckSecretFileArgs(args), app.CheckClusterSecretArgs(selected, ownArgs), err)
	root.SetArgs(protectNegativeNumbers(root, args))
	log := &app.LogWriter{To: a.Err}
	if supervisesPrograms(root, args) {
		a.Err = log
	}
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	if err == nil {
		cmd, err = checkAmbiguousArgs(root, args)
	}
	if err == nil {
		cmd, err = root.ExecuteC()
	}
	var s *run.Status
	if err != nil && !errors.As(err, &s) && app.ExitCodeOf(err) == app.ExitFailed && a.Cmd == nil {
		// Errors from cobra itself, such as an unknown command or flag, are usage errors.
		err = app.UsageErrorf("%v", err)
	}
	value, _ := a.Getenv("CONCH_OUTPUT")
	if a.Cmd == nil && !root.PersistentFlags().Changed("output") && strings.EqualFold(config.TrimQuotes(value), "json") {
		a.Global.Output = "json" // the environment had not been read yet
	}
	if err != nil {
		app.IgnoreSIGPIPE() // keep the exit code even if standard error is a closed pipe
	}
	a.PrintError(err, cmd.CommandPath())
	a.FinishSSORenewals()
	app.RemoveTokenFile(a)
	log.Flush()
	if errors.As(err, &s) && s.Signal != 0 && a.ExitBySignal != nil {
		a.ExitBySignal(s.Signal)
	}
	return app.ExitCodeOf(err)
}
