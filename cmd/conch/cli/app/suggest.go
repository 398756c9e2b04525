package app

import (
	"strings"

	"github.com/spf13/cobra"
)

// PluralOf returns the command that manages what cmd acquires: locks for lock, and elections for elect. It returns nil for
// other commands.
func PluralOf(cmd *cobra.Command) *cobra.Command {
	for _, sibling := range cmd.Parent().Commands() {
		if sibling != cmd && strings.HasPrefix(sibling.Name(), cmd.Name()) {
			return sibling
		}
	}
	return nil
}

// SimilarPluralCommand returns the command that was probably meant when cmd, lock or elect, got word as its only argument:
// "conch locks ls" for "conch lock ls". It is empty for other words.
func SimilarPluralCommand(cmd *cobra.Command, word string) string {
	if plural := PluralOf(cmd); plural != nil {
		for _, c := range plural.Commands() {
			if c.Name() == word || c.HasAlias(word) {
				return c.CommandPath()
			}
		}
	}
	return ""
}
