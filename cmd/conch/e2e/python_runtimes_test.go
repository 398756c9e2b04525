//go:build unix

package e2e

import (
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/internal/testing/programs"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestClientsConformanceCasesPassInPythonUnderGevent runs the cases of clients/cases.txt with the Python client, after gevent has
// patched everything.
func TestClientsConformanceCasesPassInPythonUnderGevent(t *testing.T) {
	tier.Require(t, tier.CI, "installs gevent, and runs all client cases again")
	runAloneInFullTier(t)
	runPatchedClientSuite(t, installFromPyPI(t, "gevent"), "gevent")
}

// TestPythonClientWorksUnderEveryDocumentedRuntime runs the Python client under every runtime that its README names, with the newest
// gevent and eventlet.
func TestPythonClientWorksUnderEveryDocumentedRuntime(t *testing.T) {
	tier.Require(t, tier.Full, "installs gevent and eventlet, and waits for locks to expire")
	t.Parallel()
	python := installFromPyPI(t, "gevent", "eventlet", "pytest")
	t.Run("cases", func(t *testing.T) {
		runPatchedClientSuite(t, python, "gevent-native-threads", "eventlet", "eventlet-native-threads")
	})
	t.Run("scenarios", func(t *testing.T) { runPytest(t, python, "", "tests/test_runtimes.py") })
}

// runPatchedClientSuite runs the client cases with one Python driver for each runtime.
func runPatchedClientSuite(t *testing.T, python string, runtimes ...string) {
	var patched []clientDriver
	for _, runtime := range runtimes {
		command := []string{python, "-B", "python/tests/runtimes/patched_driver.py", runtime}
		patched = append(patched, clientDriver{client: runtime, command: command})
	}
	runClientSuiteWith(t, patched, filepath.Join(repository, "clients"), binary)
}

// installFromPyPI returns a Python interpreter that has the newest versions of some packages.
func installFromPyPI(t *testing.T, packages ...string) string {
	t.Helper()
	python, dir := programs.Path(t, "python3-pip"), t.TempDir()
	// Debian's venv cannot install pip without a further package, so the pip of the outer interpreter fills the environment.
	runInstaller(t, dir, python, "-m", "venv", "--without-pip", dir)
	sites, err := filepath.Glob(filepath.Join(dir, "lib", "python*", "site-packages"))
	if err != nil || len(sites) != 1 {
		t.Fatalf("the virtual environment has the package directories %q (glob error: %v), want exactly one", sites, err)
	}
	runInstaller(t, dir, append([]string{python, "-m", "pip", "install", "-q", "--target", sites[0]}, packages...)...)
	return filepath.Join(dir, "bin", "python")
}
