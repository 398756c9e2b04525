// Package tier assigns a test to one of the four test tiers. Each tier includes the tiers before it.
//
//	Quick    make test           go test
//	CI       .ci/run             TEST_TIER=ci go test
//	Release  make release-check  TEST_TIER=release go test
//	Full     make full           TEST_TIER=full go test
//
// A test belongs to the quick tier unless it calls [Require]. Only the full tier may use random seeds.
package tier

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// Tier is a set of tests with a time budget.
type Tier int

// The tiers, from the shortest to the longest.
const (
	Quick Tier = iota
	CI
	Release
	Full
)

// Variable names the environment variable that selects a tier. The default is the quick tier.
const Variable = "TEST_TIER"

// String returns the name of the tier, which [Parse] accepts.
func (t Tier) String() string { return [...]string{"quick", "ci", "release", "full"}[t] }

// Command returns the command that runs the tier.
func (t Tier) Command() string {
	return [...]string{"make test", ".ci/run", "make release-check", "make full"}[t]
}

// Setting returns the entry of a process's environment that selects the tier.
func (t Tier) Setting() string { return Variable + "=" + t.String() }

// SkipPrefix returns the text with which [Require] begins the skip message for a test of this tier.
func (t Tier) SkipPrefix() string { return "runs in " + t.Command() + ": " }

// Parse returns the tier with the given name.
func Parse(name string) (Tier, error) {
	for t := Quick; t <= Full; t++ {
		if t.String() == name {
			return t, nil
		}
	}
	return 0, fmt.Errorf("unknown tier %q: must be quick, ci, release or full", name)
}

// Selected returns the tier of the running tests.
func Selected() Tier {
	selected, err := Parse(cmp.Or(os.Getenv(Variable), Quick.String()))
	if err != nil { // A misspelled tier must not pass with fewer tests.
		fmt.Fprintf(os.Stderr, "%s: %v\n", Variable, err)
		os.Exit(2)
	}
	return selected
}

// Includes reports whether the running tests include tier t. A test calls Includes to choose the size of its workload.
func Includes(t Tier) bool { return t <= Selected() }

// namedTests maps the name of each test that runs only because -run names it to the tier that the test requires.
var namedTests sync.Map

// Of returns the tier in which a test runs. That is the selected tier, unless [Require] has admitted the top-level test by its name.
func Of(tb testing.TB) Tier {
	topLevel, _, _ := strings.Cut(tb.Name(), "/")
	if required, ok := namedTests.Load(topLevel); ok {
		return required.(Tier)
	}
	return Selected()
}

// Require skips the test unless the running tests include tier t. The reason says what makes the test
// expensive. A top-level test also runs if the -run flag spells out its whole name.
func Require(tb testing.TB, t Tier, reason string) {
	tb.Helper()
	switch {
	case Includes(t):
	case testenv.IsNamed(tb):
		namedTests.Store(tb.Name(), max(t, Of(tb)))
	default:
		tb.Skip(t.SkipPrefix() + reason)
	}
}
