package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// japicmpVersion is a version for which Maven Central has the jar with dependencies.
const japicmpVersion = "0.23.1"

// TestJavaAPIIsCompatibleWithNewestRelease checks that code which compiles or links with the jars of the newest release also does so with
// today's jars.
func TestJavaAPIIsCompatibleWithNewestRelease(t *testing.T) {
	tier.Require(t, tier.CI, "it builds the released Java client")
	t.Parallel()
	today := filepath.Join(repositoryRoot(t), "clients")
	skipWithoutJava(t, javaclient.Check(today))
	tool := downloadJapicmp(t)
	for _, module := range []string{"client", "shedlock", "spring-integration"} {
		t.Run(module, func(t *testing.T) {
			if module != "client" {
				tier.Require(t, tier.Java, "it needs make java-all")
				_, err := os.Stat(moduleJar(today, module))
				skipWithoutJava(t, err)
			}
			old := moduleJar(Newest().NeedJavaBuild(t, module), module)
			if report, err := compareJars(t, tool, old, moduleJar(today, module)); err != nil {
				t.Errorf("japicmp failed or found an incompatible change since the release: %v\n%s", err, report)
			}
		})
	}
	t.Run("removed classes are found", func(t *testing.T) {
		jar := moduleJar(today, "client")
		report, err := compareJars(t, tool, jar, strings.TrimSuffix(jar, ".jar")+"-tests.jar")
		if err == nil {
			t.Error("japicmp reported no incompatibility with an unrelated jar, want an error")
		}
		if want := "io.github.conchlock.conch.FencedLock"; !strings.Contains(report, want) {
			t.Errorf("want the removed class %s in the japicmp report, got:\n%s", want, report)
		}
	})
}

func skipWithoutJava(t *testing.T, missing error) {
	t.Helper()
	if missing != nil {
		testenv.SkipMissing(t, "%v", missing)
	}
}

func moduleJar(clients, module string) string {
	return filepath.Join(clients, "java", module, "target", "conch-"+module+".jar")
}

// downloadJapicmp returns the path of the jar of japicmp, which compares the APIs of two jars.
func downloadJapicmp(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	artifact := "com.github.siom79.japicmp:japicmp:" + japicmpVersion + ":jar:jar-with-dependencies"
	cmd := javaclient.MavenCommand(t.Context(), dir,
		"org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy", "-Dartifact="+artifact, "-DoutputDirectory="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("download japicmp: %v\n%s", err, out)
	}
	return filepath.Join(dir, "japicmp-"+japicmpVersion+"-jar-with-dependencies.jar")
}

// compareJars returns an error if a change outside the internal packages can break the source or the classes of a caller.
func compareJars(t *testing.T, tool, old, current string) (report string, err error) {
	out, err := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-jar", tool,
		"--old", old, "--new", current, "--exclude", "io.github.conchlock.conch.internal",
		"--ignore-missing-classes", // The adapters implement interfaces of their frameworks.
		"--only-incompatible", "--error-on-binary-incompatibility", "--error-on-source-incompatibility").CombinedOutput()
	return string(out), err
}
