package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
)

// maxEchoedCommandBytes limits the length of a command line that an error message quotes.
const maxEchoedCommandBytes = 400

// checkAmbiguousArgs rejects a command line that cobra would misinterpret, and returns the command that the line selects. Cobra
// parses flags before positional arguments. Without --, "conch lock disk df -h" would therefore print conch's help, and a
// mistyped command would be reported as an unknown flag.
func checkAmbiguousArgs(root *cobra.Command, args []string) (*cobra.Command, error) {
	if len(args) > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		return root, nil // during shell completion, the command line is still incomplete
	}
	root.InitDefaultHelpCmd()
	cmd, rest, _ := root.Find(args)
	if cmd.Name() == "help" && cmd.Parent() == root {
		cmd, rest, _ = root.Find(rest)
	}
	words, most := positionalIndexes(cmd, rest), 0
	if takesCommand(cmd) {
		most = 1
	}
	if len(words) <= most || !cmd.HasSubCommands() && !takesCommand(cmd) {
		return cmd, nil
	}
	own, wrong := rest[:words[most]], rest[words[most]:]
	_ = cmd.ParseFlags(own) // parse --output, which selects the format of the error
	if cmd.HasSubCommands() && !takesCommand(cmd) {
		return cmd, unknownCommand(cmd, wrong[0])
	}
	if flag := cmd.Flags().Lookup("cron"); flag != nil && isUnquotedCron(flag.Value.String()) {
		return cmd, unquotedCronError(flag.Value.String())
	}
	if err := checkMisplacedVerb(cmd, rest[words[0]], wrong, slices.ContainsFunc(rest, isScheduleFlag)); err != nil {
		return cmd, err
	}
	own = slices.DeleteFunc(slices.Clone(own), func(w string) bool { return w == "-h" || w == "--help" })
	return cmd, usageErrorf("put -- before the command: %s %s -- %s", cmd.CommandPath(), shellQuote(own), shellQuote(wrong))
}

// positionalIndexes returns the indexes of the positional arguments in args. It stops at -- or at the first unknown flag.
func positionalIndexes(cmd *cobra.Command, args []string) []int {
	cmd.InitDefaultHelpFlag()
	cmd.InheritedFlags() // this call merges the inherited flags into cmd.Flags
	flags, words := cmd.Flags(), []int(nil)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--":
			return words
		case len(arg) < 2 || arg[0] != '-' || isNegativeNumber(arg):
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

// isNegativeNumber reports whether arg starts with a negative number, which no flag name does.
func isNegativeNumber(arg string) bool {
	digits, negative := strings.CutPrefix(arg, "-")
	digits = strings.TrimPrefix(digits, ".")
	return negative && digits != "" && digits[0] >= '0' && digits[0] <= '9'
}

// protectNegativeNumbers moves the positional arguments behind -- if one of them is a negative number, which cobra would parse
// as a flag.
func protectNegativeNumbers(root *cobra.Command, args []string) []string {
	cmd, rest, err := root.Find(args)
	if err != nil || takesCommand(cmd) || slices.Contains(rest, "--") || !slices.ContainsFunc(rest, isNegativeNumber) {
		return args
	}
	words, flags := []string(nil), strings.Fields(cmd.CommandPath())[1:]
	places := positionalIndexes(cmd, rest)
	for i, arg := range rest {
		if slices.Contains(places, i) {
			words = append(words, arg)
		} else {
			flags = append(flags, arg)
		}
	}
	return append(append(flags, "--"), words...)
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

// joinWithOr formats words as "a", "a or b" or "a, b or c".
func joinWithOr(words []string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// flockFlags maps the flags of flock(1) to the equivalent flags of conch.
var flockFlags = map[string]string{"n": "try", "nb": "try", "nonblock": "try", "w": "wait", "s": "shared"}

// explainFlagError turns a flag error into a usage error. For an unknown flag, it suggests the flag that was probably meant.
func explainFlagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return usageErrorf("%v", err)
	}
	if flag := cmd.Flags().Lookup(flockFlags[unknown.GetSpecifiedName()]); flag != nil && takesCommand(cmd) {
		return usageErrorf("%v: did you mean --%s?", err, flag.Name)
	}
	if unknown.GetSpecifiedShortnames() == "" {
		var known []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				known = append(known, f.Name)
			}
		})
		if near := config.ClosestMatches(unknown.GetSpecifiedName(), known); len(near) > 0 {
			return usageErrorf("%v: did you mean --%s?", err, strings.Join(near, " or --"))
		}
	}
	switch {
	case takesCommand(cmd):
		return usageErrorf("%v; put the command and its flags after --", err)
	case strings.Contains(cmd.Use, " "):
		return usageErrorf("%v; put an argument that starts with - after --", err)
	}
	return usageErrorf("%v", err)
}

// shellQuote joins args into a command line with shell quoting, and truncates a long line.
func shellQuote(args []string) string {
	var b strings.Builder
	for i, arg := range args {
		if i > 0 {
			b.WriteByte(' ')
		}
		if b.Len()+len(arg) > maxEchoedCommandBytes {
			b.WriteString("…")
			break
		}
		plain := arg != "" && !strings.ContainsFunc(arg, func(r rune) bool {
			return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=./:,@%^", r)
		})
		if plain {
			b.WriteString(arg)
		} else {
			fmt.Fprintf(&b, "'%s'", strings.ReplaceAll(arg, "'", `'\''`))
		}
	}
	return b.String()
}
