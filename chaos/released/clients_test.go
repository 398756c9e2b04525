package released

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
)

// TestPythonAndNodeClientsKeepReleasedNames checks that the clients still have the exports and the public members of the newest
// release and, in Python, the parameters. The tests in cmd/conch/e2e compare the behavior.
func TestPythonAndNodeClientsKeepReleasedNames(t *testing.T) {
	t.Parallel()
	for _, client := range []struct {
		file, lister string
		command      []string
	}{
		{"python/conch.py", "list_names.py", []string{"python3", "-B"}},
		{"node/conch.mjs", "list-names.mjs", []string{"node"}},
	} {
		listNames := func(t *testing.T, source string) []string {
			programs.Require(t, client.command[0])
			cmd := exec.CommandContext(t.Context(), client.command[0], client.command[1:]...)
			cmd.Args = append(cmd.Args, filepath.Join("testdata", client.lister), filepath.Join(source, "clients", client.file))
			var stderr strings.Builder
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("%v failed: %v\n%s", cmd, err, &stderr)
			}
			return strings.Fields(string(out))
		}
		t.Run(filepath.Dir(client.file), func(t *testing.T) {
			old := listNames(t, Newest().NeedSource(t))
			if len(old) < 25 {
				t.Fatalf("the released client has the names %q, want at least 25", old)
			}
			for _, name := range missingLines(old, listNames(t, repositoryRoot(t))) {
				t.Errorf("the current client lacks the released name %s, want it kept", name)
			}
		})
	}
}
