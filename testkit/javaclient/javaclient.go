// Package javaclient finds the Java client that make java-client has built, for the tests that run it.
package javaclient

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// jar is the client's jar, below the directory of its Maven module.
const jar = "target/conch-client.jar"

// Command returns the command that runs a class of the client's tests with the client's jar. clients is the path of the
// directory clients, as the command will see it.
func Command(clients, class string) []string {
	module := filepath.Join(clients, "java", "client")
	classPath := filepath.Join(module, jar) + string(os.PathListSeparator) + filepath.Join(module, "target", "test-classes")
	// The first three flags halve the CPU time of a short run.
	return []string{
		"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", classPath, "io.github.conchlock.conch." + class,
	}
}

// Check returns an error unless Java is installed, and the jar below the directory clients is newer than its sources.
func Check(clients string) error {
	if _, err := exec.LookPath("java"); err != nil {
		return fmt.Errorf("install a JDK and Maven, and run make java-client: %w", err)
	}
	module := filepath.Join(clients, "java", "client")
	built, err := os.Stat(filepath.Join(module, jar))
	if err != nil {
		return fmt.Errorf("run make java-client: %w", err)
	}
	return filepath.WalkDir(filepath.Join(module, "src"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".java") {
			return err
		}
		source, err := entry.Info()
		if err == nil && source.ModTime().After(built.ModTime()) {
			return fmt.Errorf("run make java-client: %s is newer than the jar", path)
		}
		return err
	})
}
