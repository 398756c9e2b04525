package cli

import (
	"strings"
	"testing"
)

// A node that has lost its disk is the wrong place for a recovery.
func TestRecoverWithoutData(t *testing.T) {
	empty := t.TempDir()
	for _, dir := range []string{empty, empty + "/none"} {
		if got := execute(nil, "members", "recover", "--data-dir", dir); got.code != exitFailed || !strings.Contains(got.err, "run this on a node that has kept its data") {
			t.Errorf("%s: exit status %d, %s", dir, got.code, got.err)
		}
	}
}
