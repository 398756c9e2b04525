package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

func TestSuitesAllowFewerSkipsThanTheGate(t *testing.T) {
	for _, c := range []struct{ pkg, message, allowedIn string }{
		{"sdk", "missing: helm", "quick"},
		{"sdk", "needs root: it mounts", "quick ci"},
		{"sdk", "no reason given", "quick ci"},
		{"sdk", "runs in make suite NAME=nodes: it is slow", "quick ci jobs"},
		{"bench/redis", "no elections", "quick ci jobs nodes"},
		{"benchmarks", "no elections", "quick ci"},
	} {
		skip := skippedTest{modulePrefix + c.pkg, "TestA", c.message}
		var allowed []string
		for _, in := range []tier.Tier{tier.Quick, tier.CI, tier.Jobs, tier.Nodes} {
			if skip.isAllowedIn(in) {
				allowed = append(allowed, string(in))
			}
		}
		if got := strings.Join(allowed, " "); got != c.allowedIn {
			t.Errorf("the skip %q is allowed in the tiers %q, want %q", skip, got, c.allowedIn)
		}
	}
}

func TestSkipForLackOfRootIsAllowedOnlyIfRootRunsTheTestLater(t *testing.T) {
	skips := []skippedTest{{"m/a", "TestMount", "needs root: it mounts"}}
	e, s := &executor{account: &account{}}, step{tier: tier.Jobs}
	if got := e.forbiddenSkips(s, skips); len(got) != 0 {
		t.Errorf("the ordinary user's step fails because of %v, want it to pass", got)
	}
	if got := e.forbiddenSkips(rootStep(s, skips), skips); len(got) != 1 {
		t.Errorf("root's step has the forbidden skips %v, want %v", got, skips)
	}
}

func TestSuiteFailsOnUnlistedSkipAndNamesIt(t *testing.T) {
	tier.Require(t, tier.CI, "runs go test")
	tests := goTest("tests", "", []string{"./..."})
	tests.tier = tier.Jobs
	_, summary, _ := runSteps(t, t.TempDir(), map[string]string{
		"go.mod":    "module sample\n\ngo 1.27\n",
		"a_test.go": `package a; import "testing"; func TestA(t *testing.T) { t.Skip("it is broken") }`,
	}, tests)
	requireContains(t, summary, "FAILED in tests", "sample TestA: it is broken\n", "expectedskips.go")
}

func TestEveryExpectedSkipHasAReasonAndOccursInItsPackage(t *testing.T) {
	for _, e := range expectedSkips {
		if e.message == "" || e.reason == "" {
			t.Errorf("the expected skip %+v has an empty field, want a message and a reason", e)
		}
		found := false
		err := filepath.WalkDir(filepath.Join(repositoryRoot, e.pkg), func(name string, _ os.DirEntry, err error) error {
			if err != nil || found || filepath.Ext(name) != ".go" {
				return err
			}
			source, err := os.ReadFile(name)
			found = bytes.Contains(source, []byte(`"`+e.message))
			return err
		})
		if !found {
			t.Errorf("no file in %s has the skip message %q (error: %v): remove it from expectedskips.go", e.pkg, e.message, err)
		}
	}
}

func TestSummaryOfPassingQuickTierHasAtMost25Lines(t *testing.T) {
	var results []result
	for _, s := range plannedSteps(tier.Quick) {
		r := result{step: s}
		for i := range 100 {
			r.skips = append(r.skips, skippedTest{s.name, fmt.Sprint("Test", i), fmt.Sprint("missing: program ", i)})
			r.times = append(r.times, testTime{s.name, fmt.Sprint("Test", i), time.Second})
		}
		results = append(results, r)
	}
	var summary strings.Builder
	printSummary(&summary, "make test", results, time.Minute)
	if lines := strings.Count(summary.String(), "\n"); lines > 25 {
		t.Errorf("the summary has %d lines, want at most 25:\n%s", lines, &summary)
	}
}
