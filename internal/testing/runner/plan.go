package main

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/testing/tier"
)

const endToEnd = "cmd/conch/e2e"

// portableSupervisor is the flag that selects the command supervisor of macOS and the BSDs on Linux.
const portableSupervisor = "-tags=portable_supervisor"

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
	build := step{name: "build", command: makeTargets("build"), builds: "bin/conch", exclusive: true}
	npm := step{name: "npm", command: makeTargets("npm-tools", "compat-clients"), exclusive: true}
	java := step{name: "java", command: makeTargets("java-client"), exclusive: true} // The end-to-end tests run its jar.
	switch t {
	case tier.Quick:
		return append([]step{build}, quickSteps()...)
	case tier.CI:
		return append([]step{build, npm, java}, ciSteps()...)
	}
	java.command = makeTargets("java-all")
	return append([]step{build, npm, java}, fullSteps()...)
}

func quickSteps() []step {
	return []step{
		goTest("unit", "", []string{"./...", "-" + endToEnd}, "-short", "-p=4"),
		goTest("end-to-end", "", []string{endToEnd}, "-short"),
		{name: "demo", command: makeTargets("demo")},
	}
}

func ciSteps() []step {
	return []step{
		goTest("race", "", append([]string{"./...", "-" + endToEnd}, excludePatterns(withoutRace)...), "-race", "-p=3"),
		goTest("end-to-end", "", []string{endToEnd}),
		goTest("unit", "", withoutRace),
		goTest("compat", "chaos/compat", []string{"./..."}),
		goTest("web-ui", "coordinator/page/browser", []string{"./..."}),
		goTest("examples", "examples", []string{"./..."}),
		// One step runs both linters, because they compile the same test packages. The exceptions have large dependencies.
		{name: "lint-go", command: makeTargets("vet", "staticcheck", "NO_VET=packaging", "NO_STATICCHECK=examples")},
		{name: "demo", command: makeTargets("demo", "demo-cut")},
		goTest("race-sdk", "", []string{"sdk"}, "-race", "-skip=OptionPairs|TestBurst|TestManyClientsSpread"),
		goTest("race-raftnode", "", []string{"raftnode"}, "-race", "-short", "-skip=WhenAnyDiskOperationFails"),
		goTest("portable-supervisor", "", []string{"cmd/conch/child"}, portableSupervisor,
			"-run=TestExitCodeOf|KillTimer|TestLockLoss|AtDeadline|TestNoOrphan|TestBackgroundChildren|ConchAndSupervisor|TestCtrl|Terminal|Process"),
		goTest("gocron", "sdk/gocron", []string{"./..."}),
		goTest("race-wal", "", []string{"raftnode/wal"}, "-race", "-short", "-run=Preallocation|TestOpenChecksLock|TestOpenLogIsLocked"),
		{name: "lint-other", command: makeTargets("lint-other", "page-types")},
		{name: "tidy", command: makeTargets("check-tidy")},
	}
}

func fullSteps() []step {
	var steps []step
	for _, s := range append(ciSteps(),
		goTest("race-slow", "", slowWithRace, "-race"),
		goTest("redis-scripts", "", []string{"redis"}, "-run=TestRandomLuaScripts"), // It is not built with the race detector.
		goTest("portable-all", "", []string{"cmd/conch/child", "cmd/conch/run", "cmd/conch/cli/..."}, portableSupervisor),
		goTest("packaging", "packaging", []string{"./..."}),
		goTest("bench", "bench", []string{"./..."}),
		step{name: "lint-go-all", command: makeTargets("vet", "staticcheck")},
	) {
		if len(s.packages) > 0 {
			s.env = []string{tier.Full.Setting()}
			s.exclusive = s.name == "end-to-end" // Some of its long tests saturate the CPUs.
		}
		steps = append(steps, s)
	}
	return append(steps,
		step{name: "fleet-simulation", command: strings.Fields("go test -count=1 -timeout=60m ./chaos/fleetsim -seeds 20000")},
		step{name: "etcd-suites", dir: "chaos/compat/etcd", command: strings.Fields("go run ./suites")},
		step{name: "planted", command: strings.Fields("go run ./chaos planted -first"), needsRoot: true},
		step{name: "chaos", command: makeTargets("full-chaos"), exclusive: true, needsRoot: true},
	)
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
