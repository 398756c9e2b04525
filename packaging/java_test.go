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
)

// TestJavaClientBuildProducesSelfContainedJarsAndPOM builds the jars for a pre-release. A class outside the client's package could
// conflict with an application's.
func TestJavaClientBuildProducesSelfContainedJarsAndPOM(t *testing.T) {
	requirePrograms(t, "mvn")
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
	if !strings.Contains(string(pom), "<version>9.0.0-rc.1<") || regexp.MustCompile("<(dependency|parent|repository)>").Match(pom) {
		t.Errorf("the client's POM must have the version, and refer to nothing else:\n%s", pom)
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
			t.Errorf("the jar lacks %s", name)
		}
	}
	javadoc, err := zip.OpenReader(filepath.Join(r.out, "conch-client-9.0.0-rc.1-javadoc.jar"))
	must(t, err)
	defer javadoc.Close()
	for page, want := range map[string]bool{"/conch/FencedLock.html": true, "/internal/api/Request.html": false} {
		if got := slices.ContainsFunc(javadoc.File, func(file *zip.File) bool { return strings.HasSuffix(file.Name, page) }); got != want {
			t.Errorf("the Javadoc has the page %s: %t, want %t", page, got, want)
		}
	}
}

// TestUnpackagedPOMsUseCurrentClientVersion checks the POMs that packaging does not build.
func TestUnpackagedPOMsUseCurrentClientVersion(t *testing.T) {
	for _, pom := range []string{"../clients/java/bench/pom.xml", "../clients/java/frameworks/pom.xml", "../examples/springboot/pom.xml"} {
		text, err := os.ReadFile(pom)
		must(t, err)
		if !strings.Contains(string(text), "<version>"+cli.Release+"</version>") {
			t.Errorf("%s must use version %s of the client", pom, cli.Release)
		}
	}
}
