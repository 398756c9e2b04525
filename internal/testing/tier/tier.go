// Package tier assigns a test to one of the three test tiers. Each tier includes the tiers before it.
//
//	Quick  make test  go test -short
//	CI     .ci/run    go test
//	Full   make full  TEST_FULL=1 go test
//
// A test belongs to the quick tier unless it calls [Require].
package tier

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// Tier is a set of tests with a time budget.
type Tier int

// The tiers, from the shortest to the longest.
const (
	Quick Tier = iota
	CI
	Full
)

// FullVariable names the environment variable that enables the tests of the full tier.
const FullVariable = "TEST_FULL"

// String returns the name of the tier, which [Parse] accepts.
func (t Tier) String() string { return [...]string{"quick", "ci", "full"}[t] }

// Command returns the command that runs the tier.
func (t Tier) Command() string { return [...]string{"make test", ".ci/run", "make full"}[t] }

// SkipPrefix returns the text with which [Require] begins the skip message for a test of this tier.
func (t Tier) SkipPrefix() string { return "runs in " + t.Command() + ": " }

// Parse returns the tier with the given name.
func Parse(name string) (Tier, error) {
	for t := Quick; t <= Full; t++ {
		if t.String() == name {
			return t, nil
		}
	}
	return 0, fmt.Errorf("unknown tier %q: must be quick, ci or full", name)
}

// Includes reports whether the running tests include tier t. A test calls Includes to choose the size of its workload.
func Includes(t Tier) bool {
	switch {
	case testing.Short():
		return t == Quick
	case os.Getenv(FullVariable) == "":
		return t <= CI
	}
	return true
}

// Require skips the test unless the running tests include tier t. The reason says what makes the test
// expensive. Without -short, a top-level test also runs if the -run flag spells out its whole name.
func Require(tb testing.TB, t Tier, reason string) {
	tb.Helper()
	if Includes(t) || (!testing.Short() && isNamed(tb.Name(), flag.Lookup("test.run").Value.String())) {
		return
	}
	tb.Skip(t.SkipPrefix() + reason)
}

// isNamed reports whether a -run pattern contains the name of a top-level test as a whole word. Subtests do
// not count, so that the rerun of a failed test does not add subtests of a longer tier.
func isNamed(test, pattern string) bool {
	return !strings.Contains(test, "/") && regexp.MustCompile(`\b`+regexp.QuoteMeta(test)+`\b`).MatchString(pattern)
}
