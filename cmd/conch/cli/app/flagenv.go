package app

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// variablePrefix is the prefix of all environment variables that conch reads.
const variablePrefix = "CONCH_"

// envAnnotation holds the name of a flag's environment variable. A flag has no variable unless it declares one: an operator's commands
// run in the environment of a node or of a job, whose settings must not become their arguments.
const envAnnotation = "conch.env"

// EnvVarName returns the name of a flag's environment variable, or "" if the flag has none.
func EnvVarName(f *pflag.Flag) string {
	if named := f.Annotations[envAnnotation]; len(named) == 1 {
		return named[0]
	}
	return ""
}

// usualVariable returns CONCH_ plus the name of a flag or setting.
func usualVariable(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// SetEnvVarName gives a flag the environment variable env, and names the variable in the flag's help.
func SetEnvVarName(flags *pflag.FlagSet, flag, env string) {
	f := flags.Lookup(flag)
	annotate(f, envAnnotation, env)
	f.Usage += " [" + env + "]"
}

// DeclareVariables calls [SetEnvVarName] with the usual variable of each named flag.
func DeclareVariables(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		SetEnvVarName(flags, name, usualVariable(name))
	}
}

// NoVariableNote ends the help of a flag that [DeclareAllVariables] has left out.
const NoVariableNote = " [no variable]"

// DeclareAllVariables gives the usual variable to each flag that has none yet, except for the named flags. It is for the commands whose
// flags are settings, which the top-level help lists.
func DeclareAllVariables(flags *pflag.FlagSet, except ...string) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch {
		case slices.Contains(except, f.Name):
			f.Usage += NoVariableNote
		case EnvVarName(f) == "":
			annotate(f, envAnnotation, usualVariable(f.Name))
		}
	})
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
	return a.Getenv(EnvVarName(f))
}

// ApplyEnvironment sets the flags that are not on the command line from their environment variables, and from CONCH_URL.
func (a *App) ApplyEnvironment(cmd *cobra.Command) error {
	var wrong error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || wrong != nil || EnvVarName(f) == "" {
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

// VisitFlags calls f at least once with each flag of cmd and of all commands below it. It avoids cobra's LocalFlags, which would copy
// the global flags into every command at every start.
func VisitFlags(cmd *cobra.Command, f func(*pflag.Flag)) {
	cmd.Flags().VisitAll(f)
	cmd.PersistentFlags().VisitAll(f)
	for _, c := range cmd.Commands() {
		VisitFlags(c, f)
	}
}
