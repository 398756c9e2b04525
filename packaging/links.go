package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
)

// relativeLink matches the target of a Markdown link to a file of the repository.
var relativeLink = regexp.MustCompile(`\]\(([^#:)\s][^:)\s]*)\)`)

// absoluteLinks points the relative links of a Markdown text in the directory dir to the tag of a version, so that they work
// outside the repository.
func absoluteLinks(text, dir, version string) string {
	return relativeLink.ReplaceAllStringFunc(text, func(link string) string {
		return "](" + repositoryURL + "/blob/v" + version + "/" + path.Join(dir, relativeLink.FindStringSubmatch(link)[1]) + ")"
	})
}

// rewriteReadmeLinks prepares the README in the directory dir of the source for a registry's page.
func rewriteReadmeLinks(source, dir, version string) error {
	file := filepath.Join(source, dir, "README.md")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(file, []byte(absoluteLinks(string(text), dir, version)), 0o644)
}
