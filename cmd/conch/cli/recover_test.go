package cli

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// TestMembersRecoverRejectsEmptyOrMissingDataDirectory checks that recovery is rejected on a node that has lost its data.
func TestMembersRecoverRejectsEmptyOrMissingDataDirectory(t *testing.T) {
	empty := t.TempDir()
	for _, dir := range []string{empty, empty + "/none"} {
		got := execute(nil, "members", "recover", "--data-dir", dir)
		if got.code != app.ExitFailed || !strings.Contains(got.err, "run this command on a node that still has its data") {
			t.Errorf("members recover in %s: got %v, want exit code %d and %q in stderr",
				dir, got, app.ExitFailed, "run this command on a node that still has its data")
		}
	}
}
