// Package commandlist lists the commands and flags of conch in a form that can be compared between versions.
//
// This file is also compiled into the released binaries, so it must not import another package of this module.
package commandlist

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Lines returns one line for each command, alias, flag and shorthand. Hidden commands always count, because the manual shows them.
// Hidden flags count only if withHiddenFlags is set.
func Lines(c *cobra.Command, withHiddenFlags bool) []string {
	path := c.CommandPath()
	lines := []string{path}
	for _, alias := range c.Aliases {
		lines = append(lines, path+" or "+alias)
	}
	c.InitDefaultHelpFlag()
	c.InheritedFlags() // merges the inherited flags into Flags
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden && !withHiddenFlags {
			return
		}
		lines = append(lines, fmt.Sprintf("%s --%s %s, default %q, alone %q, variable %q",
			path, f.Name, f.Value.Type(), f.DefValue, f.NoOptDefVal, f.Annotations["conch.env"]))
		if f.Shorthand != "" {
			lines = append(lines, fmt.Sprintf("%s -%s for --%s", path, f.Shorthand, f.Name))
		}
	})
	for _, sub := range c.Commands() {
		lines = append(lines, Lines(sub, withHiddenFlags)...)
	}
	return lines
}
