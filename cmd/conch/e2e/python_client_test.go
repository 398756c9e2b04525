//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// runPytest runs the tests in clients/python/tests that have the given markers. They start a node of their own.
// Further arguments go to pytest.
func runPytest(t *testing.T, python, markers string, arguments ...string) {
	t.Helper()
	// The timeout is for a hung test.
	cmd := exec.CommandContext(timeoutContext(t, 30*time.Minute), python, "-B", "-m", "pytest", "-q", "--tb=short", "-m", markers)
	cmd.Args = append(cmd.Args, arguments...)
	cmd.Dir, cmd.Env = filepath.Join(repository, "clients", "python"), append(os.Environ(), "CONCH_BINARY="+binary)
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir()) // pytest keeps its temporary files.
	cmd.WaitDelay = time.Minute                      // The node may keep the output open after a timeout.
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("pytest failed: %v\n%s", err, out)
	}
}

// TestPythonClientPassesPytestSuite runs the tests of the Python client's own logic that pass on a busy machine.
func TestPythonClientPassesPytestSuite(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	python := programs.Path(t, "python3-pytest")
	t.Run("quick", func(t *testing.T) { runPytest(t, python, "not slow and not deadline and not full") })
	t.Run("slow", func(t *testing.T) {
		tier.Require(t, tier.Clients, "interrupts calls at every line, and takes thousands of locks")
		runPytest(t, python, "slow and not deadline and not full")
	})
}

// TestPythonClientMeetsItsDeadlines runs the tests of the Python client that depend on a real TTL or timeout.
func TestPythonClientMeetsItsDeadlines(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for outages")
	testenv.RequireSpareCPU(t, "the tests have short TTLs and timeouts")
	runPytest(t, programs.Path(t, "python3-pytest"), "deadline and not full")
}

// TestPythonClientWorksWithFrameworks runs the longest tests of the Python client, and those that need a framework.
func TestPythonClientWorksWithFrameworks(t *testing.T) {
	tier.Require(t, tier.Frameworks, "installs the frameworks from PyPI")
	testenv.RequireIdle(t, "some tests have short TTLs")
	programs.Require(t, "redis-server") // It is the broker of the recipe for Celery.
	python := installFromPyPI(t, "pytest", "apscheduler", "celery", "fastapi", "gunicorn", "redis", "uvicorn", "gevent", "eventlet")
	runPytest(t, python, "full", "--ignore=tests/test_runtimes.py") // TestPythonClientWorksUnderEveryDocumentedRuntime runs that file.
}

// TestPythonPackageInstallsFromGitAndInEditableMode installs the package from a git URL and in editable mode, and uses it outside the
// repository.
func TestPythonPackageInstallsFromGitAndInEditableMode(t *testing.T) {
	tier.Require(t, tier.Frameworks, "runs pip, which installs the build backend from PyPI")
	programs.Require(t, "git")
	t.Parallel()
	python, dir := programs.Path(t, "python3-pip"), t.TempDir()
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
with conch.lock("installed", ttl=600) as lock:
    lock.check()
`

// BenchmarkPythonCycle reports the Python client's CPU time for one acquire and release, beside that of the newest release.
func BenchmarkPythonCycle(b *testing.B) {
	env := startPythonBenchmarkCluster(b)
	for _, style := range []string{"threads", "asyncio"} {
		b.Run(style, func(b *testing.B) { comparePythonClients(b, env, []string{"cycle_cpu.py", style}, "cpu-ms/cycle") })
	}
}

// BenchmarkPythonThousandLocks reports what a process uses while it holds 1,000 locks, beside the newest release.
func BenchmarkPythonThousandLocks(b *testing.B) {
	comparePythonClients(b, startPythonBenchmarkCluster(b), []string{"thousand_locks.py"}, "threads", "cpu-ms/s")
}

// startPythonBenchmarkCluster starts a cluster, and returns the environment for its clients.
func startPythonBenchmarkCluster(b *testing.B) []string {
	programs.Require(b, "python3")
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	if err := c.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	return append(os.Environ(), scriptEnv(c)...)
}

// comparePythonClients runs a script of clients/python/tests, which prints one number for each unit. It reports the medians of
// the current client and of the newest release, and their ratio.
func comparePythonClients(b *testing.B, env, script []string, units ...string) {
	current, err := filepath.Abs(repository)
	if err != nil {
		b.Fatal(err)
	}
	sources := []string{current, released.Newest().NeedSource(b)}
	samples := [2]map[string][]float64{{}, {}}
	for b.Loop() { // The clients take turns, so that a change of the machine's load affects both.
		for i, source := range sources {
			cmd := exec.CommandContext(b.Context(), "python3", append([]string{"-B"}, script...)...)
			cmd.Dir, cmd.Stderr = filepath.Join(repository, "clients", "python", "tests"), os.Stderr
			cmd.Env = append(slices.Clone(env), "PYTHONPATH="+filepath.Join(source, "clients", "python"))
			out, err := cmd.Output()
			numbers := strings.Fields(string(out))
			if err != nil || len(numbers) != len(units) {
				b.Fatalf("%s printed %q and ended with error %v, want one number for each of %q and no error", script[0], out, err, units)
			}
			for j, unit := range units {
				value, err := strconv.ParseFloat(numbers[j], 64)
				if err != nil {
					b.Fatal(err)
				}
				samples[i][unit] = append(samples[i][unit], value)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for _, unit := range units {
		median := func(client int) float64 { return slices.Sorted(slices.Values(samples[client][unit]))[b.N/2] }
		b.ReportMetric(median(0), unit)
		b.ReportMetric(median(1), "released-"+unit)
		b.ReportMetric(100*median(0)/median(1), "%-of-released-"+unit)
	}
}
