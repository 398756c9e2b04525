package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	// longFlag adds the explanation and all global flags to a help.
	longFlag = "long"
	// helpWidth is where the descriptions of flags are wrapped.
	helpWidth = 120
)

// addHelp has all commands print their help with writeHelp.
func addHelp(root *cobra.Command) {
	root.PersistentFlags().Bool(longFlag, false, "with --help: show the full description and all global flags")
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		writeHelp(c.OutOrStdout(), c, root.PersistentFlags().Lookup(longFlag).Value.String() == "true")
	})
}

// checkLong refuses --long where no help is printed, since it would have no effect.
func checkLong(cmd *cobra.Command) error {
	if cmd.Flags().Changed(longFlag) && cmd.Name() != "help" {
		return usage("--long requires --help: %s --help --long", cmd.CommandPath())
	}
	return nil
}

// writeHelp prints what a command does, its usage, examples, commands and flags. With long the explanation follows.
func writeHelp(out io.Writer, c *cobra.Command, long bool) {
	section := func(heading, text string) {
		if text = strings.TrimRight(text, "\n"); text != "" {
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
	if c.GroupID == groupServer { // a server connects to no endpoints
		names = []string{"cacert", "cert", "key", "output"}
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range names {
		flags.AddFlag(c.Root().PersistentFlags().Lookup(name))
	}
	return flags
}

func usageLines(c *cobra.Command) (lines string) {
	if !c.HasAvailableSubCommands() || takesCommand(c) {
		lines = "  " + c.UseLine() + "\n"
	}
	if c.HasAvailableSubCommands() {
		lines += "  " + c.CommandPath() + " COMMAND [--help]\n"
	}
	return lines
}

// commandLines lists the commands of a group below c.
func commandLines(c *cobra.Command, group string) (lines string) {
	for _, below := range c.Commands() {
		if below.GroupID == group && below.IsAvailableCommand() {
			lines += fmt.Sprintf("  %-*s %s\n", below.NamePadding(), below.Name(), below.Short)
		}
	}
	return lines
}

// shownValue hides the type of a value from the flag package, which would add "[=true|false]" to a switch.
type shownValue struct{ pflag.Value }

// flagLines lists flags, without those of the help itself and without defaults that mean nothing.
func flagLines(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" || f.Name == longFlag {
			return
		}
		plain := *f
		plain.Value = shownValue{f.Value}
		if plain.DefValue = strings.Trim(f.DefValue, "[]"); plain.DefValue == "0s" {
			plain.DefValue = ""
		}
		shown.AddFlag(&plain)
	})
	return shown.FlagUsagesWrapped(helpWidth)
}
