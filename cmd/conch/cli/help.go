package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// addHelp has all commands print their help with writeHelp.
func addHelp(root *cobra.Command) {
	root.PersistentFlags().Bool(app.LongFlag, false, "with --help: show the full description and all global flags")
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		writeHelp(c.OutOrStdout(), c, root.PersistentFlags().Lookup(app.LongFlag).Value.String() == "true")
	})
}

// checkLong rejects --long without --help, where the flag would have no effect.
func checkLong(cmd *cobra.Command) error {
	if cmd.Flags().Changed(app.LongFlag) && cmd.Name() != "help" {
		return app.UsageErrorf("--long requires --help: %s --help --long", cmd.CommandPath())
	}
	return nil
}

// writeHelp prints a command's summary, usage, examples, subcommands and flags. With long, it adds the full description.
func writeHelp(out io.Writer, c *cobra.Command, long bool) {
	inheritGlobalFlags(c)
	section := func(heading, text string) {
		text = strings.TrimRight(text, "\n")
		if text != "" {
			fmt.Fprintf(out, "\n%s\n%s\n", heading, text)
		}
	}
	fmt.Fprintf(out, "%s.\n", c.Short)
	section("Usage:", usageLines(c))
	section("Examples:", c.Example)
	for _, g := range c.Groups() {
		section(g.Title, commandLines(c, g.ID))
	}
	section("Commands:", commandLines(c, ""))
	section("Flags:", flagLines(c.LocalNonPersistentFlags()))
	if !long {
		section("Global flags:", flagLines(commonFlags(c)))
		more := "all global flags"
		if c.Long != "" {
			more = "the full description and " + more
		}
		fmt.Fprintf(out, "\nRun %s --help --long for %s.\n", c.CommandPath(), more)
		return
	}
	section("Global flags:", flagLines(c.Root().PersistentFlags()))
	if c.Long != "" {
		fmt.Fprintf(out, "\n%s\n", c.Long)
	}
}

// commonFlags returns the global flags that the short help of c shows.
func commonFlags(c *cobra.Command) *pflag.FlagSet {
	names := []string{"endpoints", "output"}
	if app.ScopeOf(c) == app.ScopeServer { // a server connects to no endpoints
		names = []string{"cacert", "cert", "key", "output"}
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range names {
		flags.AddFlag(c.Root().PersistentFlags().Lookup(name))
	}
	return flags
}

func usageLines(c *cobra.Command) (lines string) {
	if !c.HasAvailableSubCommands() || app.TakesCommand(c) {
		lines = "  " + c.UseLine() + "\n"
	}
	if c.HasAvailableSubCommands() {
		lines += "  " + c.CommandPath() + " COMMAND [--help]\n"
	}
	return lines
}

// commandLines formats the subcommands of c that belong to a help group.
func commandLines(c *cobra.Command, group string) (lines string) {
	for _, below := range c.Commands() {
		if below.GroupID == group && below.IsAvailableCommand() {
			lines += fmt.Sprintf("  %-*s %s\n", below.NamePadding(), below.Name(), below.Short)
		}
	}
	return lines
}

// untypedFlagValue hides a value's concrete type from pflag, which would otherwise print "[=true|false]" after a boolean flag.
type untypedFlagValue struct{ pflag.Value }

// flagLines formats flags for the help. It omits --help, --long and empty default values.
func flagLines(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" || f.Name == app.LongFlag {
			return
		}
		plain := *f
		plain.Value = untypedFlagValue{f.Value}
		plain.DefValue = strings.Trim(f.DefValue, "[]")
		if plain.DefValue == "0s" {
			plain.DefValue = ""
		}
		shown.AddFlag(&plain)
	})
	return shown.FlagUsagesWrapped(app.HelpWidth)
}
