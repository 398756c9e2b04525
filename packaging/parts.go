package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// part is an artifact that is built from a copy of the source tree. Its build function may write the version into the copy.
type part struct {
	name  string
	build func(r *artifacts, source string) error
}

// sourceParts returns the parts that make package builds, or, if forRelease is set, the parts that make release builds.
// Without Python or Maven, make package leaves out their clients, so that Go alone is enough to build the server's packages.
func sourceParts(forRelease bool) []part {
	parts := []part{{"the Node client", buildNodeClient}, {"the Helm chart", buildHelmChart}}
	if _, err := exec.LookPath("python3"); err == nil || forRelease {
		parts = append(parts, part{"the Python client", buildPythonClient})
	} else {
		fmt.Fprintln(os.Stderr, "packaging: skipping the Python client: install python3 to build its wheel")
	}
	if _, err := exec.LookPath("mvn"); err == nil || forRelease {
		parts = append(parts, part{"the Java client", buildJavaClient})
	} else {
		fmt.Fprintln(os.Stderr, "packaging: skipping the Java client: install a JDK and Maven to build its jars")
	}
	if forRelease {
		parts = append(parts, part{"the Go modules", buildGoModules}, part{"the Homebrew formula", buildHomebrewFormula},
			part{"the Maven bundle", buildMavenBundle}, part{"the SBOM", writeSBOM}, part{"the release notes", writeReleaseNotes})
	}
	return parts
}

func buildParts(r *artifacts, source string, parts []part) error {
	for _, p := range parts {
		if err := p.build(r, source); err != nil {
			return fmt.Errorf("build %s: %w", p.name, err)
		}
	}
	return nil
}

// copySources copies the clients and the chart from the working tree. Like the binaries of make package, the copy includes
// uncommitted changes. The copy leaves out subdirectories of the clients, such as a virtual environment.
func copySources(to string) error {
	for _, pattern := range []string{
		"clients/*/*", "clients/python/src/conch/*", "packaging/files/chart/*", "packaging/files/chart/templates/*",
	} {
		files, err := filepath.Glob(filepath.Join("..", pattern))
		if err != nil {
			return err
		}
		for _, file := range files {
			if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
				continue
			}
			if err := copyFile(file, filepath.Join(to, file[len("../"):])); err != nil {
				return err
			}
		}
	}
	return copyJavaSources(to)
}

func copyFile(from, to string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return writeFiles(filepath.Dir(to), map[string][]byte{filepath.Base(to): content})
}

// writeFiles creates a directory if necessary, and writes files into it.
func writeFiles(dir string, files map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
