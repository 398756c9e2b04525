package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/sdk"
)

// TestShortHelp checks that the help starts with the usage and examples, and includes the explanation only with --long.
func TestShortHelp(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		words := strings.Fields(c.CommandPath())[1:]
		short, long := execute(nil, append(words, "--help")...).out, execute(nil, append(words, "--help", "--long")...).out
		lines := strings.Split(short, "\n")
		if at := slices.Index(lines, "Examples:"); lines[2] != "Usage:" || at < 0 || at > 6 || strings.Contains(long, "[=") {
			t.Errorf("%s --help:\n%s", c.CommandPath(), short)
		}
		first, globals, _ := strings.Cut(short, "\nGlobal flags:\n")
		if !strings.Contains(globals, "-o, --output") || strings.Contains(globals, "--endpoints") == (c.GroupID == groupServer) {
			t.Errorf("%s --help lacks the common global flags:\n%s", c.CommandPath(), short)
		}
		if !strings.HasPrefix(long, first) || !strings.Contains(long, c.Long) ||
			(c.Long != "" && strings.Contains(short, c.Long)) {
			t.Errorf("%s --help --long is not the short help and the explanation:\n%s", c.CommandPath(), long)
		}
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk(newRootCommand(&app.App{}))
	if got := execute(nil, "help", "lock", "--long"); got != execute(nil, "lock", "--help", "--long") {
		t.Errorf("conch help lock --long: %+v", got)
	}
	got := execute(nil, "lock", "x", "--long", "--", "true")
	if got.code != app.ExitUsage || !strings.Contains(got.err, "conch lock --help --long") {
		t.Errorf("--long without --help: %+v", got)
	}
}

// TestWelcome checks that conch without arguments succeeds, and prints advice that matches the state of the cluster.
func TestWelcome(t *testing.T) {
	for err, says := range map[error]string{
		sdk.ErrUnreachable:     "No cluster is reachable at 127.0.0.1:7654.\n\n  conch dev",
		sdk.ErrUnauthenticated: "conch login", sdk.ErrNoLeader: "has no leader",
	} {
		a, out, errs := newTestApp(nil, err, nil)
		if code := runCommandLine(a, []string{}); code != 0 || errs.Len() > 0 || !strings.Contains(out.String(), says) {
			t.Errorf("%v: status %d\n%s%s", err, code, out, errs)
		}
	}
}

// TestNamesCompleted checks that shell completion offers the names in the cell, except for names that the shell would
// expand.
func TestNamesCompleted(t *testing.T) {
	c := startCluster(t, "--nodes", "1")
	for _, name := range []string{"backup", "back/größe", "back$(echo)", "back up", "deploy"} {
		c.mustRun("lock", name, "--", "true")
	}
	c.mustRun("elect", "primary", "--once", "--", "true")
	c.mustRun("once", "report", "--every", "24h", "--", "true")
	for typed, want := range map[string]string{
		"lock ba": "back/größe backup :4", "locks show --endpoints " + c.endpoints + " d": "deploy :4", "elections show ": "primary :4",
		"once status ": "report :4", "kv get o": "once/report :4", "members remove ": "n1 :4", "locks show x ": ":4", "lock x -- ": ":0",
	} {
		cmd := c.newCommand(append([]string{"__complete"}, strings.Split(typed, " ")...)...)
		cmd.Env = append(cmd.Env, "CONCH_TIMEOUT=2m")
		if got := runToExit(t, cmd); got.code != 0 || strings.Join(strings.Fields(got.out), " ") != want {
			t.Errorf("conch %s: %+v, want %s", typed, got, want)
		}
	}
	if got := c.mustRun("--timeout", "2m"); !strings.Contains(got, "1 of 1 nodes healthy") || !strings.Contains(got, "conch lock NAME") {
		t.Errorf("conch alone: %s", got)
	}
	a, out, _ := newTestApp(nil, sdk.ErrUnreachable, nil)
	if code := runCommandLine(a, []string{"__complete", "lock", ""}); code != 0 || out.String() != ":4\n" {
		t.Errorf("without a cluster: status %d, %s", code, out)
	}
}
