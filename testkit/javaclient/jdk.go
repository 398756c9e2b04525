package javaclient

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
)

// minNewVersion is the oldest JDK that counts as new. The client itself is built with JDK 17.
const minNewVersion = 25

// majorVersion finds the major version in the file release of a JDK.
var majorVersion = regexp.MustCompile(`(?m)^JAVA_VERSION="(\d+)`)

// NewJDK requires the second JDK for the tests, and returns its home directory: NEW_JAVA_HOME, or else a new JDK in /usr/lib/jvm.
func NewJDK(t testing.TB) string {
	t.Helper()
	home := programs.Path(t, "new-jdk")
	if version := versionOf(home); version < minNewVersion {
		t.Fatalf("the JDK in %s has version %d, want %d or newer: set NEW_JAVA_HOME", home, version, minNewVersion)
	}
	return home
}

// versionOf returns the major version of a JDK, or 0 if the directory has none.
func versionOf(home string) int {
	release, _ := os.ReadFile(filepath.Join(home, "release"))
	match := majorVersion.FindSubmatch(release)
	if match == nil {
		return 0
	}
	version, _ := strconv.Atoi(string(match[1]))
	return version
}
