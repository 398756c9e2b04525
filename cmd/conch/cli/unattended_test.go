package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

// TestLockAndElectWithoutCommandPrintCtrlCAndTypoHints covers conch lock without a command, which appears to hang. At a terminal, conch
// must explain what it is doing. A name that is also a subcommand gets a hint about the likely typo, with or without a terminal.
func TestLockAndElectWithoutCommandPrintCtrlCAndTypoHints(t *testing.T) {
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
		said := errs.String()
		if !strings.Contains(said, tt.says) {
			t.Errorf("conch %s (terminal: %t): stderr is %q, want %q in it", tt.line, tt.terminal, said, tt.says)
		}
		if tt.says == "" && strings.Contains(said, "Ctrl-C") {
			t.Errorf("conch %s (terminal: %t): stderr is %q, want no hint about Ctrl-C", tt.line, tt.terminal, said)
		}
	}
}

// TestSelfLockingScriptAcquiresLockDespiteInheritedVariables runs the documented line with which a script locks itself. The script must
// acquire its own lock, even if it inherits the environment of an earlier holder or of the current holder.
func TestSelfLockingScriptAcquiresLockDespiteInheritedVariables(t *testing.T) {
	var line string
	for _, page := range documentationPages(t) {
		for _, e := range page.Examples {
			if strings.Contains(e.Text, "|| exec conch lock report") {
				line = e.Text
			}
		}
	}
	if line == "" {
		t.Fatal("the documentation has no example with \"|| exec conch lock report\"")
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
	token, ok := strings.CutSuffix(got.out, "<a b><>")
	checkExit(t, "the script with the environment of an earlier run", got, 0)
	if !ok {
		t.Errorf("the script with the environment of an earlier run: stdout is %q, want the arguments <a b><> at the end", got.out)
	}
	if token == "<"+old+">" {
		t.Errorf("the script with the environment of an earlier run: the script ran with the inherited token %s, want a new one", old)
	}

	within := c.newCommand("lock", "report", "--", script)
	within.Env = append(within.Env, path)
	if got := runToExit(t, within); got.code != app.ExitNotAcquired || got.out != "" {
		t.Errorf("the script under the current holder: got %v, want exit code %d and empty stdout", got, app.ExitNotAcquired)
	}
}
