package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/jobs"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
)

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
	if err := runopts.CheckFenceArgument(rest); err != nil && app.TakesCommand(cmd) {
		_ = cmd.ParseFlags(rest) // parse --output, which selects the format of the error
		return cmd, err
	}
	words, most := app.PositionalIndexes(cmd, rest), 0
	if app.TakesCommand(cmd) && app.FirstArgOf(cmd) != "" {
		most = 1
	}
	if cmd.Name() == "cron" && len(words) > 0 {
		if err := checkCronVerb(cmd, rest[words[0]]); err != nil {
			_ = cmd.ParseFlags(rest) // parse --output, which selects the format of the error
			return cmd, err
		}
	}
	if cmd.Name() == "once" && len(words) > 0 {
		if err := checkOnceVerb(cmd, rest, words); err != nil {
			_ = cmd.ParseFlags(rest) // parse --output, which selects the format of the error
			return cmd, err
		}
	}
	if len(words) <= most || (!cmd.HasSubCommands() && !app.TakesCommand(cmd)) {
		return cmd, nil
	}
	own, wrong := rest[:words[most]], rest[words[most]:]
	_ = cmd.ParseFlags(own) // parse --output, which selects the format of the error
	if cmd.HasSubCommands() && !app.TakesCommand(cmd) {
		return cmd, unknownCommand(cmd, wrong[0])
	}
	if flag := cmd.Flags().Lookup("cron"); flag != nil && jobs.IsUnquotedCron(flag.Value.String()) {
		return cmd, jobs.UnquotedCronError(flag.Value.String())
	}
	if err := checkMisplacedVerb(cmd, rest[words[0]], wrong, slices.ContainsFunc(rest, jobs.IsScheduleFlag)); err != nil {
		return cmd, err
	}
	own = slices.DeleteFunc(slices.Clone(own), func(w string) bool { return w == "-h" || w == "--help" })
	corrected := slices.Concat(strings.Fields(cmd.CommandPath()), own, []string{"--"}, wrong)
	return cmd, app.UsageErrorf("put -- before the command: %s", app.ShellQuote(corrected))
}

// protectNegativeNumbers moves the positional arguments behind -- if one of them is a negative number, which cobra would parse
// as a flag.
func protectNegativeNumbers(root *cobra.Command, args []string) []string {
	cmd, rest, err := root.Find(args)
	if err != nil || app.TakesCommand(cmd) || slices.Contains(rest, "--") || !slices.ContainsFunc(rest, app.IsNegativeNumber) {
		return args
	}
	words, flags := []string(nil), strings.Fields(cmd.CommandPath())[1:]
	places := app.PositionalIndexes(cmd, rest)
	for i, arg := range rest {
		if slices.Contains(places, i) {
			words = append(words, arg)
		} else {
			flags = append(flags, arg)
		}
	}
	return append(append(flags, "--"), words...)
}

// joinWithOr formats words as "a", "a or b" or "a, b or c".
func joinWithOr(words []string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}
