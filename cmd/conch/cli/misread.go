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

// maxShownWords bounds the command line that a message repeats.
const maxShownWords = 400

// misread refuses a command line that cobra would misunderstand, and returns the
// command that it is about. Cobra reads flags before it looks at the words: the
// flags of a command that follows without -- become conch's own, so that
// "conch lock disk df -h" would be a request for help, and those of a mistyped
// command are unknown.
func misread(root *cobra.Command, args []string) (*cobra.Command, error) {
	if len(args) > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		return root, nil // what is typed is not complete
	}
	root.InitDefaultHelpCmd()
	cmd, rest, _ := root.Find(args)
	if cmd.Name() == "help" && cmd.Parent() == root {
		cmd, rest, _ = root.Find(rest)
	}
	words, most := wordsOf(cmd, rest), 0
	if takesCommand(cmd) {
		most = 1
	}
	if len(words) <= most || !cmd.HasSubCommands() && !takesCommand(cmd) {
		return cmd, nil
	}
	own, wrong := rest[:words[most]], rest[words[most]:]
	_ = cmd.ParseFlags(own) // --output says how to complain
	if cmd.HasSubCommands() && !takesCommand(cmd) {
		return cmd, unknownCommand(cmd, wrong[0])
	}
	if err := misplacedVerb(cmd, rest[words[0]], wrong, slices.ContainsFunc(rest, isEveryFlag)); err != nil {
		return cmd, err
	}
	own = slices.DeleteFunc(slices.Clone(own), func(w string) bool { return w == "-h" || w == "--help" })
	return cmd, usage("put -- before the command: %s %s -- %s", cmd.CommandPath(), shellWords(own), shellWords(wrong))
}

// takesCommand reports whether cmd runs another program, which its usage shows
// after --. Such a command has one argument of its own.
func takesCommand(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, "-- CMD") }

// wordsOf returns the places in args of what is neither a flag of cmd nor the
// value of one, up to -- or to the first flag that cmd does not have.
func wordsOf(cmd *cobra.Command, args []string) []int {
	cmd.InitDefaultHelpFlag()
	cmd.InheritedFlags() // makes Flags have them, too
	flags, words := cmd.Flags(), []int(nil)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--":
			return words
		case len(arg) < 2 || arg[0] != '-' || isNumber(arg):
			words = append(words, i)
		default:
			known, awaitsValue := readFlag(flags, arg)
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

// isNumber reports whether arg is a negative number or begins with one. No flag does.
func isNumber(arg string) bool {
	digits, negative := strings.CutPrefix(arg, "-")
	digits = strings.TrimPrefix(digits, ".")
	return negative && digits != "" && digits[0] >= '0' && digits[0] <= '9'
}

// numbersLast returns args with the words of the command behind --, when one of them is
// a negative number: it would be taken for a flag.
func numbersLast(root *cobra.Command, args []string) []string {
	cmd, rest, err := root.Find(args)
	if err != nil || takesCommand(cmd) || slices.Contains(rest, "--") || !slices.ContainsFunc(rest, isNumber) {
		return args
	}
	words, flags := []string(nil), strings.Fields(cmd.CommandPath())[1:]
	places := wordsOf(cmd, rest)
	for i, arg := range rest {
		if slices.Contains(places, i) {
			words = append(words, arg)
		} else {
			flags = append(flags, arg)
		}
	}
	return append(append(flags, "--"), words...)
}

// readFlag reports whether arg has flags of the set alone, and whether the next
// argument is the value of the last one.
func readFlag(flags *pflag.FlagSet, arg string) (known, awaitsValue bool) {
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
		if f.NoOptDefVal == "" { // the rest is its value
			return true, i == len(arg)-1
		}
		if i+1 < len(arg) && arg[i+1] == '=' {
			break
		}
	}
	return true, false
}

// either is "a", "a or b" or "a, b or c".
func either(words []string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// flockFlags are flags of flock(1), and those of conch that do the same.
var flockFlags = map[string]string{"n": "try", "nb": "try", "nonblock": "try", "w": "wait", "s": "shared"}

// wrongFlag adds to the complaint about an unknown flag what was meant.
func wrongFlag(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return usage("%v", err)
	}
	if flag := cmd.Flags().Lookup(flockFlags[unknown.GetSpecifiedName()]); flag != nil && takesCommand(cmd) {
		return usage("%v: did you mean --%s?", err, flag.Name)
	}
	if unknown.GetSpecifiedShortnames() == "" {
		var known []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				known = append(known, f.Name)
			}
		})
		if near := config.Nearest(unknown.GetSpecifiedName(), known); len(near) > 0 {
			return usage("%v: did you mean --%s?", err, strings.Join(near, " or --"))
		}
	}
	switch {
	case takesCommand(cmd):
		return usage("%v; put the command and its flags after --", err)
	case strings.Contains(cmd.Use, " "):
		return usage("%v; put an argument that starts with - after --", err)
	}
	return usage("%v", err)
}

// shellWords writes args as they are typed in a shell, and cuts what is long.
func shellWords(args []string) string {
	var b strings.Builder
	for i, arg := range args {
		if i > 0 {
			b.WriteByte(' ')
		}
		if b.Len()+len(arg) > maxShownWords {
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
