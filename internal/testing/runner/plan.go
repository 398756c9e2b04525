package main

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/testing/tier"
)

// These packages have steps of their own.
const (
	endToEnd = "cmd/conch/e2e"
	outcomes = "chaos/outcomes"
)

// portableSupervisor is the flag that selects the command supervisor of macOS and the BSDs on Linux.
const portableSupervisor = "-tags=portable_supervisor"

// testTools lists the packages that test the test tools, except for the simulations, which test Conch. make test leaves the tools to
// CI, because linking their tests takes longer than running them.
var (
	testTools   = []string{"chaos/...", "internal/testing/..."}
	simulations = []string{"chaos/sim", "chaos/fleetsim", "chaos/founding"}
)

// withoutRace lists the packages of the root module that CI tests without the race detector.
var withoutRace = append([]string{
	// These packages start no goroutines.
	"bounds", "record", "sessions", "locks", "elections", "rights/...", "sdk/once", "internal/cron",
	"internal/jobrecord", "internal/ordered",
	"coordinator/store", "coordinator/machine", "coordinator/cell", "coordinator/service", "coordinator/peers",
	"coordinator/watch", "coordinator/fleet", "raftnode/snapshot", "etcd/watching", "redis/resp", "zookeeper/znode",
	"cmd/conch/certificates", "cmd/conch/config", "cmd/conch/report",
	// These packages test the repository, or processes that they start.
	"chaos/...", "internal/archtest", "internal/testing/lint", "internal/testing/testcache", "internal/testing/tier",
	// The tests of this package that have goroutines are in the step race-wal.
	"raftnode/wal",
}, slowWithRace...)

// slowWithRace lists the packages that take so long to compile or run with the race detector that only the full tier uses
// the detector on these packages.
var slowWithRace = []string{"cmd/conch/backup", "cmd/conch/cli/...", "raftnode", "sdk"}

// planSteps returns the steps of a tier in starting order. Long steps come first, so that the CPUs are busy until the end.
func planSteps(t tier.Tier) []step {
	// Concurrent go commands do not share work in progress, so the packages that most steps need are compiled first.
	build := prepare("build", "build")
	build.builds = "bin/conch"
	npm := prepare("npm", "npm-tools", "compat-clients")
	java, javaAll := prepare("java", "java-client"), prepare("java", "java-all") // The end-to-end tests run the jars.
	var steps []step
	switch t {
	case tier.Quick:
		steps = append([]step{build}, quickSteps()...)
	case tier.CI:
		steps = slices.Concat([]step{build, npm, java}, unitSteps(), clusterSteps(), ciSteps(), sampleSteps(), shortSteps())
	case tier.Release:
		// In CI, the race detector sees raftnode only through the clusters of other packages' tests.
		raceRaftnode := goTest("race-raftnode", "", []string{"raftnode"}, "-race", "-skip=WhenAnyDiskOperationFails")
		steps = slices.Concat([]step{build, npm, javaAll}, unitSteps(), shortSteps(), sampleSteps(), []step{raceRaftnode},
			releaseSteps(), fixedFaultSteps())
	case tier.Full:
		steps = slices.Concat([]step{build, npm, javaAll}, unitSteps(), shortSteps(), releaseSteps(), fullSteps())
	}
	for i := range steps {
		steps[i].tier = t
	}
	return steps
}

func quickSteps() []step {
	return []step{
		goTest("unit", "", slices.Concat([]string{"./...", "-" + endToEnd}, excludePatterns(testTools), simulations), "-p=6"),
		goTest("end-to-end", "", []string{endToEnd}),
		{name: "demo", command: makeTargets("demo")},
	}
}

// clusterSteps returns the steps that run real clusters in CI and the longer tiers.
func clusterSteps() []step {
	return []step{
		goTest("end-to-end", "", []string{endToEnd}),
		goTest("compat", "chaos/compat", []string{"./..."}),
		goTest("web-ui", "coordinator/page/browser", []string{"./..."}),
		goTest("examples", "examples", []string{"./..."}),
		goTest("outcomes", "", []string{outcomes}), // CI runs only the tests of its table and its checker.
		{name: "demo", command: makeTargets("demo", "demo-cut")},
	}
}

// unitSteps returns the steps that test the root module in CI and the longer tiers, except for its end-to-end tests.
func unitSteps() []step {
	return []step{
		goTest("race", "", append([]string{"./...", "-" + endToEnd}, excludePatterns(withoutRace)...), "-race", "-p=3"),
		goTest("unit", "", append(slices.Clone(withoutRace), "-"+outcomes)),
	}
}

