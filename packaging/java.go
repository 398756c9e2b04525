package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/conch-lock/conch/cmd/conch/cli"
)

// javaModules lists the Maven modules below clients/java. The first is the parent, which only the build needs.
var javaModules = []struct{ dir, artifact string }{
	{".", "conch-parent"}, {"client", "conch-client"}, {"shedlock", "conch-shedlock"}, {"spring-integration", "conch-spring-integration"},
}

// javaFileSuffixes lists the files that are published for each module.
var javaFileSuffixes = []string{".pom", ".jar", "-sources.jar", "-javadoc.jar"}

// buildJavaClient makes the jars of the Java client, with their sources, Javadoc and POMs.
func buildJavaClient(r *artifacts, source string) error {
	root := filepath.Join(source, "clients", "java")
	for _, module := range javaModules {
		pom := filepath.Join(root, module.dir, "pom.xml")
		if err := replaceOnce(pom, "<version>"+cli.Release+"</version>", "<version>"+r.version+"</version>"); err != nil {
			return err
		}
	}
	cmd := exec.Command("mvn", "-B", "-q", "-DskipTests", "-Pjavadoc", "package")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("mvn package: %w\n%s", err, bytes.TrimSpace(out))
	}
	for _, module := range javaModules[1:] {
		for _, suffix := range javaFileSuffixes {
			name := module.artifact + "-" + r.version + suffix
			r.addName(name)
			if err := copyFile(filepath.Join(root, module.dir, "target", module.artifact+suffix), filepath.Join(r.out, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyJavaSources copies what Maven needs from the working tree, without the output of earlier builds.
func copyJavaSources(to string) error {
	if err := copyFile("../api/conch.proto", filepath.Join(to, "api", "conch.proto")); err != nil {
		return err
	}
	return fs.WalkDir(os.DirFS(".."), "clients/java", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "target":
			return fs.SkipDir
		case entry.IsDir():
			return nil
		}
		return copyFile(filepath.Join("..", path), filepath.Join(to, path))
	})
}
