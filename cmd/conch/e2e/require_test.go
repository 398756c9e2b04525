package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
)

// requireCommand requires the program that a command runs, unless the command gives an absolute path, as for the test binary.
func requireCommand(t *testing.T, command []string) {
	t.Helper()
	if !filepath.IsAbs(command[0]) {
		programs.Require(t, command[0])
	}
}

// isInstalled reports whether the driver's interpreter is installed. If not, a skipped subtest names the package to install.
func (d clientDriver) isInstalled(t *testing.T) bool {
	if _, err := programs.Find(d.command[0]); err == nil || filepath.IsAbs(d.command[0]) {
		return true
	}
	t.Run(d.client, func(t *testing.T) { requireCommand(t, d.command) })
	return false
}

// requireShell skips the test unless sh and the POSIX utilities that test scripts use are on PATH.
func requireShell(t *testing.T) {
	t.Helper()
	programs.Require(t, "sh", "coreutils", "grep")
}

// pathWithConch returns a PATH entry for the environment, in which conch is the binary under test.
func pathWithConch(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must(t, os.Symlink(binary, filepath.Join(dir, "conch")))
	return "PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH")
}
