package app

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// MaxEchoedCommandBytes limits the length of a command line that an error message quotes.
const MaxEchoedCommandBytes = 400

// PositionalIndexes returns the indexes of the positional arguments in args. It stops at -- or at the first unknown flag.
func PositionalIndexes(cmd *cobra.Command, args []string) []int {
	cmd.InitDefaultHelpFlag()
	cmd.InheritedFlags() // this call merges the inherited flags into cmd.Flags
	flags, words := cmd.Flags(), []int(nil)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--":
			return words
		case len(arg) < 2 || arg[0] != '-' || IsNegativeNumber(arg):
			words = append(words, i)
		default:
			known, awaitsValue := classifyFlag(flags, arg)
			if !known {
				return words
			}
			if awaitsValue {
				i++
			}
		}
	}
	return words
}

// IsNegativeNumber reports whether arg starts with a negative number, which no flag name does.
func IsNegativeNumber(arg string) bool {
	digits, negative := strings.CutPrefix(arg, "-")
	digits = strings.TrimPrefix(digits, ".")
	return negative && digits != "" && digits[0] >= '0' && digits[0] <= '9'
}

// classifyFlag reports whether arg consists only of known flags, and whether the next argument is the value of its last flag.
func classifyFlag(flags *pflag.FlagSet, arg string) (known, awaitsValue bool) {
	if long, ok := strings.CutPrefix(arg, "--"); ok {
		name, _, valued := strings.Cut(long, "=")
		f := flags.Lookup(name)
		return f != nil, f != nil && !valued && f.NoOptDefVal == ""
	}
	for i := 1; i < len(arg); i++ {
		f := flags.ShorthandLookup(arg[i : i+1])
		if f == nil {
			return false, false
		}
		if f.NoOptDefVal == "" { // the rest of the argument is this flag's value
			return true, i == len(arg)-1
		}
		if i+1 < len(arg) && arg[i+1] == '=' {
			break
		}
	}
	return true, false
}

// flockFlags maps the flags of flock(1) to the equivalent flags of conch.
var flockFlags = map[string]string{"n": "try", "nb": "try", "nonblock": "try", "w": "wait", "s": "shared"}

// ExplainFlagError turns a flag error into a usage error. For an unknown flag, it suggests the flag that was probably meant.
func ExplainFlagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return UsageErrorf("%v", err)
	}
	if flag := cmd.Flags().Lookup(flockFlags[unknown.GetSpecifiedName()]); flag != nil && TakesCommand(cmd) {
		return UsageErrorf("%v: did you mean --%s?", err, flag.Name)
	}
	if unknown.GetSpecifiedShortnames() == "" {
		var known []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				known = append(known, f.Name)
			}
		})
		if near := config.ClosestMatches(unknown.GetSpecifiedName(), known); len(near) > 0 {
			return UsageErrorf("%v: did you mean --%s?", err, strings.Join(near, " or --"))
		}
	}
	switch {
	case TakesCommand(cmd):
		return UsageErrorf("%v; put the command and its flags after --", err)
	case strings.Contains(cmd.Use, " "):
		return UsageErrorf("%v; put an argument that starts with - after --", err)
	}
	return UsageErrorf("%v", err)
}

// ShellQuote repeats arguments that the user has typed, with shell quoting, and truncates a long line.
func ShellQuote(args []string) string {
	var b strings.Builder
	for i, arg := range args {
		if i > 0 {
			b.WriteByte(' ')
		}
		if b.Len()+len(arg) > MaxEchoedCommandBytes {
			b.WriteString("…")
			break
		}
		b.WriteString(shellcmd.Quote(arg))
	}
	return b.String()
}
