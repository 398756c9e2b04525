//go:build unix

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// runPytest runs the tests in clients/python/tests that have the given markers. They start a node of their own.
func runPytest(t *testing.T, python, markers string) {
	t.Helper()
	// The timeout is for a hung test. The whole suite can take over 15 minutes beside the other tests of the full tier.
	cmd := exec.CommandContext(timeoutContext(t, 30*time.Minute), python, "-B", "-m", "pytest", "-q", "--tb=short", "-m", markers)
	cmd.Dir, cmd.Env = filepath.Join(repository, "clients", "python"), append(os.Environ(), "CONCH_BINARY="+binary)
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir()) // pytest keeps its temporary files.
	cmd.WaitDelay = time.Minute                      // The node may keep the output open after a timeout.
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("pytest: %v\n%s", err, out)
	}
}

// pythonWith returns an interpreter that has a module. Otherwise the test is skipped, or fails if REQUIRE_CLIENTS names
// Python.
func pythonWith(t *testing.T, module string) string {
	t.Helper()
	for _, python := range []string{"python3", "/usr/bin/python3"} { // Only the second interpreter sees the system's packages.
		if exec.CommandContext(t.Context(), python, "-c", "import "+module).Run() == nil {
			return python
		}
	}
	if strings.Contains(os.Getenv("REQUIRE_CLIENTS"), "python3") {
		t.Fatalf("python3 has no module %s, and REQUIRE_CLIENTS asks for it", module)
	}
	t.Skipf("python3 has no module %s: install it to run this test", module)
	return ""
}

// TestPythonClient runs the tests of the Python client's own logic.
func TestPythonClient(t *testing.T) {
	t.Parallel()
	python := pythonWith(t, "pytest")
	t.Run("quick", func(t *testing.T) { runPytest(t, python, "not slow and not full") })
	t.Run("slow", func(t *testing.T) {
		tier.Require(t, tier.CI, "waits for outages, and takes thousands of locks")
		runPytest(t, python, "slow and not full")
	})
}

// TestPythonVersions runs all of those tests on the oldest Python that the package allows, and on a recent one with Celery and FastAPI.
func TestPythonVersions(t *testing.T) {
	tier.Require(t, tier.Full, "installs Python from conda-forge")
	requirePrograms(t, "micromamba")
	t.Parallel()
	for _, packages := range []string{"python=3.8", "python=3.13 celery=5 fastapi uvicorn"} {
		t.Run(packages, func(t *testing.T) {
			prefix := filepath.Join(t.TempDir(), "python")
			create := []string{"micromamba", "create", "-q", "-y", "-p", prefix, "-c", "conda-forge", "pytest"}
			runInstaller(t, "", append(create, strings.Fields(packages)...)...)
			runPytest(t, filepath.Join(prefix, "bin", "python"), "")
		})
	}
}

// TestPythonJobsWithReleasedNodes checks that the every option works with nodes that lack PlanRun, and that the newer
// options say what they need.
func TestPythonJobsWithReleasedNodes(t *testing.T) {
	tier.Require(t, tier.Full, "starts a cluster of version 1.1.0")
	t.Parallel()
	c := prepareCluster(t)
	for _, n := range c.Nodes() {
		n.Binary = released.All[3].NeedProgram(t)
	}
	startAll(t, c)
	runPython(t, c, `
for options in {"cron": "@daily"}, {"every": 3600, "grace": 60}, {"every": 3600, "attempts": 2}:
    try:
        raise AssertionError(conch.once("job", print, **options))
    except conch.ConchError as e:
        assert e.code == "NOT_ENABLED" and "need Conch 1.2 or later" in e.message, e
assert conch.once("job", lambda *_: None, every=3600)
`)
}

// TestPythonPackage installs the package from a git URL and in editable mode, and uses it outside the repository.
func TestPythonPackage(t *testing.T) {
	tier.Require(t, tier.CI, "runs pip")
	requirePrograms(t, "git")
	t.Parallel()
	python, dir := pythonWith(t, "pip"), t.TempDir()
	clone, nodes := filepath.Join(dir, "repository"), scriptEnv(startCluster(t))
	must(t, os.CopyFS(filepath.Join(clone, "clients", "python"), os.DirFS(filepath.Join(repository, "clients", "python"))))
	git := []string{"GIT_CONFIG_GLOBAL=" + os.DevNull}
	mustRunProgram(t, clone, git, "git", "init", "-q")
	mustRunProgram(t, clone, git, "git", "add", ".")
	mustRunProgram(t, clone, git, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", "test")
	for name, source := range map[string][]string{
		"git":      {"git+file://" + clone + "#subdirectory=clients/python"},
		"editable": {"--editable", filepath.Join(clone, "clients", "python")},
	} {
		t.Run(name, func(t *testing.T) {
			site := filepath.Join(dir, name)
			runInstaller(t, dir, append([]string{python, "-m", "pip", "install", "-q", "--target", site}, source...)...)
			mustRunProgram(t, dir, nodes, python, "-B", "-c", pythonPackageCheck, site, cli.Release, name)
		})
	}
}

const pythonPackageCheck = `
import importlib.metadata, pathlib, site, sys
site.addsitedir(sys.argv[1])
import conch

package, about = pathlib.Path(conch.__file__).parent, importlib.metadata.distribution("conch-client")
assert ("repository" in package.parts) == (sys.argv[3] == "editable"), package
assert conch.__version__ == about.version == sys.argv[2] and not about.requires and (package / "py.typed").exists()
assert "# Conch client for Python" in about.read_text("METADATA") and "LICENSE" in [file.name for file in about.files]
with conch.lock("installed") as lock:
    lock.check()
`

// BenchmarkPythonCycle reports the Python client's CPU time for one acquire and release, beside that of the client of version 1.1.0.
func BenchmarkPythonCycle(b *testing.B) {
	if _, err := exec.LookPath("python3"); err != nil {
		b.Skip("python3 is not on PATH: install it to run this benchmark")
	}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	if err := errors.Join(c.Start(b.Context()), c.Healthy(b.Context())); err != nil {
		b.Fatal(err)
	}
	baselineSource := released.All[3].NeedSource(b)
	for _, style := range []string{"threads", "asyncio"} {
		b.Run(style, func(b *testing.B) {
			measure := func(source string) float64 {
				cmd := exec.CommandContext(b.Context(), "python3",
					"-B", filepath.Join(repository, "clients/python/tests/cycle_cpu.py"), style)
				cmd.Env, cmd.Stderr = append(append(os.Environ(), scriptEnv(c)...),
					"PYTHONPATH="+filepath.Join(source, "clients/python")), os.Stderr
				out, runErr := cmd.Output()
				millis, parseErr := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
				if err := errors.Join(runErr, parseErr); err != nil {
					b.Fatal(err)
				}
				return millis
			}
			var current, baseline float64
			for b.Loop() { // The clients take turns, so that a change of the machine's load affects both.
				current += measure(repository)
				baseline += measure(baselineSource)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(current/float64(b.N), "cpu-ms/cycle")
			b.ReportMetric(baseline/float64(b.N), "1.1.0-cpu-ms/cycle")
			b.ReportMetric(100*current/baseline, "%-of-1.1.0")
		})
	}
}
