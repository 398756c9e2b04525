package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
)

// TestBatchUsesNoMoreProcessesThanSeedsOrJobs checks that a batch starts no process without a seed, because such a process would fail.
func TestBatchUsesNoMoreProcessesThanSeedsOrJobs(t *testing.T) {
	for _, c := range []struct {
		seeds uint64
		jobs  int
		want  int
	}{{1, 2, 1}, {1, 1, 1}, {3, 8, 3}, {200, 2, 2}, {1 << 63, 4, 4}} {
		b := seedBatch{Seeds: c.seeds, Jobs: c.jobs}
		if got := b.processCount(); got != c.want {
			t.Errorf("a batch of %d seeds with -jobs %d uses %d processes, want %d", c.seeds, c.jobs, got, c.want)
		}
	}
}

// TestOneSeedRunsEvenIfTheTimeBudgetIsUsedUp checks that at least one seed runs even without time, so that an empty run cannot look like a
// success.
func TestOneSeedRunsEvenIfTheTimeBudgetIsUsedUp(t *testing.T) {
	b := seedBatch{From: 1, Seeds: 5, Step: 1, MaxViolations: 1, Length: time.Second, Budget: 1}
	done := newTally()
	b.runSeeds(done)
	if done.Counts[runs.Seeds] != 1 || done.Counts[virtualSecondsCounter] == 0 {
		t.Errorf("a batch without time left has the counts %v, want %q = 1 and %q above 0", done.Counts, runs.Seeds, virtualSecondsCounter)
	}
}

// TestInvalidSimFlagsAreRejected checks that invalid flags and an unwritable report file are rejected before anything runs.
func TestInvalidSimFlagsAreRejected(t *testing.T) {
	dir := t.TempDir()
	for line, sound := range map[string]bool{
		"-seed 42":                 true,
		"-seed 42 -released=false": true,
		"-seed 3 -seeds 7":         true,
		"-seed 3 -for 7s":          true,
		"-report " + filepath.Join(dir, "report.json"): true,

		"-seed 42 -report x": false,
		"-seed x -seeds 7":   false,
		"-seeds 0":           false,
		"-for -1s":           false,
		"42":                 false,
		"-report " + filepath.Join(dir, "none", "report.json"): false,
	} {
		if _, err := parseSimFlags(strings.Fields(line)); (err == nil) != sound {
			t.Errorf("parseSimFlags(%q) returned the error %v; an error is expected: %t", line, err, !sound)
		}
	}
}

// TestReplayOfInvalidSeedIsAUsageError checks that an invalid run is not reported as a violation.
func TestReplayOfInvalidSeedIsAUsageError(t *testing.T) {
	for _, seed := range []string{"", "42 nodes=0", "42 length=2s faults=999"} {
		if code := replaySeed(seed); code != 2 {
			t.Errorf("replaySeed(%q) returned exit code %d, want 2", seed, code)
		}
	}
}