// shortSteps returns the other steps that CI and the longer tiers share.
func shortSteps() []step {
	return []step{
		{name: "vet-platforms", command: makeTargets("vet-platforms")},
		goTest("gocron", "sdk/gocron", []string{"./..."}),
		goTest("race-wal", "", []string{"raftnode/wal"}, "-race", "-run=Preallocation|TestOpenChecksLock|TestOpenLogIsLocked"),
		{name: "lint-other", command: makeTargets("lint-other", "page-types")},
		{name: "tidy", command: makeTargets("check-tidy")},
	}
}

// ciSteps returns the parts of releaseSteps that fit into CI.
func ciSteps() []step {
	return []step{
		// One step runs both linters, because they compile the same test packages. The exceptions have large dependencies.
		{name: "lint-go", command: makeTargets("vet", "staticcheck", "NO_VET=packaging", "NO_STATICCHECK=examples")},
		goTest("deploy", "packaging", []string{"deploytest"}),
	}
}

// sampleSteps returns the parts of the full tier's steps race-slow and portable-all that the shorter tiers run.
func sampleSteps() []step {
	return []step{
		goTest("race-sdk", "", []string{"sdk"}, "-race", "-skip=OptionPairs|TestBurst|TestManyClientsSpread"),
		goTest("portable-supervisor", "", []string{"cmd/conch/child"}, portableSupervisor,
			"-run=TestExitCodeOf|KillTimer|TestLockLoss|AtDeadline|TestNoOrphan|TestBackgroundChildren|ConchAndSupervisor|TestCtrl|Terminal|Process"),
	}
}

// releaseSteps returns the steps that the release check shares with the full tier. Real clusters run alone there, because other
// steps would cause timeouts.
func releaseSteps() []step {
	steps := []step{
		{name: "lint-go", command: makeTargets("vet", "staticcheck")},
		goTest("redis-scripts", "", []string{"redis"}, "-run=TestRandomLuaScripts"), // It is not built with the race detector.
	}
	packaging := goTest("packaging", "packaging", []string{"./...", "-kubetest"})
	kubernetes := goTest("kubernetes", "packaging", []string{"kubetest"})
	kubernetes.needsRoot = true
	for _, s := range append(clusterSteps(), packaging, kubernetes) {
		s.exclusive = true
		steps = append(steps, s)
	}
	return steps
}

// fixedFaultSteps returns five minutes of faults with fixed seeds. The full tier has the step chaos instead.
func fixedFaultSteps() []step {
	return []step{
		{name: "simulation", command: strings.Fields("go run ./chaos sim -seed 1 -seeds 100 -jobs 2"), exclusive: true},
		{
			name: "faults", command: strings.Fields("go run ./chaos procs -seed 1 -for 4m -arrival 1500ms -power"),
			exclusive: true, needsRoot: true,
		},
	}
}

func fullSteps() []step {
	return []step{
		goTest("race-slow", "", slowWithRace, "-race"),
		goTest("portable-all", "", []string{"cmd/conch/child", "cmd/conch/run", "cmd/conch/cli/..."}, portableSupervisor),
		goTest("bench", "bench", []string{"./..."}),
		{name: "fleet-simulation", command: strings.Fields("go test -count=1 -timeout=60m ./chaos/fleetsim -seeds 20000")},
		{name: "etcd-suites", dir: "chaos/compat/etcd", command: strings.Fields("go run ./suites"), exclusive: true},
		{name: "planted", command: strings.Fields("go run ./chaos planted -first"), needsRoot: true},
		{name: "chaos", command: makeTargets("full-chaos"), exclusive: true, needsRoot: true},
	}
}

// prepare returns a step that builds files for the later steps.
func prepare(name string, targets ...string) step {
	return step{name: name, command: makeTargets(targets...), exclusive: true, prepares: true}
}

// goTest returns a step that tests packages. Its timeout is for a hung test, and is generous for a busy machine.
func goTest(name, module string, packages []string, flags ...string) step {
	return step{name: name, dir: module, packages: packages, flags: append(flags, "-timeout=60m")}
}

func makeTargets(targets ...string) []string {
	return append([]string{"make", "-k", "--no-print-directory"}, targets...)
}

func excludePatterns(patterns []string) []string {
	patterns = slices.Clone(patterns)
	for i, pattern := range patterns {
		patterns[i] = "-" + pattern
	}
	return patterns
}
