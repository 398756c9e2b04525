package javaclient

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// minNewVersion is the oldest JDK that counts as new. The client itself is built with JDK 17.
const minNewVersion = 25

// majorVersion finds the major version in the file release of a JDK.
var majorVersion = regexp.MustCompile(`(?m)^JAVA_VERSION="(\d+)`)

// NewJDK returns the home directory of the second JDK for the tests: NEW_JAVA_HOME, or else the newest JDK in /usr/lib/jvm.
func NewJDK() (string, error) {
	homes := []string{os.Getenv("NEW_JAVA_HOME")}
	if homes[0] == "" {
		homes, _ = filepath.Glob("/usr/lib/jvm/*") // The pattern is valid.
	}
	newest, newestVersion := "", 0
	for _, home := range homes {
		if version := versionOf(home); version > newestVersion {
			newest, newestVersion = home, version
		}
	}
	if newestVersion < minNewVersion {
		return "", fmt.Errorf("no JDK %d or newer among %q: install one, and set NEW_JAVA_HOME", minNewVersion, homes)
	}
	return newest, nil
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
