package main

import (
	"archive/zip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/programs"
)

// TestJavaClientBuildProducesSelfContainedJarsAndPOM builds the jars for a pre-release. A class outside the client's package could
// conflict with an application's.
func TestJavaClientBuildProducesSelfContainedJarsAndPOM(t *testing.T) {
	programs.Require(t, "mvn")
	r, source := &artifacts{out: t.TempDir(), version: "9.0.0-rc.1"}, t.TempDir()
	must(t, copySources(source))
	must(t, buildJavaClient(r, source))
	for _, suffix := range []string{".pom", ".jar", "-sources.jar", "-javadoc.jar"} {
		if name := "conch-client-9.0.0-rc.1" + suffix; !slices.Contains(r.names, name) {
			t.Errorf("the built files are %q, want %s among them", r.names, name)
		}
	}
	pom, err := os.ReadFile(filepath.Join(r.out, "conch-client-9.0.0-rc.1.pom"))
	must(t, err)
	if !strings.Contains(string(pom), "<version>9.0.0-rc.1<") {
		t.Errorf("the client's POM lacks the version 9.0.0-rc.1:\n%s", pom)
	}
	if regexp.MustCompile("<(dependency|parent|repository)>").Match(pom) {
		t.Errorf("the client's POM has a dependency, parent or repository, want none:\n%s", pom)
	}
	jar, err := zip.OpenReader(filepath.Join(r.out, "conch-client-9.0.0-rc.1.jar"))
	must(t, err)
	defer jar.Close()
	for _, file := range jar.File {
		isClass := strings.HasSuffix(file.Name, ".class") && file.Name != "module-info.class"
		if isClass && !strings.HasPrefix(file.Name, "io/github/conchlock/conch/") {
			t.Errorf("the jar has the class %s, want only classes under io/github/conchlock/conch/", file.Name)
		}
	}
	for _, name := range []string{"io/github/conchlock/conch/internal/api/Request.class", "META-INF/LICENSE", "module-info.class"} {
		if !slices.ContainsFunc(jar.File, func(file *zip.File) bool { return file.Name == name }) {
			t.Errorf("the client's jar lacks the file %s, want it included", name)
		}
	}
	javadoc, err := zip.OpenReader(filepath.Join(r.out, "conch-client-9.0.0-rc.1-javadoc.jar"))
	must(t, err)
	defer javadoc.Close()
	for page, want := range map[string]bool{"/conch/FencedLock.html": true, "/internal/api/Request.html": false} {
		if got := slices.ContainsFunc(javadoc.File, func(file *zip.File) bool { return strings.HasSuffix(file.Name, page) }); got != want {
			t.Errorf("the Javadoc %s the page %s, want pages for public classes only",
				map[bool]string{true: "has", false: "lacks"}[got], page)
		}
	}
}

// TestDependentMavenProjectsUseCurrentJavaClientVersion checks the POMs that packaging does not build.
func TestDependentMavenProjectsUseCurrentJavaClientVersion(t *testing.T) {
	for _, pom := range []string{"../clients/java/bench/pom.xml", "../clients/java/frameworks/pom.xml", "../examples/springboot/pom.xml"} {
		text, err := os.ReadFile(pom)
		must(t, err)
		if !strings.Contains(string(text), "<version>"+cli.Release+"</version>") {
			t.Errorf("%s lacks <version>%s</version>, the current version of the client", pom, cli.Release)
		}
	}
}
