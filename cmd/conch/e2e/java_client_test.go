//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// requireJava skips the test unless the Java client is built.
func requireJava(t *testing.T) {
	t.Helper()
	err := javaclient.Check(filepath.Join(repository, "clients"))
	if err != nil {
		testenv.SkipMissing(t, "%v", err)
	}
}

// includesJava reports whether the driver of the Java client can take part in a test. A subtest reports a client that is not built.
func includesJava(t *testing.T) bool {
	isBuilt := false
	t.Run("java is built", func(t *testing.T) {
		requireJava(t)
		isBuilt = true
	})
	return isBuilt
}

// TestJavaClientWorksWithReleasedNodes runs the JUnit tests of the client with the binary of the newest release.
func TestJavaClientWorksWithReleasedNodes(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs the tests of the Java client again")
	testenv.RequireIdle(t, "the JUnit tests have short TTLs")
	requireJava(t)
	program := released.Newest().NeedProgram(t)
	cmd := exec.CommandContext(timeoutContext(t, 10*time.Minute), "mvn", "-B", "-pl", "client", "surefire:test")
	cmd.Dir, cmd.Env = filepath.Join(repository, "clients", "java"), append(os.Environ(), "CONCH="+program)
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile(`Tests run: [1-9]\d*, .*Skipped: 0, .*RequestsTest`).Match(out) {
		t.Fatalf("Maven ended with error %v, want no error and a run of RequestsTest without skipped tests:\n%s", err, out)
	}
}

// TestJavaPackageWorksInStandaloneProject installs the client, and runs a new project outside the checkout, which also has the program
// of the README.
func TestJavaPackageWorksInStandaloneProject(t *testing.T) {
	tier.Require(t, tier.Java, "builds the Java client with an empty Maven repository")
	programs.Require(t, "mvn", "java")
	t.Parallel()
	ctx, project := timeoutContext(t, 20*time.Minute), t.TempDir()
	maven, err := javaclient.Install(ctx, repository, t.TempDir())
	must(t, err)
	must(t, os.CopyFS(project, os.DirFS("testdata/java-project")))
	page, err := os.ReadFile(filepath.Join(repository, "clients", "java", "README.md"))
	must(t, err)
	example := regexp.MustCompile("(?s)```java [^\n]*\n(.*?)```\n```text\n(.*?)```").FindSubmatch(page)
	must(t, os.WriteFile(filepath.Join(project, "src", "main", "java", "Example.java"), example[1], 0o600))
	must(t, maven.Run(ctx, project, "-Dconch.version="+cli.Release, "org.apache.maven.plugins:maven-compiler-plugin:3.16.0:compile",
		"org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"))
	if jars, err := filepath.Glob(filepath.Join(project, "target", "dependency", "*")); len(jars) != 1 {
		t.Fatalf("the project has the dependencies %q (glob error: %v), want only the client", jars, err)
	}
	env := append(os.Environ(), scriptEnv(startCluster(t))...)
	const module = "io.github.conchlock.conch"
	for want, arguments := range map[string][]string{
		"75\n": {"-cp", "target/classes:target/dependency/*", "Holder", binary, "lock", "outside", "--try", "--", "true"},
		// On the module path, the JVM has only the modules that the client requires.
		string(example[2]): {
			"-cp", "target/classes", "-p", "target/dependency", "--add-modules", module, "--limit-modules", module, "Example",
		},
	} {
		cmd := exec.CommandContext(ctx, "java", arguments...)
		cmd.Dir, cmd.Env = project, env
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("java %s printed %q and ended with error %v, want %q and no error", arguments, out, err, want)
		}
	}
}

// TestJavaClientFindsCellThroughNodeThatDoesNotHostIt gives the client only a node that does not host its cell.
func TestJavaClientFindsCellThroughNodeThatDoesNotHostIt(t *testing.T) {
	tier.Require(t, tier.Java, "starts a cluster and a JVM")
	requireJava(t)
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{})
	f.retryUntilAccepted("cells create solo --quota 16MiB --on n3")
	f.retryUntilAccepted("kv put key value --cell solo")
	p := startDriverProcess(t, f.Endpoints()[:1], filepath.Join(repository, "clients"), "java",
		javaclient.Command(".", "Driver"), "CONCH_CELL=solo")
	must(t, p.sendRequest("call", map[string]any{"do": "get", "key": "key"}))
	if got, err := p.readResponse("call"); got != "value" {
		t.Errorf("get in the cell solo returned %q and error %v, want \"value\"", got, err)
	}
}
