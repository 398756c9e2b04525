package app

import (
	"strconv"

	"github.com/spf13/cobra"
)

// Traits are the properties that a command declares about itself, in the Annotations of its [cobra.Command].
type Traits struct {
	// Scope says how the command treats the selected cell. The default is the scope of the parent command, or else ScopeCell.
	Scope CellScope
	// FirstArg says which names shell completion offers for the first argument. The default is none.
	FirstArg NameKind
	// RunsProgram is set if the command runs another program, given after --. Its only own argument is FirstArg, if that is set.
	RunsProgram bool
}

// NameKind says what an argument names.
type NameKind string

// These are the kinds of names that shell completion can list.
const (
	LockName     NameKind = "lock"
	ElectionName NameKind = "election"
	JobName      NameKind = "job"
	KeyName      NameKind = "key"
	NodeName     NameKind = "node"
)

// These are the keys under which a command's annotations hold its traits.
const (
	scopeAnnotation       = "conch.scope"
	firstArgAnnotation    = "conch.first-arg"
	runsProgramAnnotation = "conch.runs-program"
)

// Annotations encodes the traits for the field Annotations of a command.
func (t Traits) Annotations() map[string]string {
	return map[string]string{
		scopeAnnotation:       string(t.Scope),
		firstArgAnnotation:    string(t.FirstArg),
		runsProgramAnnotation: strconv.FormatBool(t.RunsProgram),
	}
}

// WithScope declares the scope of a group of commands, and returns the group.
func WithScope(scope CellScope, group *cobra.Command) *cobra.Command {
	group.Annotations = Traits{Scope: scope}.Annotations()
	return group
}

// ScopeOf returns the scope that a command declares or inherits.
func ScopeOf(cmd *cobra.Command) CellScope {
	if cmd.Name() == "help" { // cobra creates this command, so it has no traits
		return ScopeNone
	}
	for ; cmd != nil; cmd = cmd.Parent() {
		if scope := cmd.Annotations[scopeAnnotation]; scope != "" {
			return CellScope(scope)
		}
	}
	return ScopeCell
}

// FirstArgOf returns the kind of name that a command declares for its first argument, or "".
func FirstArgOf(cmd *cobra.Command) NameKind { return NameKind(cmd.Annotations[firstArgAnnotation]) }

// TakesCommand reports whether cmd declares that it runs another program.
func TakesCommand(cmd *cobra.Command) bool { return cmd.Annotations[runsProgramAnnotation] == "true" }
