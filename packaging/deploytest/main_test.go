package deploytest

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
)

func TestMain(m *testing.M) {
	testcache.Disable() // Only Helm reads the chart.
	testenv.Reset()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	must(t, err)
	must(t, os.WriteFile(to, content, 0o600))
}

// runBash runs a script in a directory, and returns its standard output.
func runBash(t *testing.T, dir, script string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("the script %s failed: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}
