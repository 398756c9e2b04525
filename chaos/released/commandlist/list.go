// Package commandlist lists the commands and flags of conch in a form that can be compared between versions.
//
// This file is also compiled into the released binaries, so it must not import another package of this module.
package commandlist

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Lines returns one line for each command, alias, flag and shorthand that a script can rely on. Hidden flags count,
// because a renamed flag keeps its former name as a hidden alias.
func Lines(c *cobra.Command) []string {
	path := c.CommandPath()
	lines := []string{path}
	for _, alias := range c.Aliases {
		lines = append(lines, path+" or "+alias)
	}
	c.InitDefaultHelpFlag()
	c.InheritedFlags() // merges the inherited flags into Flags
	c.Flags().VisitAll(func(f *pflag.Flag) {
		lines = append(lines, fmt.Sprintf("%s --%s %s, default %q, alone %q, variable %q",
			path, f.Name, f.Value.Type(), f.DefValue, f.NoOptDefVal, f.Annotations["conch.env"]))
		if f.Shorthand != "" {
			lines = append(lines, fmt.Sprintf("%s -%s for --%s", path, f.Shorthand, f.Name))
		}
	})
	for _, sub := range c.Commands() {
		lines = append(lines, Lines(sub)...)
	}
	return lines
}
