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

// TestCommands checks that every command and flag of the releases still exists, with the same shorthand, type, default
// and environment variable.
func TestCommands(t *testing.T) {
	t.Parallel()
	current := commandlist.Lines(cli.New().Commands())
	for _, r := range All {
		t.Run(r.Commit, func(t *testing.T) {
			r.RequireTier(t)
			cmd := exec.CommandContext(t.Context(), r.NeedProgram(t))
			cmd.Env = append(os.Environ(), listCommandsVariable+"=1")
			out, err := cmd.Output()
			if err != nil {
				t.Fatal(err)
			}
			old := strings.Split(strings.TrimSpace(string(out)), "\n")
			if len(old) < 400 {
				t.Fatalf("the released conch has only %d lines", len(old))
			}
			for _, line := range missing(old, current) {
				if !slices.ContainsFunc(r.corrected(), func(c string) bool { return strings.HasPrefix(line, c) }) {
					t.Errorf("today's conch lacks: %s", line)
				}
			}
		})
	}
}

// corrected are defaults of a release that gave a wrong result, and what is right.
// The flags are there, and take what they took.
func (r Release) corrected() []string {
	if r == All[0] {
		return []string{"conch lock --lock-delay "} // none: two commands ran at once after a loss; today long enough to end the first
	}
	return nil
}
