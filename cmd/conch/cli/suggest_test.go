package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// TestSynonymOfSubcommandGetsSuggestion checks that a hint names the command with the same meaning, and never tells the user to run a
// name as a program.
func TestSynonymOfSubcommandGetsSuggestion(t *testing.T) {
	const job = " (to run a job: conch once NAME --every DURATION -- CMD)"
	for args, want := range map[string]string{
		"kv set a b":             `unknown command "set": did you mean conch kv put?`,
		"set a b":                `unknown command "set": did you mean conch kv put?`,
		"kv rm a":                `unknown command "rm": did you mean conch kv del?`,
		"members rm n3":          `unknown command "rm": did you mean conch members remove?`,
		"sessions kill 7":        `unknown command "kill": did you mean conch sessions end?`,
		"auth role create r":     `unknown command "create": did you mean conch auth role set?`,
		"auth password get ann":  `unknown command "get": expected conch auth password ls|rm|set`,
		"snapshot backup f":      `unknown command "backup": did you mean conch snapshot save?`,
		"leader":                 "missing subcommand: conch leader transfer NODE",
		"once frob backup":       `unknown command "frob": expected conch jobs ls|notify|pause|resume|rm|run|status` + job,
		"once show backup":       `unknown command "show": did you mean conch jobs status?` + job,
		"lock release backup":    "did you mean conch locks break backup? (to run a command: conch lock NAME -- CMD)",
		"lock acquire backup":    "did you mean conch lock backup? (to run a command: conch lock NAME -- CMD)",
		"elect watch primary":    "did you mean conch elections observe primary? (to run a command: conch elect NAME -- CMD)",
		"once rm x --every 1h":   `unknown command "rm": did you mean conch jobs rm?` + job,
		"once ls --check":        `unknown command "ls": did you mean conch jobs ls?` + job,
		"once list":              `unknown command "list": did you mean conch jobs ls?` + job,
		"once pause backup":      `unknown command "pause": did you mean conch jobs pause?` + job,
		"once rm --every 1h x":   "put -- before the command: conch once rm --every 1h -- x",
		"once unpause backup":    `unknown command "unpause": did you mean conch jobs resume?` + job,
		"serve --found-withou x": "unknown flag: --found-withou",
	} {
		if got := usageMessage(t, strings.Fields(args)...); got != want {
			t.Errorf("conch %s: the usage error is %q, want %q", args, got, want)
		}
	}
}

// TestUnknownJobOrCronSubcommandSuggestsConchOnce checks that the commands that a newcomer tries for jobs point to conch once.
func TestUnknownJobOrCronSubcommandSuggestsConchOnce(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"jobs":              "missing subcommand: conch jobs ls|notify|pause|resume|rm|run|status",
		"jobs rerun backup": `unknown command "rerun": did you mean conch jobs run?`,
		"job list":          `unknown command "job": did you mean conch jobs?`,
		"cron ls":           `there is no crontab file "ls": did you mean conch jobs ls?`,
		"cron list":         `there is no crontab file "list": did you mean conch jobs ls?`,
		"cron pause backup": `there is no crontab file "pause": did you mean conch jobs pause?`,
	} {
		if got := usageMessage(t, strings.Fields(args)...); got != want {
			t.Errorf("conch %s: the usage error is %q, want %q", args, got, want)
		}
	}
}

func TestCronAcceptsCrontabFileNamedLs(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("ls", []byte("# conch: backup\n@daily true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := execute(clitest.NewCell(t), "cron", "--check", "ls"); got.code != 0 || !strings.Contains(got.out, "backup") {
		t.Errorf("conch cron --check ls: got %v, want exit code 0 and the job backup in stdout", got)
	}
}

// TestListIsAliasOfLs checks that list is accepted wherever ls is.
func TestListIsAliasOfLs(t *testing.T) {
	root, found := newRootCommand(&app.App{}), 0
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Name() == "ls" {
			found++
			args := append(strings.Fields(c.Parent().CommandPath())[1:], "list")
			if got, _, err := root.Find(args); err != nil || got != c {
				t.Errorf("conch %s resolves to %s, error %v, want %s and no error",
					strings.Join(args, " "), got.CommandPath(), err, c.CommandPath())
			}
		}
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk(root)
	if found == 0 {
		t.Error("found no subcommand named ls, want at least 1")
	}
	c := clitest.NewCell(t)
	for _, group := range []string{"locks", "jobs"} {
		if ls, list := execute(c, group, "ls"), execute(c, group, "list"); ls.code != 0 || ls != list {
			t.Errorf("conch %s: got %v for ls and %v for list, want exit code 0 and equal results", group, ls, list)
		}
	}
	got := execute(c, "once", "list", "--every", "1h", "--", "true")
	if got.code != 0 {
		t.Errorf("once with a job named list: got %v, want exit code 0", got)
	} else if jobs := execute(c, "jobs", "ls").out; !slices.Contains(strings.Fields(jobs), "list") {
		t.Errorf("jobs ls printed %q, want the job named list in it", jobs)
	}
}
