// Lint checks the Python, JavaScript and shell files of the repository in the working directory.
//
//	Python      ruff, and mypy on files that are not tests
//	JavaScript  oxlint
//	shell       shellcheck
//
// It finds files by extension or by their #! line. Files that predate the linters are listed in
// tools/lint/exempt.txt and are not checked. The exit code is 1 if a linter reports a finding or is missing.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
)

// configDir has the list of exempt files and the settings of the linters.
const configDir = "tools/lint"

// linter is a program that checks the files of one language.
type linter struct {
	language language
	command  []string
	install  string
	// typeChecker leaves out tests, and checks each directory separately, because scripts in different directories may share a name.
	typeChecker bool
}

// configuredLinters returns the linters with the settings of the repository at root.
func configuredLinters(root string) []linter {
	config := func(name string) string { return filepath.Join(root, configDir, name) }
	return []linter{
		{
			language: python,
			command:  []string{"ruff", "check", "--quiet", "--no-cache", "--config", config("ruff.toml")},
			install:  "install it from PyPI",
		},
		{
			language:    python,
			command:     []string{"mypy", "--config-file", config("mypy.ini")},
			install:     "install it from PyPI",
			typeChecker: true,
		},
		{
			language: javaScript,
			command: []string{
				filepath.Join(root, "tools/page/node_modules/.bin/oxlint"), "--deny-warnings", "--config", config("oxlint.json"),
			},
			install: "make lint-other installs it with npm",
		},
		{
			language: shell,
			command:  []string{"shellcheck", "--external-sources", "--source-path=SCRIPTDIR"},
			install:  "install the package shellcheck",
		},
	}
}

func main() {
	root, err := os.Getwd()
	if err == nil {
		err = lintRepository(root, configuredLinters(root), os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// lintRepository runs every linter, also after one has failed.
func lintRepository(root string, linters []linter, out io.Writer) error {
	files, err := findFiles(root)
	if err != nil {
		return err
	}
	var errs []error
	for _, l := range linters {
		errs = append(errs, l.checkFiles(root, files[l.language], out))
	}
	return errors.Join(errs...)
}

func (l linter) name() string { return filepath.Base(l.command[0]) }

func (l linter) checkFiles(root string, files []string, out io.Writer) error {
	batches := [][]string{files}
	if l.typeChecker {
		files = slices.DeleteFunc(slices.Clone(files), isTest)
		batches = groupByDirectory(files)
	}
	fmt.Fprintf(out, "%s: %d files\n", l.name(), len(files))
	if len(files) == 0 {
		return nil
	}
	if _, err := exec.LookPath(l.command[0]); err != nil {
		return fmt.Errorf("%s is missing: %s", l.name(), l.install)
	}
	var failed error
	for _, batch := range batches {
		cmd := exec.Command(l.command[0], l.command[1:]...)
		for _, file := range batch {
			cmd.Args = append(cmd.Args, "./"+file) // A name that begins with a dash is not a flag.
		}
		cmd.Dir, cmd.Stdout, cmd.Stderr = root, out, out
		if err := cmd.Run(); err != nil {
			failed = fmt.Errorf("%s failed: %w", l.name(), err)
		}
	}
	return failed
}

func groupByDirectory(files []string) (groups [][]string) {
	for _, file := range files {
		i := slices.IndexFunc(groups, func(group []string) bool { return path.Dir(group[0]) == path.Dir(file) })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], file)
	}
	return groups
}
