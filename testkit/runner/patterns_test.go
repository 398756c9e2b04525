package main

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
)

// The tests of this file exist because go test succeeds if a pattern matches no test.

const repositoryRoot = "../.."

var (
	testDeclaration = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	// documentedPattern matches the argument of -run in a command, and the name in the note of a code block.
	documentedPattern = regexp.MustCompile(`go test [^\n` + "`" + `]*-run '?([\w|\\]+)|\((Test\w+) runs it\)`)
	testMention       = regexp.MustCompile(`\bTest[A-Z]\w+`)
)

// testNames returns the names of the tests in the packages that the filter accepts.
func testNames(t *testing.T, accept func(goPackage) bool) (names []string) {
	t.Helper()
	repository := os.DirFS(repositoryRoot)
	for _, p := range testedPackages(t, repository) {
		if !accept(p) {
			continue
		}
		files, err := fs.Glob(repository, path.Join(p.module, p.dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			for _, match := range testDeclaration.FindAllStringSubmatch(readRepositoryFile(t, file), -1) {
				names = append(names, match[1])
			}
		}
	}
	return names
}

func readRepositoryFile(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(path.Join(repositoryRoot, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// expectMatches checks that each alternative of a pattern matches a name.
func expectMatches(t *testing.T, source, pattern string, names []string) {
	t.Helper()
	for alternative := range strings.SplitSeq(pattern, "|") {
		if !slices.ContainsFunc(names, regexp.MustCompile(alternative).MatchString) {
			t.Errorf("%s: the pattern %q matches no test, want at least one", source, alternative)
		}
	}
}

func TestRunAndSkipPatternsOfStepsMatchExistingTests(t *testing.T) {
	for _, s := range stepsOfAllTiers() {
		for _, flag := range slices.Concat(s.flags, s.command) {
			if name, pattern, _ := strings.Cut(flag, "="); name == "-run" || name == "-skip" {
				isSelected := func(p goPackage) bool {
					return path.Clean(s.dir) == p.module && (s.selectsPackage(p.dir) || slices.Contains(s.command, "./"+p.dir))
				}
				expectMatches(t, "step "+s.name, pattern, testNames(t, isSelected))
			}
		}
	}
}

func TestRunPatternsInDocsAndChaosMatchExistingTests(t *testing.T) {
	names := testNames(t, func(goPackage) bool { return true })
	pages, err := docexamples.Pages(repositoryRoot)
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range append(pages, docexamples.Page{Name: "Makefile", Text: readRepositoryFile(t, "Makefile")}) {
		for _, match := range documentedPattern.FindAllStringSubmatch(page.Text, -1) {
			expectMatches(t, page.Name, strings.ReplaceAll(match[1]+match[2], `\`, ""), names)
		}
	}
	for _, file := range []string{"chaos/all.go", "chaos/long_tests.go"} {
		for _, mention := range testMention.FindAllString(readRepositoryFile(t, file), -1) {
			expectMatches(t, file, "^"+mention, names)
		}
	}
}
