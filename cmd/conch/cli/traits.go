package cli

import (
	"strconv"

	"github.com/spf13/cobra"
)

// traits are the properties that a command declares about itself, in the Annotations of its [cobra.Command].
type traits struct {
	// scope says how the command treats the selected cell. The default is the scope of the parent command, or else scopeCell.
	scope cellScope
	// firstArg says which names shell completion offers for the first argument. The default is none.
	firstArg nameKind
	// runsProgram is set if the command runs another program, given after --. Such a command has exactly one argument of its own.
	runsProgram bool
}

// nameKind says what an argument names.
type nameKind string

// These are the kinds of names that shell completion can list.
const (
	lockName     nameKind = "lock"
	electionName nameKind = "election"
	jobName      nameKind = "job"
	keyName      nameKind = "key"
	nodeName     nameKind = "node"
)

// These are the keys under which a command's annotations hold its traits.
const (
	scopeAnnotation       = "conch.scope"
	firstArgAnnotation    = "conch.first-arg"
	runsProgramAnnotation = "conch.runs-program"
)

// annotations encodes the traits for the field Annotations of a command.
func (t traits) annotations() map[string]string {
	return map[string]string{
		scopeAnnotation:       string(t.scope),
		firstArgAnnotation:    string(t.firstArg),
		runsProgramAnnotation: strconv.FormatBool(t.runsProgram),
	}
}

// withScope declares the scope of a group of commands, and returns the group.
func withScope(scope cellScope, group *cobra.Command) *cobra.Command {
	group.Annotations = traits{scope: scope}.annotations()
	return group
}

// scopeOf returns the scope that a command declares or inherits.
func scopeOf(cmd *cobra.Command) cellScope {
	if cmd.Name() == "help" { // cobra creates this command, so it has no traits
		return scopeNone
	}
	for ; cmd != nil; cmd = cmd.Parent() {
		if scope := cmd.Annotations[scopeAnnotation]; scope != "" {
			return cellScope(scope)
		}
	}
	return scopeCell
}

// firstArgOf returns the kind of name that a command declares for its first argument, or "".
func firstArgOf(cmd *cobra.Command) nameKind { return nameKind(cmd.Annotations[firstArgAnnotation]) }

// takesCommand reports whether cmd declares that it runs another program.
func takesCommand(cmd *cobra.Command) bool { return cmd.Annotations[runsProgramAnnotation] == "true" }
