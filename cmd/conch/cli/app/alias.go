package app

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// aliasAnnotation marks the former name of a renamed flag, and holds the current name.
const aliasAnnotation = "conch.alias"

// HideAlias marks the flag former as a hidden alias of the flag current. The alias is a flag of its own, so it keeps its
// environment variable and its key in the configuration file.
func HideAlias(flags *pflag.FlagSet, former, current string) {
	f := flags.Lookup(former)
	f.Hidden = true
	annotate(f, aliasAnnotation, current)
}

// EffectiveFlag returns the flag called name, or its alias if the alias was set in a place of higher precedence.
// It returns nil if cmd has no such flag.
func EffectiveFlag(cmd *cobra.Command, name string) *pflag.Flag {
	effective := cmd.Flags().Lookup(name)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains(f.Annotations[aliasAnnotation], name) && flagSourceRank(cmd, f) > flagSourceRank(cmd, effective) {
			effective = f
		}
	})
	return effective
}

// flagSourceRank ranks where a flag got its value: the command line, the environment, the configuration file, or its default.
func flagSourceRank(cmd *cobra.Command, f *pflag.Flag) int {
	switch {
	case IsOnCommandLine(cmd, f.Name):
		return 3
	case f.Changed:
		return 2
	case IsFlagSet(cmd, f.Name):
		return 1
	}
	return 0
}
