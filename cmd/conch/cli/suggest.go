package cli

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/jobs"
	"github.com/conch-lock/conch/cmd/conch/config"
)

// synonyms are groups of verbs that command lines use for the same action. A verb of one group is never taken for a typo of
// another verb: "kv set" means "kv put", although "get" is only one letter away.
var synonyms = [][]string{
	{"put", "set", "add", "create", "new", "write", "update"},
	{"get", "show", "read", "describe", "info", "inspect", "status"},
	{"del", "rm", "remove", "delete", "revoke", "end", "kill", "break", "resign", "release", "unlock"},
	{"ls", "list"},
	{"pause", "suspend"},
	{"resume", "unpause"},
	{"watch", "observe", "follow"},
	{"save", "backup"},
}

// acquireVerbs are the verbs that other tools put before the name of a lock or an election.
var acquireVerbs = []string{"acquire", "take", "campaign"}

// addListAliases adds the alias "list" to every ls command below cmd.
func addListAliases(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		if c.Name() == "ls" {
			c.Aliases = append(c.Aliases, "list")
		}
		addListAliases(c)
	}
}

// subcommandsLike returns the paths of the subcommands of cmd that have the name word or a synonym of it, and whether word
// is a known verb.
func subcommandsLike(cmd *cobra.Command, word string) (paths []string, isVerb bool) {
	verbs := []string{word}
	if i := slices.IndexFunc(synonyms, func(group []string) bool { return slices.Contains(group, word) }); i >= 0 {
		verbs, isVerb = synonyms[i], true
	}
	for _, c := range cmd.Commands() {
		if slices.Contains(verbs, c.Name()) || slices.Contains(c.SuggestFor, word) {
			paths = append(paths, c.CommandPath())
		}
	}
	return paths, isVerb
}

// checkMisplacedVerb returns the usage error for a command line such as "conch lock release backup" or "conch once show backup",
// whose NAME is probably meant as a subcommand. It returns nil if the name looks like a real one. Suggesting to insert --
// would be harmful there: the user would run a program called backup.
func checkMisplacedVerb(cmd *cobra.Command, name string, rest []string, hasEvery bool) error {
	path := cmd.CommandPath()
	if cmd.HasSubCommands() { // conch once, which runs a job only with --every
		if hasEvery {
			return nil
		}
		return unknownOnceCommand(cmd, name)
	}
	plural := app.PluralOf(cmd)
	if plural == nil {
		return nil
	}
	meant, _ := subcommandsLike(plural, name)
	if slices.Contains(acquireVerbs, name) {
		meant = []string{path}
	}
	if len(meant) == 0 {
		return nil
	}
	return app.UsageErrorf("did you mean %s %s? (to run a command: %s NAME -- CMD)", meant[0], app.ShellQuote(rest), path)
}

// jobsVerbs are the subcommands of conch jobs that are not taken for the name of a job. notify is missing, because it is a common name.
var jobsVerbs = []string{"ls", "list", "status", "pause", "resume", "rm"}

// checkOnceVerb returns the usage error for a command line such as "conch once ls" or "conch once rm -- backup". A job with such a name
// needs its schedule on the command line, so that CONCH_CRON or CONCH_EVERY cannot turn the mistake into a run. words has the indexes
// of the positional arguments.
func checkOnceVerb(once *cobra.Command, args []string, words []int) error {
	if dash := slices.Index(args, "--"); dash >= 0 && dash > words[0] {
		args = args[:dash]
	}
	name, schedule := args[words[0]], slices.IndexFunc(args, jobs.IsScheduleFlag)
	namesOtherJob := len(words) > 1 && words[1] < schedule // as in "conch once rm backup --every 1h"
	if !slices.Contains(jobsVerbs, name) || (schedule >= 0 && !namesOtherJob) {
		return nil
	}
	return unknownOnceCommand(once, name)
}

// unknownOnceCommand returns the usage error for a word after conch once that is probably meant as a subcommand of conch jobs.
func unknownOnceCommand(once *cobra.Command, word string) error {
	return app.UsageErrorf("%v (to run a job: %s NAME --every DURATION -- CMD)",
		unknownCommand(findJobsCommand(once), word), once.CommandPath())
}

// findJobsCommand returns the command conch jobs in the tree of cmd.
func findJobsCommand(cmd *cobra.Command) *cobra.Command {
	jobs, _, _ := cmd.Root().Find([]string{"jobs"})
	return jobs
}

// checkCronVerb returns the usage error for a command line such as "conch cron ls", whose FILE does not exist and is named like a
// subcommand of conch jobs. Otherwise it returns nil.
func checkCronVerb(cron *cobra.Command, file string) error {
	meant, _ := subcommandsLike(findJobsCommand(cron), file)
	if _, err := os.Stat(file); err == nil || len(meant) == 0 {
		return nil
	}
	return app.UsageErrorf("there is no crontab file %s: did you mean %s?", app.Quote(file), joinWithOr(meant))
}

// unknownCommand returns the usage error for word, which is no subcommand of cmd. It suggests the subcommands with the same
// meaning or else a similar spelling, and the commands one level further down that have this name.
func unknownCommand(cmd *cobra.Command, word string) error {
	known := app.SubcommandNames(cmd)
	meant, isVerb := subcommandsLike(cmd, word)
	if !isVerb && len(meant) == 0 {
		for _, name := range config.ClosestMatches(word, known) {
			meant = append(meant, cmd.CommandPath()+" "+name)
		}
	}
	for _, group := range cmd.Commands() {
		for _, c := range group.Commands() {
			if !c.Hidden && (c.Name() == word || c.HasAlias(word) || slices.Contains(c.SuggestFor, word)) {
				meant = append(meant, c.CommandPath())
			}
		}
	}
	switch {
	case len(meant) > 0:
		return app.UsageErrorf("unknown command %s: did you mean %s?", app.Quote(word), joinWithOr(meant))
	case cmd.HasParent():
		return app.UsageErrorf("unknown command %s: expected %s", app.Quote(word), app.SubcommandChoices(cmd))
	}
	return app.UsageErrorf("unknown command %s", app.Quote(word))
}
