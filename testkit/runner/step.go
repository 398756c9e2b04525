package main

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// step is either one run of go test or one other command.
type step struct {
	name string
	dir  string    // the working directory, relative to the repository; for go test, the directory of a module
	tier tier.Tier // selects the tests, and the skips that are allowed

	// packages selects what go test runs: directories relative to dir, where "x/..." includes the
	// subdirectories of x and a leading "-" excludes. The last matching pattern decides.
	packages []string
	flags    []string // the flags of go test

	onlyPackages []string // if not empty, the import paths that go test runs in place of the selected packages

	command []string // the command to run if packages is empty

	exclusive bool   // no other step runs at the same time
	idle      bool   // the step runs tests of deadlines, beside no other kind of step
	needsRoot bool   // with -user, the step runs as root, after the steps that do not
	builds    string // the conch binary that the command writes, which later runs of go test then use
}

// settings returns the environment variables that select the tests of the step.
func (s step) settings() []string {
	if s.idle {
		return []string{s.tier.Setting(), testenv.IdleVariable + "=1"}
	}
	return []string{s.tier.Setting()}
}

// selectsPackage reports whether the step tests the package in a directory, which is relative to the module.
func (s step) selectsPackage(dir string) bool {
	selected := false
	for _, pattern := range s.packages {
		pattern, exclude := strings.CutPrefix(pattern, "-")
		parent, recursive := strings.CutSuffix(pattern, "/...")
		parent = path.Clean(parent)
		if dir == parent || (recursive && (parent == "." || strings.HasPrefix(dir, parent+"/"))) {
			selected = !exclude
		}
	}
	return selected
}

// runsWhole reports whether the step runs all tests of a package that its tier includes.
func (s step) runsWhole(p goPackage) bool {
	isPartial := slices.ContainsFunc(s.flags, func(flag string) bool {
		return strings.HasPrefix(flag, "-run") || strings.HasPrefix(flag, "-skip")
	})
	return path.Clean(s.dir) == p.module && s.selectsPackage(p.dir) && !isPartial
}

// selectSteps returns the steps with the given names, or all steps if there are no names. A name also selects the
// numbered steps that begin with it, such as deadlines.1.
func selectSteps(steps []step, names []string) ([]step, error) {
	if len(names) == 0 {
		return steps, nil
	}
	var known []string
	for _, s := range steps {
		known = append(known, s.name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("this tier has no step %q: must be one of %s", name, strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(steps), func(s step) bool {
		unnumbered, _, _ := strings.Cut(s.name, ".")
		return !slices.Contains(names, s.name) && !slices.Contains(names, unnumbered)
	}), nil
}
