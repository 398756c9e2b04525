//go:build unix

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// runNodeTests runs the files of clients/node/test that match a pattern. They use node:test.
func runNodeTests(t *testing.T, pattern string, env []string) {
	t.Helper()
	dir := absolutePath(t, filepath.Join(repository, "clients", "node"))
	files, err := filepath.Glob(filepath.Join(dir, "test", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("no file in clients/node/test matches %s (glob error: %v), want at least one", pattern, err)
	}
	var running sync.WaitGroup // The files mostly wait, so they do not count against -parallel.
	defer running.Wait()
	for _, file := range files {
		running.Go(func() {
			t.Run(filepath.Base(file), func(t *testing.T) { mustRunProgram(t, dir, env, "node", file) })
		})
	}
}

// TestNodeClientPassesItsUnitTests runs the tests of the Node client that need no cluster, and pass on a busy machine.
func TestNodeClientPassesItsUnitTests(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	runNodeTests(t, "*.test.mjs", nil)
}

// TestNodeClientMeetsItsDeadlines runs the tests of the Node client that need no cluster, but depend on a real TTL or timeout.
func TestNodeClientMeetsItsDeadlines(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for timeouts")
	testenv.RequireSpareCPU(t, "the tests have short TTLs and timeouts")
	runNodeTests(t, "deadlines/*.test.mjs", nil)
}

// TestNodeClientPassesItsIntegrationTests runs the tests of the Node client that need a cluster.
func TestNodeClientPassesItsIntegrationTests(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the clients in other languages")
	testenv.RequireSpareCPU(t, "the clients have the default TTL")
	programs.Require(t, "node")
	runNodeTests(t, "cluster/*.test.mjs", scriptEnv(startCluster(t)))
}

// runInstaller runs a package manager, which may take longer than mustRunProgram allows.
func runInstaller(t *testing.T, dir string, command ...string) {
	t.Helper()
	cmd := exec.CommandContext(timeoutContext(t, 10*time.Minute), command[0], command[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s failed: %v\n%s", strings.Join(command, " "), err, out)
	}
}

// installNodePackage returns a copy of the project testdata/node-project, with the packed client installed in it.
func installNodePackage(t *testing.T) string {
	t.Helper()
	programs.Require(t, "node", "npm")
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/node-project")))
	env := []string{"HOME=" + t.TempDir()}
	mustRunProgram(t, dir, env, "npm", "pack", "--silent", absolutePath(t, filepath.Join(repository, "clients", "node")))
	packed, err := filepath.Glob(dir + "/conch-client-*.tgz")
	if err != nil || len(packed) != 1 {
		t.Fatalf("npm pack created %q (error: %v), want one archive", packed, err)
	}
	mustRunProgram(t, dir, env, "npm", "install", "--silent", "--offline", "--no-audit", "--no-fund", packed[0])
	return dir
}

// TestNpmPackageWorksWithRequireAndImport checks that the installed package works with require and import, and has the released names.
func TestNpmPackageWorksWithRequireAndImport(t *testing.T) {
	tier.Require(t, tier.CI, "runs npm")
	t.Parallel()
	dir := installNodePackage(t)
	mustRunProgram(t, dir, scriptEnv(startCluster(t)), "node", "program.cjs")
}

// TestNpmPackageWorksWithJestAndTypeScript checks the installed package with Jest's default setup, and with each module setting of
// TypeScript.
func TestNpmPackageWorksWithJestAndTypeScript(t *testing.T) {
	tier.Require(t, tier.Frameworks, "installs Jest and TypeScript from npm")
	t.Parallel()
	dir := installNodePackage(t)
	runInstaller(t, dir, "npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "jest@30.5.2",
		"typescript@7.1.2", "@types/node@26.6.13")
	t.Run("jest", func(t *testing.T) {
		// With --detectOpenHandles, Jest exits only if the client has left nothing that keeps the process alive.
		mustRunProgram(t, dir, scriptEnv(startCluster(t)), "node", "node_modules/jest/bin/jest.js", "--detectOpenHandles",
			"--cacheDirectory", t.TempDir())
	})
	for _, flags := range []string{"commonjs typed.ts", "node16 typed.ts", "node16 typed.mts", "preserve typed.ts"} {
		t.Run("tsc "+flags, func(t *testing.T) {
			source, err := os.ReadFile(filepath.Join(dir, "typed.ts"))
			must(t, err)
			must(t, os.WriteFile(filepath.Join(dir, "typed.mts"), source, 0o600))
			command := "node node_modules/typescript/bin/tsc --strict --noEmit --target es2022 --types node --module " + flags
			mustRunProgram(t, dir, nil, strings.Fields(command)...)
		})
	}
}

// BenchmarkNodeCycle reports the Node client's CPU time for one acquire and release, beside that of the newest release.
func BenchmarkNodeCycle(b *testing.B) {
	programs.Require(b, "node")
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	if err := c.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	measure := func(source string) float64 {
		script, client := filepath.Join(repository, "clients/node/test/cycle-cpu.mjs"), filepath.Join(source, "clients/node/conch.mjs")
		cmd := exec.CommandContext(b.Context(), "node", script, client, "1000")
		cmd.Env, cmd.Stderr = append(os.Environ(), scriptEnv(c)...), os.Stderr
		out, runErr := cmd.Output()
		millis, parseErr := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
		if err := errors.Join(runErr, parseErr); err != nil {
			b.Fatal(err)
		}
		return millis
	}
	baselineSource := released.Newest().NeedSource(b)
	var current, baseline float64
	for b.Loop() { // The clients take turns, so that a change of the machine's load affects both.
		current += measure(repository)
		baseline += measure(baselineSource)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(current/float64(b.N), "cpu-ms/cycle")
	b.ReportMetric(baseline/float64(b.N), "released-cpu-ms/cycle")
	b.ReportMetric(100*current/baseline, "%-of-released")
}
