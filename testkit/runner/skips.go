package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	// modulePrefix is left out of package names.
	modulePrefix = "github.com/conch-lock/conch/"
	// skipsFile lists the tests that the last run skipped. The path is relative to the repository.
	skipsFile = ".cache/skipped-tests.txt"
)

// skippedTest is a test that did not run.
type skippedTest struct{ Package, Test, Message string }

func (s skippedTest) String() string {
	return fmt.Sprintf("%s %s: %s", strings.TrimPrefix(s.Package, modulePrefix), s.Test, s.Message)
}

func (s skippedTest) needsRoot() bool { return strings.HasPrefix(s.Message, testenv.RootSkipPrefix) }

func (s skippedTest) needsIdle() bool { return strings.HasPrefix(s.Message, testenv.IdleSkipPrefix) }

// belongsToOtherTier reports whether the test was skipped because it belongs to a tier that t does not include.
func (s skippedTest) belongsToOtherTier(t tier.Tier) bool {
	return slices.ContainsFunc(append([]tier.Tier{tier.CI}, tier.Suites...), func(other tier.Tier) bool {
		return !t.Includes(other) && strings.HasPrefix(s.Message, other.SkipPrefix())
	})
}

// isAllowedIn reports whether a step of tier t can pass with this skip.
func (s skippedTest) isAllowedIn(t tier.Tier) bool {
	switch {
	case t == tier.Quick || s.belongsToOtherTier(t):
		return true
	case strings.HasPrefix(s.Message, testenv.MissingSkipPrefix):
		return false
	}
	return t == tier.CI || slices.ContainsFunc(expectedSkips, func(e expectedSkip) bool { return e.matches(s) })
}

// forbiddenSkips returns the skips that fail a step. A test that root runs in a later step does not count.
func (e *executor) forbiddenSkips(s step, skips []skippedTest) []skippedTest {
	rootRunsLater := e.account != nil && !s.needsRoot
	return slices.DeleteFunc(slices.Clone(skips), func(skip skippedTest) bool {
		return skip.isAllowedIn(s.tier) || (skip.needsRoot() && rootRunsLater)
	})
}

// formatSkips returns a line for each skipped test, in sorted order.
func formatSkips(results []result) (lines []string) {
	for _, r := range results {
		for _, s := range r.skips {
			lines = append(lines, s.String()+"\n")
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
