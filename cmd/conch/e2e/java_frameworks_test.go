//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// javaReadmeBlock returns the first code block of the Java client's README that has the language, and that
// TestJavaAdaptersWorkInFrameworks runs.
func javaReadmeBlock(t *testing.T, language string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(repository, "clients", "java", "README.md"))
	must(t, err)
	block := regexp.MustCompile("(?s)```" + language + ` \(TestJavaAdaptersWorkInFrameworks runs it\)\n(.*?)` + "```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("clients/java/README.md has no %s block marked \"TestJavaAdaptersWorkInFrameworks runs it\", want one", language)
	}
	return string(block[1])
}

func TestJavaReadmeDependencyMatchesFrameworkTestPOM(t *testing.T) {
	pom, err := os.ReadFile(filepath.Join(repository, "clients", "java", "frameworks", "pom.xml"))
	must(t, err)
	withoutSpace := func(text string) string { return strings.Join(strings.Fields(text), "") }
	if snippet := javaReadmeBlock(t, "xml"); !strings.Contains(withoutSpace(string(pom)), withoutSpace(snippet)) {
		t.Errorf("clients/java/frameworks/pom.xml lacks the README's dependency:\n%s", snippet)
	}
}

// TestJavaAdaptersWorkInFrameworks runs the adapters, and the README's JUnit fixture, in an application with each
// major version of the frameworks.
func TestJavaAdaptersWorkInFrameworks(t *testing.T) {
	tier.Require(t, tier.Java, "builds the Java client with an empty Maven repository")
	testenv.RequireIdle(t, "the applications have the default TTL")
	programs.Require(t, "mvn", "java")
	ctx, work := timeoutContext(t, 30*time.Minute), t.TempDir()
	maven, err := javaclient.Install(ctx, repository, work)
	must(t, err)
	project := filepath.Join(work, "clients", "java", "frameworks")
	fixture := filepath.Join(project, "src", "test", "java", "ImportTest.java")
	must(t, os.WriteFile(fixture, []byte(javaReadmeBlock(t, "java")), 0o600))
	bin := t.TempDir()
	must(t, os.Symlink(binary, filepath.Join(bin, "conch")))
	maven.Env = []string{"CONCH=" + binary, "PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")}

	for frameworks, profile := range map[string]string{"current": "-P!previous", "previous": "-Pprevious"} {
		t.Run(frameworks, func(t *testing.T) {
			must(t, maven.Run(ctx, project, "test", profile))
		})
	}
}
