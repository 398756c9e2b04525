package released

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released/commandlist"
	"github.com/conch-lock/conch/cmd/conch/cli"
)

// correctedDefaults lists the flags whose default in the newest release gave a wrong result. The flags still accept the same values.
var correctedDefaults []string

// TestCommandsAreCompatibleWithNewestRelease checks that every command and documented flag of the newest release still exists, with the
// same shorthand, type, default and environment variable. The manual shows no hidden flag, so a flag that the release hides may go.
func TestCommandsAreCompatibleWithNewestRelease(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), Newest().NeedProgram(t))
	cmd.Env = append(os.Environ(), listCommandsVariable+"=1")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	old := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(old) < 400 {
		t.Fatalf("the released conch lists %d commands and flags, want at least 400", len(old))
	}
	current := commandlist.Lines(cli.New().Commands(), true)
	old = withDeclaredVariables(t, old, current)
	for _, line := range missingLines(old, current) {
		if slices.ContainsFunc(correctedDefaults, func(flag string) bool { return strings.HasPrefix(line, flag) }) {
			continue
		}
		t.Errorf("the released command or flag %q is missing or changed in the current conch, want it unchanged", line)
	}
}

var flagLine = regexp.MustCompile(`^(.* --([a-z-]+) .*, variable )\["?(\w*)"?\]$`)

// withDeclaredVariables rewrites the lines of 1.7.0, in which every flag had a variable without declaring it. A flag may lose its variable
// only if the upgrade steps list that variable.
func withDeclaredVariables(t *testing.T, old, current []string) []string {
	steps, err := os.ReadFile("../../docs/upgrading.md")
	if err != nil {
		t.Fatal(err)
	}
	_, removed, _ := strings.Cut(string(steps), "### Removed variables\n")
	removed, _, _ = strings.Cut(removed, "\n#")
	for i, line := range old {
		m := flagLine.FindStringSubmatch(line)
		if m == nil || slices.Contains([]string{"help", "long", "version"}, m[2]) {
			continue
		}
		name := cmp.Or(m[3], "CONCH_"+strings.ToUpper(strings.ReplaceAll(m[2], "-", "_")))
		old[i] = fmt.Sprintf("%s[%q]", m[1], name)
		isListed := strings.Contains(removed, "`"+strings.TrimPrefix(name, "CONCH_")+"`")
		if without := m[1] + "[]"; isListed && slices.Contains(current, without) {
			old[i] = without
		}
	}
	return old
}
