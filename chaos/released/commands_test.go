package released

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released/commandlist"
	"github.com/conch-lock/conch/cmd/conch/cli"
)

// correctedDefaults lists the flags whose default in the newest release gave a wrong result. The flags still accept the same values.
var correctedDefaults []string

// removedCommands lists the hidden commands of the newest release that are gone. The manual of that release shows none of them.
var removedCommands = []string{"conch once ls", "conch once pause", "conch once resume", "conch once rm", "conch once status"}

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
	for _, line := range missingLines(old, current) {
		if slices.ContainsFunc(correctedDefaults, func(flag string) bool { return strings.HasPrefix(line, flag) }) {
			continue
		}
		if slices.ContainsFunc(removedCommands, func(command string) bool { return strings.HasPrefix(line+" ", command+" ") }) {
			continue
		}
		t.Errorf("the released command or flag %q is missing or changed in the current conch, want it unchanged", line)
	}
}
