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
	"github.com/conch-lock/conch/internal/clusterurl"
)

// variablePrefix is the prefix of all environment variables that conch reads.
const variablePrefix = "CONCH_"

// EnvVarName returns the name of a flag's environment variable.
func EnvVarName(f *pflag.Flag) string {
	if named := f.Annotations[envAnnotation]; len(named) == 1 {
		return named[0]
	}
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
}

// envAnnotation overrides the name of a flag's environment variable. Commands under a lock or leadership get CONCH_TOKEN and
// CONCH_SESSION, which must not set the --token and --session flags of nested conch commands.
const envAnnotation = "conch.env"

// SetEnvVarName declares the name of a flag's environment variable.
func SetEnvVarName(flags *pflag.FlagSet, flag, env string) {
	annotate(flags.Lookup(flag), envAnnotation, env)
}

// sourceAnnotation records the environment variable or configuration file that set a flag, for error messages.
const sourceAnnotation = "conch.source"

// SetSource records the environment variable or configuration file that set a flag.
func SetSource(f *pflag.Flag, source string) { annotate(f, sourceAnnotation, source) }

// flagSource returns the environment variable or configuration file that set a flag, or else the flag's name with its dashes.
func flagSource(f *pflag.Flag) string {
	if source := f.Annotations[sourceAnnotation]; source != nil {
		return source[0]
	}
	return "--" + f.Name
}

// annotate sets one annotation of a flag, and keeps the others.
func annotate(f *pflag.Flag, key, value string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[key] = []string{value}
}

// IsFlagSet reports whether a flag was set by the command line, the environment or the configuration file.
func IsFlagSet(cmd *cobra.Command, flag string) bool {
	f := cmd.Flags().Lookup(flag)
	return f.Changed || f.Annotations[sourceAnnotation] != nil
}

// IsOnCommandLine reports whether a flag was set on the command line itself.
func IsOnCommandLine(cmd *cobra.Command, flag string) bool {
	f := cmd.Flags().Lookup(flag)
	return f.Changed && f.Annotations[sourceAnnotation] == nil
}

// lookupFlagEnv looks up the environment variable of a flag.
func (a *App) lookupFlagEnv(f *pflag.Flag) (value string, ok bool) {
	if f.Name == "key" {
		if value, ok := a.Getenv(tlsKeyVariable); ok {
			return value, true
		}
		if _, event := a.Getenv(EventVariable); event {
			return "", false
		}
	}
	if EnvVarName(f) == run.UnderVariable && a.IsUnderVariableReplaced() {
		return "", false
	}
	return a.Getenv(EnvVarName(f))
}

// IsUnderVariableReplaced reports whether an enclosing conch command has set CONCH_UNDER for its own purpose. That value is no path for
// --under, and it replaces any path that the user had set.
func (a *App) IsUnderVariableReplaced() bool {
	value, _ := a.Getenv(run.UnderVariable)
	return run.DescribesEnclosingCommand(value)
}

// ApplyEnvironment sets the flags that are not on the command line from their environment variables, and from CONCH_URL.
func (a *App) ApplyEnvironment(cmd *cobra.Command) error {
	var wrong error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || wrong != nil || f.Name == "help" || f.Name == LongFlag || f.Name == "version" {
			return
		}
		value, ok := a.lookupFlagEnv(f)
		value = strings.TrimSuffix(value, "\r") // environment files written on Windows end their lines with CRLF
		if !ok || value == "" || (f.Name == "endpoints" && clusterurl.Is(value)) {
			return
		}
		parts := []string{value}
		if f.Value.Type() == "stringArray" { // this flag type is repeated instead of comma-separated, so split the value here
			var err error
			parts, err = config.SplitList(value)
			if err != nil {
				wrong = UsageErrorf("%s=%q: %v", EnvVarName(f), value, err)
				return
			}
		}
		for _, part := range parts {
			if err := cmd.Flags().Set(f.Name, part); err != nil {
				wrong = UsageErrorf("%s=%q: %v", EnvVarName(f), value, err)
				return
			}
		}
		SetSource(f, EnvVarName(f))
	})
	if wrong != nil {
		return wrong
	}
	return applyURL(a, cmd)
}

// VisitFlags calls f with the flags of cmd and of all commands below it.
func VisitFlags(cmd *cobra.Command, f func(*pflag.Flag)) {
	cmd.LocalFlags().VisitAll(f)
	for _, c := range cmd.Commands() {
		VisitFlags(c, f)
	}
}

// DescribeVariable appends the name of a flag's environment variable to its help, if the name is not the default.
func DescribeVariable(f *pflag.Flag) {
	if f.Annotations[envAnnotation] != nil {
		f.Usage += " [" + EnvVarName(f) + "]"
	}
}

// minSuggestedNameLength is the minimum length, after CONCH_, of a variable name that is suggested for a typo. Variables that
// resemble shorter names often belong to other programs: Kubernetes sets CONCH_PORT for a service called conch.
const minSuggestedNameLength = 6

// KnownVariables lists the environment variables that conch reads or sets.
type KnownVariables []string

// ListVariables returns the variables of all commands.
func ListVariables(root *cobra.Command) KnownVariables {
	known := slices.Concat(run.Variables(), pgfence.Variables(), EventVariables(),
		[]string{tlsKeyVariable, run.OuterVariable, run.UnderVariable, run.ShardVariable, run.ShardCountVariable},
		[]string{JobVariable, JobStateVariable, clusterurl.Variable, SecretVariable})
	VisitFlags(root, func(f *pflag.Flag) { known = append(known, EnvVarName(f)) })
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

// WarnOfMisspelledVariables checks the spelling of the variables in the environment.
func WarnOfMisspelledVariables(a *App, root *cobra.Command) {
	known := ListVariables(root)
	for _, kv := range a.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if err := known.CheckSpelling(name); err != nil {
			Warn(a, "%v", err)
		}
	}
}
