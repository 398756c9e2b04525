package main

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/tier"
)

// endToEnd is the package that has a step of its own.
const endToEnd = "cmd/conch/e2e"

// portableSupervisor is the flag that selects the command supervisor of macOS and the BSDs on Linux.
const portableSupervisor = "-tags=portable_supervisor"

// testTools lists the packages that test the test tools, except for the simulations, which test Conch. make test leaves the tools to
// CI, because linking their tests takes longer than running them.
var (
	testTools   = []string{"chaos/...", "testkit/..."}
	simulations = []string{"chaos/sim", "chaos/placementsim", "chaos/bootstrap"}
)

// withoutGoroutines lists the packages that start no goroutines.
var withoutGoroutines = []string{
	"internal/bounds", "internal/record", "sessions", "locks", "elections", "coordinator/rbac", "sdk/once", "internal/cron",
	"internal/accesstoken", "internal/jobrecord", "internal/ordered",
	"coordinator/store", "coordinator/machine", "coordinator/cell", "coordinator/service", "coordinator/peers",
	"coordinator/watch", "coordinator/placement", "raftnode/snapshot", "frontend/etcd/watching",
	"frontend/redis/resp", "frontend/zookeeper/znode",
	"cmd/conch/certificates", "cmd/conch/config", "cmd/conch/report",
}

// onlyComputing lists the packages whose tests neither wait nor need the jars.
var onlyComputing = slices.Concat(withoutGoroutines, simulations, []string{"chaos/released/witness"})

// withoutRace lists the packages of the root module that the release check tests without the race detector.
var withoutRace = slices.Concat(withoutGoroutines, []string{
	// These packages test the repository, or processes that they start.
	"chaos/...", "testkit/archtest", "testkit/lint", "testkit/testcache", "testkit/tier",
	// The tests of this package that have goroutines are in the step race-wal.
	"raftnode/wal",
}, slowWithRace)

// slowWithRace lists the packages that take so long to compile or run with the race detector that only the full tier uses
// the detector on these packages.
var slowWithRace = []string{"cmd/conch/backup", "cmd/conch/cli/...", "raftnode", "sdk"}

