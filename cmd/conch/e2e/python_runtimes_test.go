//go:build unix

package e2e

import (
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClientsConformanceCasesPassInPythonUnderGevent runs all conformance cases with the Python client, after gevent has patched
// everything.
func TestClientsConformanceCasesPassInPythonUnderGevent(t *testing.T) {
	tier.Require(t, tier.Frameworks, "installs gevent from PyPI, and runs all client cases again")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	runPatchedClientSuite(t, installFromPyPI(t, "gevent"), "gevent")
}

// TestPythonClientWorksUnderEveryDocumentedRuntime runs the Python client under every runtime that the reference names.
func TestPythonClientWorksUnderEveryDocumentedRuntime(t *testing.T) {
	tier.Require(t, tier.Clients, "installs gevent and eventlet, and waits for locks to expire")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	python := installFromPyPI(t, "gevent", "eventlet", "pytest")
	t.Run("cases", func(t *testing.T) {
		runPatchedClientSuite(t, python, "gevent-native-threads", "eventlet", "eventlet-native-threads")
	})
	t.Run("scenarios", func(t *testing.T) { runPytest(t, python, "", "tests/test_runtimes.py") })
}

// runPatchedClientSuite runs all conformance cases with one Python driver for each runtime.
func runPatchedClientSuite(t *testing.T, python string, runtimes ...string) {
	var run conformanceRun
	for _, runtime := range runtimes {
		command := []string{python, "-B", "python/tests/runtimes/patched_driver.py", runtime}
		run.drivers = append(run.drivers, clientDriver{client: runtime, command: command})
	}
	t.Run("results", run.checkResults)
	t.Run("deadlines", run.checkDeadlines)
}

// pypiVersions pins the packages that the tests install.
var pypiVersions = map[string]string{
	"apscheduler": "3.11.4", "celery": "5.7.0", "eventlet": "0.41.4", "fastapi": "0.173.0", "gevent": "26.9.0", "gunicorn": "27.0.1",
	"pytest": "9.2.0", "redis": "8.2.1", "uvicorn": "1.0.0",
}

// installFromPyPI returns a Python interpreter that has some of the packages in pypiVersions.
func installFromPyPI(t *testing.T, packages ...string) string {
	t.Helper()
	python, dir := programs.Path(t, "python3-pip"), t.TempDir()
	runInstaller(t, dir, python, "-m", "venv", "--without-pip", dir)
	installed := filepath.Join(dir, "bin", "python")
	install := []string{python, "-m", "pip", "--python", installed, "install", "-q"}
	for _, name := range packages {
		install = append(install, name+"=="+pypiVersions[name])
	}
	runInstaller(t, dir, install...)
	return installed
}
