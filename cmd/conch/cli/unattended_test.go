package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

// TestHoldingIsExplained covers conch lock without a command, which appears to hang. At a terminal, conch must explain
// what it is doing. A name that is also a subcommand gets a hint about the likely typo, with or without a terminal.
func TestHoldingIsExplained(t *testing.T) {
	const until = " until you press Ctrl-C; to run a command instead, use conch "
	for _, tt := range []struct {
		line     string
		terminal bool
		says     string
	}{
		{"lock backup", true, "conch: lock backup is held" + until + "lock backup -- CMD\n"},
		{"lock backup", false, ""},
		{"lock backup --quiet", true, ""},
		{"lock ls", true, "; did you mean conch locks ls?\n"},
		{"lock ls", false, "; did you mean conch locks ls?\n"},
		{"elect primary --once", true, "conch: this process is a candidate in primary" + until + "elect primary -- CMD\n"},
		{"elect primary --once", false, ""},
		{"elect ls --once", false, "; did you mean conch elections ls?\n"},
	} {
		c := clitest.NewCell(t)
		a, out, errs := newTestApp(c, nil, nil)
		a.Out = afterEachWrite(out, func(line string) { // End the session once conch holds the lock or leads.
			if !strings.Contains(line, "candidate") {
				c.End(c.Sessions()...)
			}
		})
		a.ErrTerminal = tt.terminal
		runCommandLine(a, strings.Fields(tt.line))
		if said := errs.String(); !strings.Contains(said, tt.says) || (tt.says == "" && strings.Contains(said, "Ctrl-C")) {
			t.Errorf("conch %s, at a terminal: %v: it said %q, want %q", tt.line, tt.terminal, said, tt.says)
		}
	}
}

// TestScriptThatLocksItself runs the documented line with which a script locks itself. The script must acquire its own
// lock, even if it inherits the environment of an earlier holder or of the current holder.
func TestScriptThatLocksItself(t *testing.T) {
	var line string
	for _, page := range documentationPages(t) {
		for _, e := range page.Examples {
			if strings.Contains(e.Text, "|| exec conch lock report") {
				line = e.Text
			}
		}
	}
	if line == "" {
		t.Fatal("the documentation has no such line")
	}
	c := startCluster(t)
	dir := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(dir, "conch")); err != nil {
		t.Fatal(err)
	}
	script := filepath.Join(dir, "report")
	if err := os.WriteFile(script, []byte("#!/bin/sh -u\n"+line+"\nprintf '<%s>' \"$CONCH_TOKEN\" \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	path := "PATH=" + dir + ":" + os.Getenv("PATH")

	const old = "7777"
	inherited := c.newCommand()
	inherited.Path, inherited.Args = script, []string{script, "a b", ""}
	inherited.Env = append(inherited.Env, path, "CONCH_LOCK=report", "CONCH_TOKEN="+old, "CONCH_SESSION=1")
	got := runToExit(t, inherited)
	if token, ok := strings.CutSuffix(got.out, "<a b><>"); got.code != 0 || !ok || token == "<"+old+">" {
		t.Errorf("with the environment of an earlier run: exit status %d, it printed %q: %s", got.code, got.out, got.err)
	}

	within := c.newCommand("lock", "report", "--", script)
	within.Env = append(within.Env, path)
	if got := runToExit(t, within); got.code != app.ExitNotAcquired || got.out != "" {
		t.Errorf("beside a holder whose environment it has: exit status %d, it printed %q: %s", got.code, got.out, got.err)
	}
}