// planSteps returns the steps of a tier in starting order. Long steps come first, so that the CPUs are busy until the end.
func planSteps(t tier.Tier, deadlineTests []deadlineTest) []step {
	// Concurrent go commands do not share work in progress, so the packages that most steps need are compiled first.
	build := prepare("build", "build")
	build.builds = "bin/conch"
	// The end-to-end tests run the jars.
	prepareCI := []step{build, prepare("npm", "npm-tools"), prepare("java", "java-smoke")}
	prepareAll := append([]step{build, prepare("npm", "npm-tools", "compat-clients")}, javaAndAnalysisSteps()...)
	var steps []step
	switch t {
	case tier.Quick:
		steps = append([]step{build}, quickSteps()...)
	case tier.CI:
		steps = slices.Concat(prepareCI, ciSteps(), smokeSteps())
	case tier.Release:
		steps = slices.Concat(prepareAll, sampleSteps(), releaseSteps(), []step{fixedFaults()})
	case tier.Full:
		steps = slices.Concat(prepareAll, releaseSteps(), fullSteps())
	}
	if t >= tier.CI {
		demo := step{name: "demo", command: makeTargets("demo", "demo-cut"), exclusive: true} // Its workers have short TTLs.
		steps = slices.Concat(steps, []step{demo}, deadlineSteps(t, deadlineTests))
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

// racedInCI lists the packages that CI tests with the race detector. Their tests run most of the concurrent code of a node.
var racedInCI = []string{"coordinator", "coordinator/clientport", "raftnode/transport"}

// raceSDK returns the step that tests the Go client with the race detector, except for the tests that then take too long.
func raceSDK() step {
	return goTest("race-sdk", "", []string{"sdk"}, "-race", "-skip=OptionPairs|TestBurst|TestManyClientsSpread")
}

// ciSteps returns the steps of CI for the root module. None of them must keep time.
func ciSteps() []step {
	return []step{
		// One step runs both linters, because they compile the same test packages. The exceptions have large dependencies.
		compute("lint-go", "vet", "staticcheck", "NO_VET=packaging", "NO_STATICCHECK=examples"),
		compute("lint-other", "lint-other", "page-types"),
		compute("tidy", "check-tidy"),
		goTest("unit", "", slices.Concat([]string{"./...", "-" + endToEnd}, excludePatterns(racedInCI)), "-p=3"),
		goTest("end-to-end", "", []string{endToEnd}),
		goTest("race", "", racedInCI, "-race"),
		raceSDK(),
	}
}

// smokeSteps returns the part of each larger step of the release check that CI runs. The tests with releases are among them,
// because CI guards the SQL routines and the chart.
func smokeSteps() []step {
	return []step{
		compute("platforms", "build-platforms"),
		goTest("compat", "chaos/compat", []string{"etcd"}, "-run=MutexAndLockServiceExcludeEachOther"),
		goTest("examples", "examples", []string{"internal/sqltest"}, "-run=ReleasedFenceSchema|FenceFlagRunsCommand|S3Setup"),
		goTest("go-guide", "examples", []string{"outbox"}),
		goTest("web-ui", "coordinator/webui/browser", []string{"./..."}, "-run=LockCanBeFoundAndBroken|ScriptInjection"),
		goTest("deploy", "packaging", []string{"deploytest"}, "-run=Chart"),
		goTest("gocron", "sdk/gocron", []string{"./..."}),
		goTest("portable-supervisor", "", []string{"cmd/conch/child"}, portableSupervisor, "-run=TestExitCodeOf|TestNoOrphan"),
	}
}

// sampleSteps returns the parts of the full tier's steps race-slow and portable-all that the release check runs.
func sampleSteps() []step {
	raceRaft := goTest("race-raftnode", "", []string{"raftnode"}, "-race", "-skip=WhenAnyDiskOperationFails")
	return append(inPhase("java", onSpareCPU(raceRaft), onSpareCPU(raceSDK())),
		goTest("portable-supervisor", "", []string{"cmd/conch/child"}, portableSupervisor,
			"-run=TestExitCodeOf|KillTimer|TestLockLoss|AtDeadline|TestNoOrphan|TestBackgroundChildren|ConchAndSupervisor|TestCtrl|Terminal|Process"),
	)
}

// javaAndAnalysisSteps returns the step that builds and tests all jars, and the steps that use the CPUs while its tests wait for timers.
func javaAndAnalysisSteps() []step {
	return inPhase("java",
		step{name: "java", command: makeTargets("java-all"), prepares: true},
		compute("lint-go", "vet", "staticcheck"),
		compute("lint-other", "lint-other", "page-types"),
		compute("tidy", "check-tidy"),
		compute("platforms", "vet-platforms"),
		onSpareCPU(step{name: "simulation", command: strings.Fields("go run ./chaos sim -seed 1 -seeds 100 -jobs 2")}),
		onSpareCPU(goTest("unit-computing", "", onlyComputing)),
	)
}

// releaseSteps returns the steps that the release check shares with the full tier.
func releaseSteps() []step {
	steps := []step{
		goTest("end-to-end", "", []string{endToEnd}),
		goTest("race", "", append([]string{"./...", "-" + endToEnd}, excludePatterns(withoutRace)...), "-race", "-p=3"),
		goTest("unit", "", slices.Concat(withoutRace, excludePatterns(onlyComputing))),
		goTest("race-wal", "", []string{"raftnode/wal"}, "-race", "-run=Preallocation|TestOpenChecksLock|TestOpenLogIsLocked"),
		goTest("redis-scripts", "", []string{"frontend/redis"}, "-run=TestRandomLuaScripts"), // It is not built with the race detector.
		goTest("gocron", "sdk/gocron", []string{"./..."}),
	}
	kubernetes := goTest("kubernetes", "packaging", []string{"kubetest"})
	kubernetes.needsRoot = true
	// These suites run the programs of other projects, with those programs' timeouts. They mostly wait, so they can run beside each
	// other, but not beside the steps above.
	return append(steps, inPhase("suites",
		goTest("examples", "examples", []string{"./..."}),
		goTest("packaging", "packaging", []string{"./...", "-kubetest"}),
		goTest("compat", "chaos/compat", []string{"./..."}),
		goTest("web-ui", "coordinator/webui/browser", []string{"./..."}),
		kubernetes,
	)...)
}

// fixedFaults returns the step that injects faults with a fixed seed. The full tier has the step chaos instead.
func fixedFaults() step {
	command := strings.Fields("go run ./chaos procs -seed 1 -for 2m -arrival 1500ms -power")
	return step{name: "faults", command: command, exclusive: true, needsRoot: true}
}

func fullSteps() []step {
	bench := goTest("bench", "bench", []string{"./..."})
	bench.exclusive = true // Its tests check measured times.
	return []step{
		goTest("race-slow", "", slowWithRace, "-race"),
		goTest("portable-all", "", []string{"cmd/conch/child", "cmd/conch/run", "cmd/conch/cli/..."}, portableSupervisor),
		{name: "placement-simulation", command: strings.Fields("go test -count=1 -timeout=60m ./chaos/placementsim -seeds 20000")},
		{
			name:    "cron-simulation",
			command: strings.Fields("go test -count=1 -timeout=60m ./cmd/conch/crontab -run=MatchesLedger -seeds 3000"),
		},
		bench,
		{name: "etcd-suites", dir: "chaos/compat/etcd", command: strings.Fields("go run ./suites"), exclusive: true},
		{name: "planted", command: strings.Fields("go run ./chaos planted -first"), needsRoot: true},
		{name: "chaos", command: makeTargets("full-chaos"), exclusive: true, needsRoot: true},
	}
}

func inPhase(phase string, steps ...step) []step {
	for i := range steps {
		steps[i].phase = phase
	}
	return steps
}

// prepare returns a step that builds files for the later steps.
func prepare(name string, targets ...string) step {
	return step{name: name, command: makeTargets(targets...), exclusive: true, prepares: true}
}

// compute returns a step that only compiles or analyzes code.
func compute(name string, targets ...string) step {
	return onSpareCPU(step{name: name, command: makeTargets(targets...)})
}

// onSpareCPU gives a step only the CPU time that the other steps of its phase leave.
func onSpareCPU(s step) step {
	s.computes = true
	return s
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
