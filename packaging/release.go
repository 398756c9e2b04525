package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// repositoryURL is the address of the repository and its releases.
const repositoryURL = "https://github.com/conch-lock/conch"

// exportCommit copies the committed source to a directory.
func exportCommit(to string) error {
	top, err := filepath.Abs("..")
	if err != nil {
		return err
	}
	if out, err := exec.Command("git", "clone", "--quiet", "--depth=1", "--no-tags", "file://"+top, to).CombinedOutput(); err != nil {
		return fmt.Errorf("git clone: %w\n%s", err, out)
	}
	return nil
}

// requireCleanTree rejects a clone with uncommitted changes. The binaries would include the changes, but the clients, the
// Go modules and the release notes would not.
func requireCleanTree(clone string) error {
	changed, err := exec.Command("git", "-C", clone, "status", "--porcelain", "--untracked-files=no").Output()
	if err != nil {
		return fmt.Errorf("a release is made in a clone of the repository, with git installed: %w", err)
	}
	if len(changed) > 0 {
		return fmt.Errorf("a release is made of what is committed: commit these changes or put them aside\n%s",
			bytes.TrimRight(changed, "\n"))
	}
	return nil
}

// versionPattern matches the versions that Go, Debian, Red Hat, Helm, npm and pip all accept and sort in the same order.
// From 2.0.0 on, the Go modules need another path.
var versionPattern = regexp.MustCompile(`^[01](\.(0|[1-9][0-9]*)){2}(-(alpha|beta|rc)\.(0|[1-9][0-9]*))?$`)

// releaseVersion returns the requested version of a release, or otherwise the version in the clone's tag.
func releaseVersion(wanted string) (string, error) {
	if wanted == "" {
		tag, err := exec.Command("git", "describe", "--tags", "--exact-match", "--match", "v[0-9]*").Output()
		if err != nil {
			return "", errors.New("no version is given, and the clone stands on no tag: make release VERSION=1.0.0")
		}
		wanted = strings.TrimSpace(string(tag))
	}
	wanted = strings.TrimPrefix(wanted, "v")
	if !versionPattern.MatchString(wanted) {
		return "", fmt.Errorf("version %q: it is below 2.0.0 and like 1.0.0, or with alpha, beta or rc like 1.0.0-rc.1", wanted)
	}
	return wanted, nil
}

// writeReleaseNotes writes the changelog's section for this version. The fallbacks are the section of the final version of
// a pre-release, and the unreleased section. Relative links are made absolute.
func writeReleaseNotes(r *artifacts, source string) error {
	text, err := os.ReadFile(filepath.Join(source, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	section := ""
	final, _, _ := strings.Cut(r.version, "-")
	for _, s := range strings.Split(string(text), "\n## ")[1:] {
		title, rest, _ := strings.Cut(s, "\n")
		title = strings.Trim(strings.Fields(title + " ")[0], "[]")
		if title == r.version || ((title == final || title == "Unreleased") && section == "") {
			section = strings.TrimSpace(rest)
		}
	}
	if section == "" {
		return fmt.Errorf("CHANGELOG.md has no section for %s: add one with the heading ## %s, and commit it", r.version, final)
	}
	section = absoluteLinks(section, ".", r.version)
	return r.writeFile("conch-"+r.version+"-changes.md", []byte("# Conch "+r.version+"\n\n"+section+"\n"))
}

// replaceOnce replaces a text that must occur exactly once in a file, so that a change of the file is noticed.
func replaceOnce(file, old, by string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if n := bytes.Count(text, []byte(old)); n != 1 {
		return fmt.Errorf("%s has %q %d times, and not once", file, old, n)
	}
	return os.WriteFile(file, bytes.Replace(text, []byte(old), []byte(by), 1), 0o644)
}
