package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestHelpShowsDescriptionOnlyWithLongFlag checks that the help starts with the usage and examples, and includes the explanation
// only with --long.
func TestHelpShowsDescriptionOnlyWithLongFlag(t *testing.T) {
	tier.Require(t, tier.CI, "prints the help of every command")
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		words := strings.Fields(c.CommandPath())[1:]
		short, long := execute(nil, append(words, "--help")...).out, execute(nil, append(words, "--help", "--long")...).out
		lines := strings.Split(short, "\n")
		at := slices.Index(lines, "Examples:")
		if lines[2] != "Usage:" {
			t.Errorf("%s --help: the third line is %q, want \"Usage:\"", c.CommandPath(), lines[2])
		}
		if at < 0 || at > 6 {
			t.Errorf("%s --help: \"Examples:\" is at line index %d, want 0 to 6:\n%s", c.CommandPath(), at, short)
		}
		if strings.Contains(long, "[=") {
			t.Errorf("%s --help --long shows an optional flag value, want no \"[=\" in it:\n%s", c.CommandPath(), long)
		}
		first, globals, _ := strings.Cut(short, "\nGlobal flags:\n")
		if !strings.Contains(globals, "-o, --output") || strings.Contains(globals, "--endpoints") == (c.GroupID == groupServer) {
			t.Errorf("%s --help has the global flags %q, want \"-o, --output\" %s --endpoints", c.CommandPath(), globals,
				map[bool]string{true: "and no", false: "and"}[c.GroupID == groupServer])
		}
		if !strings.HasPrefix(long, first) {
			t.Errorf("%s --help --long printed %q, want it to start with the short help %q", c.CommandPath(), long, first)
		}
		if !strings.Contains(long, c.Long) {
			t.Errorf("%s --help --long printed %q, want the description %q in it", c.CommandPath(), long, c.Long)
		}
		if c.Long != "" && strings.Contains(short, c.Long) {
			t.Errorf("%s --help includes the long description, want it only with --long:\n%s", c.CommandPath(), short)
		}
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk(newRootCommand(&app.App{}))
	if got := execute(nil, "help", "lock", "--long"); got != execute(nil, "lock", "--help", "--long") {
		t.Errorf("conch help lock --long: got %v, want the same as conch lock --help --long", got)
	}
	got := execute(nil, "lock", "x", "--long", "--", "true")
	if got.code != app.ExitUsage || !strings.Contains(got.err, "conch lock --help --long") {
		t.Errorf("--long without --help: got %v, want exit code %d and %q in stderr", got, app.ExitUsage, "conch lock --help --long")
	}
}

// TestConchWithoutArgumentsPrintsAdviceForConnectionError checks that conch without arguments succeeds, and prints advice that matches
// the state of the cluster.
func TestConchWithoutArgumentsPrintsAdviceForConnectionError(t *testing.T) {
	for err, says := range map[error]string{
		sdk.ErrUnreachable:     "No cluster is reachable at 127.0.0.1:7654.\n\n  conch dev",
		sdk.ErrUnauthenticated: "conch login", sdk.ErrNoLeader: "has no leader",
	} {
		a, out, errs := newTestApp(nil, err, nil)
		code := runCommandLine(a, []string{})
		if code != 0 {
			t.Errorf("conch with the dial error %q: got exit code %d, want 0; stderr: %s", err, code, errs)
		}
		if errs.Len() > 0 {
			t.Errorf("conch with the dial error %q: stderr is %q, want none", err, errs)
		}
		if !strings.Contains(out.String(), says) {
			t.Errorf("conch with the dial error %q: stdout is %q, want %q in it", err, out, says)
		}
	}
}

// TestShellCompletionOffersLockElectionJobKeyAndNodeNames checks that shell completion offers the names in the cell, except for names
// that the shell would expand.
func TestShellCompletionOffersLockElectionJobKeyAndNodeNames(t *testing.T) {
	tier.Require(t, tier.CI, "starts dozens of processes")
	c := startCluster(t, "--nodes", "1")
	for _, name := range []string{"backup", "back/größe", "back$(echo)", "back up", "deploy"} {
		c.mustRun("lock", name, "--", "true")
	}
	c.mustRun("elect", "primary", "--once", "--", "true")
	c.mustRun("once", "report", "--every", "24h", "--", "true")
	for typed, want := range map[string]string{
		"lock ba": "back/größe backup :4", "locks show --endpoints " + c.endpoints + " d": "deploy :4", "elections show ": "primary :4",
		"jobs status ": "report :4", "kv get o": "once/report :4", "members remove ": "n1 :4", "locks show x ": ":4", "lock x -- ": ":0",
	} {
		cmd := c.newCommand(append([]string{"__complete"}, strings.Split(typed, " ")...)...)
		cmd.Env = append(cmd.Env, "CONCH_TIMEOUT=2m")
		if got := runToExit(t, cmd); got.code != 0 || strings.Join(strings.Fields(got.out), " ") != want {
			t.Errorf("completion of %q: got %v, want exit code 0 and the words %q in stdout", typed, got, want)
		}
	}
	if got := c.mustRun("--timeout", "2m"); !strings.Contains(got, "1 of 1 nodes healthy") || !strings.Contains(got, "conch lock NAME") {
		t.Errorf("conch without arguments printed %q, want \"1 of 1 nodes healthy\" and \"conch lock NAME\" in it", got)
	}
	a, out, _ := newTestApp(nil, sdk.ErrUnreachable, nil)
	if code := runCommandLine(a, []string{"__complete", "lock", ""}); code != 0 || out.String() != ":4\n" {
		t.Errorf("completion without a cluster: got exit code %d and stdout %q, want exit code 0 and stdout %q", code, out, ":4\n")
	}
}
