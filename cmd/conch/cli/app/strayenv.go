package app

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/pgfence"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/cmd/conch/supervisor"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// This file reports the environment variables that look like settings, but configure nothing.

// minSuggestedNameLength is the minimum length, after CONCH_, of a variable name that is suggested for a typo. Variables that
// resemble shorter names often belong to other programs: Kubernetes sets CONCH_PORT for a service called conch.
const minSuggestedNameLength = 6

// KnownVariables lists the environment variables that conch reads or sets.
type KnownVariables []string

// ChildVariables returns the variables in which conch describes a lock, a job or an event to the command that it runs.
func ChildVariables() []string {
	return slices.Concat(run.Variables(), EventVariables(),
		[]string{run.OuterVariable, run.UnderVariable, run.ShardVariable, run.ShardCountVariable, JobVariable, JobStateVariable})
}

// ListVariables returns the variables of all commands.
func ListVariables(root *cobra.Command) KnownVariables {
	known := slices.Concat(ChildVariables(), pgfence.Variables(),
		[]string{tlsKeyVariable, clusterurl.Variable, SecretVariable, supervisor.Variable})
	VisitFlags(root, func(f *pflag.Flag) {
		if name := EnvVarName(f); name != "" {
			known = append(known, name)
		}
	})
	return known
}

// CheckSpelling returns an error for an unknown CONCH_ variable whose name is close to a known variable.
func (known KnownVariables) CheckSpelling(name string) error {
	if !strings.HasPrefix(name, variablePrefix) || slices.Contains(known, name) {
		return nil
	}
	typos := 1 + (len(name)-len(variablePrefix))/10 // longer names may have more typos
	for _, meant := range known {
		if len(meant) >= len(variablePrefix)+minSuggestedNameLength && config.EditDistance(name, meant) <= typos {
			return fmt.Errorf("%s has no effect: did you mean %s?", name, meant)
		}
	}
	return nil
}

// CheckStrayVariables reports the variables that no command reads. If such a variable has the name of one of cmd's flags, the user
// expects it to set that flag. Without the flag's value, such as a prefix, the command could change more than the user wants, so it
// fails. A switch only gets a warning, because the switches that make a command safer have variables.
func CheckStrayVariables(a *App, cmd *cobra.Command) error {
	known := ListVariables(cmd.Root())
	for _, entry := range a.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, variablePrefix) || slices.Contains(known, name) {
			continue
		}
		err := known.CheckSpelling(name)
		f := cmd.Flags().Lookup(strings.ToLower(strings.ReplaceAll(name[len(variablePrefix):], "_", "-")))
		if f != nil && EnvVarName(f) == "" && f.Name != "help" && f.Name != LongFlag && f.Name != "version" {
			err = RejectVariable(a, cmd, f.Name)
			if err != nil && f.Value.Type() != "bool" {
				return err
			}
		}
		if err != nil {
			Warn(a, "%v", err)
		}
	}
	return nil
}

// IgnoredVariable returns the value of the variable that has the name of a flag, but does not set it. It returns "" if the variable
// makes no difference: the flag is on the command line, or the value is the flag's default.
func IgnoredVariable(a *App, cmd *cobra.Command, flag string) string {
	f := cmd.Flags().Lookup(flag)
	value, _ := a.Getenv(usualVariable(flag))
	value = config.TrimQuotes(strings.TrimSpace(value))
	if f.Changed || value == f.DefValue {
		return ""
	}
	return value
}

// RejectVariable returns a usage error if a flag has an [IgnoredVariable]. A command calls it for the variable of another command
// where doing without the flag would be unsafe.
func RejectVariable(a *App, cmd *cobra.Command, flag string) error {
	if IgnoredVariable(a, cmd, flag) == "" {
		return nil
	}
	return UsageErrorf("%s does not set --%s of this command: pass the flag, or unset the variable", usualVariable(flag), flag)
}
