package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestMain(m *testing.M) {
	testcache.Disable() // the commands under test run the go command
	m.Run()
}

// TestSkippedOrMissingGoTestIsReportedAsViolation checks that a passing test is no violation, and that a skipped or missing test is a
// violation.
func TestSkippedOrMissingGoTestIsReportedAsViolation(t *testing.T) {
	tier.Require(t, tier.CI, "runs go test")
	for name, want := range map[string]string{
		"TestCrashFaultAndFuzzCountsAreParsedFromTestOutput": "",
		"TestFixtureThatAlwaysSkips":                         "was not run",
		"TestThatIsNowhere":                                  "was not run",
	} {
		var out bytes.Buffer
		done, err := longTest{pkg: ".", name: name}.runGoTest(t.Context(), &out)
		if err != nil {
			t.Errorf("running %s returned %v, want no error\n%s", name, err, out.Bytes())
			continue
		}
		if n := min(1, len(want)); len(done.Found) != n {
			t.Errorf("running %s gave the violations %+v, want %d violation(s)\n%s", name, done.Found, n, out.Bytes())
			continue
		}
		if len(done.Found) > 0 && !strings.Contains(done.Found[0].What, want) {
			t.Errorf("running %s gave the violation %q, want it to contain %q\n%s", name, done.Found[0].What, want, out.Bytes())
		}
	}
}

func TestFixtureThatAlwaysSkips(t *testing.T) {
	t.Skip("TestSkippedOrMissingGoTestIsReportedAsViolation needs a skipped test")
}

// TestCrashFaultAndFuzzCountsAreParsedFromTestOutput checks that the counters match the output of the tests that they parse.
func TestCrashFaultAndFuzzCountsAreParsedFromTestOutput(t *testing.T) {
	done := runs.New()
	countCrashes([]byte("    crash_test.go:286: seed 0: 1000 operations, 9594 crashes"), done)
	countFailover([]byte("counter_test.go:85: 7 updates by 3 competing commands in 9s, the leader killed 2 times, no update lost\n"), done)
	n := countExecutions([]byte("fuzz: elapsed: 3s, execs: 5 (1/sec)\nfuzz: elapsed: 6s, execs: 10 (1/sec)\n"))
	if got := done.Counts[runs.Crashes]; got != 9594 {
		t.Errorf("countCrashes parsed %d crashes from the test output, want 9594", got)
	}
	if got := done.TotalFaults(); got != 2 {
		t.Errorf("countFailover parsed %d faults from the test output, want 2", got)
	}
	if n != 10 {
		t.Errorf("countExecutions parsed %d executions from the fuzzer's output, want 10", n)
	}
}

// TestFindFuzzTargetsListsKnownTargetsWithoutDuplicates checks that known fuzz targets are found exactly once.
func TestFindFuzzTargetsListsKnownTargetsWithoutDuplicates(t *testing.T) {
	t.Chdir("..")
	all, err := findFuzzTargets(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []fuzzTarget{{"./coordinator", "FuzzStream"}, {"./raftnode/wal", "FuzzOpen"}} {
		if n := len(slices.DeleteFunc(slices.Clone(all), func(x fuzzTarget) bool { return x != want })); n != 1 {
			t.Errorf("the fuzz target %v was found %d times, want once", want, n)
		}
	}
	if len(all) < 20 {
		t.Errorf("found %d fuzz targets, want at least 20", len(all))
	}
}

// TestTimeBudgetIsSplitAmongTestSuitesByWeight checks that the remaining time is divided among the layers by weight.
func TestTimeBudgetIsSplitAmongTestSuitesByWeight(t *testing.T) {
	lane := []layer{{name: "a", weight: 1}, {name: "b", weight: 4}, {name: "c", weight: 1}}
	left, got := time.Minute, []time.Duration{}
	for i := range lane {
		got = append(got, timeShare(lane, i, left))
		left -= got[i]
	}
	if want := []time.Duration{10 * time.Second, 40 * time.Second, 10 * time.Second}; !slices.Equal(got, want) {
		t.Errorf("the layers' shares of a minute are %v, want %v", got, want)
	}
	if of := timeShare(lane, 1, 8*time.Hour); of != maxLayerTime {
		t.Errorf("a layer's share of 8 hours is %v, want the limit of %v", of, maxLayerTime)
	}
}

// TestEveryTestSuiteHasATimeWeightAndAnExistingSubcommand checks that every layer has a weight and runs an existing subcommand.
func TestEveryTestSuiteHasATimeWeightAndAnExistingSubcommand(t *testing.T) {
	for _, l := range allLayers(true, sim.Length) {
		args := l.command(time.Minute, 3, "x")
		if l.weight == 0 || !slices.ContainsFunc(subcommands, func(k subcommand) bool { return k.name == args[0] }) {
			t.Errorf("layer %q has the weight %v and runs %q, want a nonzero weight and an existing subcommand", l.name, l.weight, args)
		}
	}
}

// TestUnrunnableSuiteAndNeverInjectedFaultAreReportedAsViolations checks that a layer that cannot run is dropped, and that its failures are
// violations. A fault that never occurred in a long run is also a violation.
func TestUnrunnableSuiteAndNeverInjectedFaultAreReportedAsViolations(t *testing.T) {
	bad := layer{
		name:    "bad",
		weight:  1,
		command: func(time.Duration, uint64, string) []string { return []string{"-test.run=^$", "-no-such-flag"} },
	}
	r := &layerRunner{dir: t.TempDir(), end: time.Now().Add(time.Hour), tallies: map[string]*runs.Tally{}}
	r.runLane(t.Context(), []layer{bad})
	if n := len(r.tallies["bad"].Found); n != maxQuickFailures {
		t.Errorf("a layer that cannot run has %d violations, want %d", n, maxQuickFailures)
	}
	r.tallies["idle"] = &runs.Tally{Faults: map[string]uint64{"kill": 2, "ring": 0}, Judged: map[string]uint64{"beliefs": 0}}
	enough := func(yes bool) func(*runs.Tally) bool { return func(*runs.Tally) bool { return yes } }
	if found := r.sumResults([]layer{{name: "idle", expectsFullCoverage: enough(true)}}).Found; len(found) != 2 {
		t.Errorf("a run that expects full coverage has the violations %+v, want 2: for the zero counters \"ring\" and \"beliefs\"", found)
	}
	if found := r.sumResults([]layer{{name: "idle", expectsFullCoverage: enough(false)}, bad}).Found; len(found) != maxQuickFailures {
		t.Errorf("a short run has the violations %+v, want only the %d failures of the bad layer", found, maxQuickFailures)
	}
}
