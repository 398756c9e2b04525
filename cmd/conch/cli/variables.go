package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/run"
)

// variablePrefix begins the name of each environment variable of conch.
const variablePrefix = "CONCH_"

// envOf is the environment variable of a flag.
func envOf(f *pflag.Flag) string {
	if named := f.Annotations[envAnnotation]; len(named) == 1 {
		return named[0]
	}
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
}

// envAnnotation names another variable than the usual one. A command that runs
// under a lock or as a leader has CONCH_TOKEN and CONCH_SESSION in its environment: they must
// not become flags of the conch commands that it runs.
const envAnnotation = "conch.env"

func setEnv(flags *pflag.FlagSet, flag, env string) {
	flags.Lookup(flag).Annotations = map[string][]string{envAnnotation: {env}}
}

// sourceAnnotation marks a flag that has its value from the environment or from the
// configuration file, and names that place for messages.
const sourceAnnotation = "conch.source"

func setSource(f *pflag.Flag, source string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[sourceAnnotation] = []string{source}
}

// given reports whether the command line, the environment or the configuration file has a flag.
func given(cmd *cobra.Command, flag string) bool {
	f := cmd.Flags().Lookup(flag)
	return f.Changed || f.Annotations[sourceAnnotation] != nil
}

// typed reports whether the command line itself has a flag.
func typed(cmd *cobra.Command, flag string) bool {
	f := cmd.Flags().Lookup(flag)
	return f.Changed && f.Annotations[sourceAnnotation] == nil
}

// variable looks up the environment variable of a flag.
func (a *App) variable(f *pflag.Flag) (value string, ok bool) {
	if f.Name == "key" {
		if value, ok := a.Getenv(tlsKeyVariable); ok {
			return value, true
		}
		if _, event := a.Getenv(eventVariable); event {
			return "", false
		}
	}
	return a.Getenv(envOf(f))
}

// fromEnvironment gives flags that are not on the command line the value of their variable.
func (a *App) fromEnvironment(cmd *cobra.Command) error {
	var wrong error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed || wrong != nil || f.Name == "help" || f.Name == longFlag || f.Name == "version" {
			return
		}
		value, ok := a.variable(f)
		value = strings.TrimSuffix(value, "\r") // of a file with the line ends of Windows
		if !ok || value == "" {
			return
		}
		parts := []string{value}
		if f.Value.Type() == "stringArray" { // a flag of this type is repeated instead
			var err error
			if parts, err = config.List(value); err != nil {
				wrong = usage("%s=%q: %v", envOf(f), value, err)
				return
			}
		}
		for _, part := range parts {
			if err := cmd.Flags().Set(f.Name, part); err != nil {
				wrong = usage("%s=%q: %v", envOf(f), value, err)
				return
			}
		}
		setSource(f, envOf(f))
	})
	return wrong
}

// visitFlags calls f with the flags of cmd and of all commands below it.
func visitFlags(cmd *cobra.Command, f func(*pflag.Flag)) {
	cmd.LocalFlags().VisitAll(f)
	for _, c := range cmd.Commands() {
		visitFlags(c, f)
	}
}

// describeVariable adds to the help of a flag a variable with an unusual name.
func describeVariable(f *pflag.Flag) {
	if f.Annotations[envAnnotation] != nil {
		f.Usage += " [" + envOf(f) + "]"
	}
}

// leastMistaken is how many letters the name of a variable has at least, after CONCH_, for
// which another one is taken. What resembles a shorter one is likely to be another program's:
// Kubernetes sets CONCH_PORT for a service that is called conch.
const leastMistaken = 6

// warnOfVariables names the variables that no command reads, but that are spelled nearly like
// one that some command does.
func (a *App) warnOfVariables(root *cobra.Command) {
	known := slices.Concat(run.Variables(), eventVariables(), []string{tlsKeyVariable, run.OuterVariable, run.UnderVariable})
	visitFlags(root, func(f *pflag.Flag) { known = append(known, envOf(f)) })
	for _, kv := range a.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(name, variablePrefix) || slices.Contains(known, name) {
			continue
		}
		typos := 1 + (len(name)-len(variablePrefix))/10 // that a person makes in a name of this length
		meant := slices.IndexFunc(known, func(k string) bool {
			return len(k) >= len(variablePrefix)+leastMistaken && config.Distance(name, k) <= typos
		})
		if meant >= 0 {
			a.say("%s has no effect: did you mean %s?", name, known[meant])
		}
	}
}
