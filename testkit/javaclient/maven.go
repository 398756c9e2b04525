package javaclient

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Maven runs mvn with a local repository of its own, so that a test installs nothing into the user's repository.
type Maven struct {
	// Env has further environment variables, as NAME=VALUE.
	Env        []string
	repository string
}

// Install builds a copy of the Java client in the empty directory dir, and installs the client as the client's README
// says. root is the root of the source.
func Install(ctx context.Context, root, dir string) (Maven, error) {
	maven := Maven{repository: filepath.Join(dir, "repository")}
	for _, path := range []string{"api/conch.proto", "clients/java"} {
		if err := CopySources(root, path, dir); err != nil {
			return maven, err
		}
	}
	return maven, maven.Run(ctx, filepath.Join(dir, "clients", "java"), "install", "-DskipTests")
}

// Run runs mvn in a project. The error has Maven's output.
func (m Maven) Run(ctx context.Context, project string, arguments ...string) error {
	cmd := MavenCommand(ctx, project, append([]string{"-Dmaven.repo.local=" + m.repository}, arguments...)...)
	cmd.Env = append(cmd.Env, m.Env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("mvn %s: %w\n%s", strings.Join(arguments, " "), err, out)
	}
	return nil
}

// MavenCommand returns a quiet mvn command for a project, with JVM options that make a short run cheaper.
func MavenCommand(ctx context.Context, project string, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "mvn", append([]string{"-B", "-q"}, arguments...)...)
	cmd.Dir = project
	cmd.Env = append(cmd.Environ(), "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC "+os.Getenv("MAVEN_OPTS"))
	return cmd
}

// CopySources copies a file or directory below root to the same path below to, without the output of Maven.
func CopySources(root, path, to string) error {
	source := os.DirFS(root)
	return fs.WalkDir(source, path, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "target":
			return fs.SkipDir
		case entry.IsDir():
			return nil
		}
		content, err := fs.ReadFile(source, name)
		if err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Dir(filepath.Join(to, name)), 0o755); err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), content, 0o644)
	})
}
