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

// TestCommandsAreCompatibleWithReleases checks that every command and flag of the releases still exists, with the same shorthand, type,
// default and environment variable.
func TestCommandsAreCompatibleWithReleases(t *testing.T) {
	t.Parallel()
	current := commandlist.Lines(cli.New().Commands())
	for _, r := range All {
		t.Run(r.Commit, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), r.NeedProgram(t))
			cmd.Env = append(os.Environ(), listCommandsVariable+"=1")
			out, err := cmd.Output()
			if err != nil {
				t.Fatal(err)
			}
			old := strings.Split(strings.TrimSpace(string(out)), "\n")
			if len(old) < 400 {
				t.Fatalf("the released conch lists %d commands and flags, want at least 400", len(old))
			}
			for _, line := range missingLines(old, current) {
				if !slices.ContainsFunc(r.correctedDefaults(), func(c string) bool { return strings.HasPrefix(line, c) }) {
					t.Errorf("the released command or flag %q is missing or changed in the current conch, want it unchanged", line)
				}
			}
		})
	}
}

// correctedDefaults lists the flags whose default in a release gave a wrong result. The flags still exist and accept the same values.
func (r Release) correctedDefaults() []string {
	if r == All[0] {
		return []string{"conch lock --lock-delay "} // The old default of 0 let two commands run at once after a lost lock.
	}
	return nil
}
