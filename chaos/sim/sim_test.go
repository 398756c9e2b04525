package sim

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	seeds = flag.Int("seeds", defaultSeeds(), "how many seeds to run")
	from  = flag.Uint64("from", 1, "the first seed")
	logs  = flag.Bool("logs", false, "print what happens")
)

func defaultSeeds() int {
	if tier.Includes(tier.CI) {
		return 24
	}
	return 8
}

// TestMain collects garbage less often, because a run allocates much and retains little.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	os.Exit(m.Run())
}

// TestRandomSimulationsViolateNoInvariant runs a range of seeds, and logs which situations they did not reach. A run of the nightly size
// has to reach all situations.
func TestRandomSimulationsViolateNoInvariant(t *testing.T) {
	var all Tally
	for s := *from; s < *from+uint64(*seeds); s++ {
		cfg := Config{Seed: s}
		if *logs {
			cfg.Log = os.Stdout
		}
		r, err := Run(cfg)
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	t.Logf("not met in %d seeds: %q", *seeds, all.Missing())
}

// TestLockLatencyStaysBoundedWithOneNodeDownOrSlow checks that clients of the other nodes wait at most three times as long as usual for a
// lock while one node is down or slow, or while a session with many locks ends. A noisy tenant must not slow them down much either.
func TestLockLatencyStaysBoundedWithOneNodeDownOrSlow(t *testing.T) {
	tier.Require(t, tier.Storage, "simulates ten long runs")
	var all Tally
	for s := *from; s < *from+max(10, uint64(*seeds)/4); s++ {
		r, err := Run(Config{Seed: s, Work: Degradation})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range []coverage.Situation{oneDown, slowFollower, slowLeader, largeSessionEnded, noisyTenantMeasured} {
		if all.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

// TestSameSeedGivesSameRun checks that the same seed produces the same run, down to the last event.
func TestSameSeedGivesSameRun(t *testing.T) {
	tier.Require(t, tier.CI, "runs several seeds twice")
	for _, cfg := range []Config{{Seed: 42}, {Seed: 45, Work: Watching}, {Seed: 46, Work: Auth}} {
		a, err := Run(cfg)
		if err != nil {
			t.Fatal(err)
		}
		b, err := Run(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if a.Trace != b.Trace {
			t.Fatalf("two runs of %v have the traces %v and %v, want the same", cfg, a.Trace, b.Trace)
		}
		if a.Events != b.Events {
			t.Fatalf("two runs of %v have %d and %d events, want the same", cfg, a.Events, b.Events)
		}
		if a.Entries != b.Entries {
			t.Fatalf("two runs of %v have %d and %d entries, want the same", cfg, a.Entries, b.Entries)
		}
		if a.Tally != b.Tally {
			t.Fatalf("two runs of %v have the counters %+v and %+v, want the same", cfg, a.Tally, b.Tally)
		}
	}
}

// TestSimulationsWithCorruptFilesViolateNoInvariant runs seeds that corrupt files. In some runs, a node must refuse to start and name the
// corrupt file. In other runs, a node must recover from an older snapshot without help from its peers.
func TestSimulationsWithCorruptFilesViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates more seeds of one workload")
	var sum Tally
	for seed := range uint64(10) {
		r, err := Run(Config{Seed: seed + 1, Work: Corruption})
		if err != nil {
			t.Fatal(err)
		}
		for s, n := range r.Tally.Situations {
			sum.Situations[s] += n
		}
	}
	for _, s := range []coverage.Situation{damaged, damagedAlone, damageRefused, damageRepaired, diskLost} {
		if sum.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

// TestSimulationsWithSlowLeaderDiskViolateNoInvariant runs only the planned faults of slow disks. Leaders must apply entries before their
// own fsync, and then fail or lose power.
func TestSimulationsWithSlowLeaderDiskViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates more seeds of one fault")
	var all Tally
	for s, runs := *from, 0; runs < *seeds; s++ {
		cfg := Config{Seed: s}
		_, plan := cfg.faultPlan()
		for i, p := range plan {
			if p.kind == faultSlowDisk {
				cfg.Only = append(cfg.Only, i)
			}
		}
		if len(cfg.Only) < 3 {
			continue
		}
		runs++
		r, err := Run(cfg)
		if err != nil {
			t.Fatalf("%v: %v", cfg, err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range []coverage.Situation{
		leaderDiskStalled, appliedBeforeSync, failedAfterCommit, crashedAfterCommit, allCrashedAfterCommit, leaderLostApplied,
	} {
		t.Logf("%s: %d times", s, all.Situations[s])
		if all.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

// TestSimulationsWithCachedLocksViolateNoInvariant checks that in runs with lock caching, clients grant cached locks locally, and the cell
// recalls such locks.
func TestSimulationsWithCachedLocksViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates more seeds of one workload")
	var all Tally
	for s := *from; s < *from+max(12, uint64(*seeds)/8); s++ {
		r, err := Run(Config{Seed: s, Work: Caching, Versions: AllCurrent, Pace: 1})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range []coverage.Situation{
		cachedLockReused, cachedLockReturned, invariants.TryQueuedBehindCachedLock, invariants.GraceEnded,
		invariants.AnyOfGrantedAfterWaiting,
	} {
		if all.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

// BenchmarkSeed measures the simulated seconds per real second on one core, with three nodes and all faults.
func BenchmarkSeed(b *testing.B) {
	virtual, seed := 0.0, uint64(0)
	for b.Loop() {
		seed++
		if seed%4 == 0 {
			seed++ // Skip the seeds that have five nodes.
		}
		r, err := Run(Config{Seed: seed})
		if err != nil {
			b.Fatal(err)
		}
		virtual += r.Virtual.Seconds()
	}
	b.ReportMetric(virtual/b.Elapsed().Seconds(), "virtual-s/s")
}
