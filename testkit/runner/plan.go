package main

import (
	"slices"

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

// planSteps returns the steps of a tier in starting order. Long steps come first, so that the CPUs are busy until the end.
func planSteps(t tier.Tier, suiteTests []sourceTest) []step {
	switch t {
	case tier.Quick:
		return withBuild(t, quickSteps())
	case tier.CI:
		return withBuild(t, slices.Concat([]step{prepare("npm", "npm-tools"), buildJava}, ciSteps(), smokeSteps()))
	}
	return withBuild(t, suiteSteps(t, suiteTests))
}

// withBuild assigns the steps to a tier, after a step that builds the binary. Concurrent go commands do not share work in progress,
// so the packages that most steps need are compiled first.
func withBuild(t tier.Tier, steps []step) []step {
	build := prepare("build", "build")
	build.builds = "bin/conch"
	steps = append([]step{build}, steps...)
	for i := range steps {
		steps[i].tier = t
	}
	return steps
}

// buildJava builds the jar that the tests of all four clients run.
var buildJava = prepare("java", "java-smoke")

var demo = makeStep("demo", "demo")

func quickSteps() []step {
	return []step{
		goTest("unit", "", slices.Concat([]string{"./...", "-" + endToEnd}, excludePatterns(testTools), simulations), "-p=6"),
		goTest("end-to-end", "", []string{endToEnd}),
		demo,
	}
}

// ciSteps returns the steps of CI for the root module.
func ciSteps() []step {
	return []step{
		goTest("unit", "", []string{"./...", "-" + endToEnd}, "-p=3"),
		goTest("end-to-end", "", []string{endToEnd}),
		// One step runs both linters, because they compile the same test packages. The exceptions have large dependencies.
		makeStep("lint-go", "vet", "staticcheck", "NO_VET=packaging", "NO_STATICCHECK=examples"),
		makeStep("lint-other", "lint-other", "page-types"),
		makeStep("tidy", "check-tidy"),
	}
}

// smokeSteps returns the gate's samples of the suites of the other modules. The tests with releases are among them, because the gate
// guards the SQL routines and the chart.
func smokeSteps() []step {
	return []step{
		goTest("compat", "chaos/compat", []string{"etcd"}, "-run=MutexAndLockServiceExcludeEachOther"),
		goTest("examples", "examples", []string{"internal/sqltest"}, "-run=ReleasedFenceSchema|FenceFlagRunsCommand|S3Setup"),
		goTest("go-guide", "examples", []string{"outbox"}),
		goTest("web-ui", "coordinator/webui/browser", []string{"./..."}, "-run=LockCanBeFoundAndBroken|ScriptInjection"),
		goTest("deploy", "packaging", []string{"deploytest"}, "-run=Chart"),
		goTest("package", "packaging", []string{"."}, "-run=DebianPackageInstalls"),
		goTest("gocron", "sdk/gocron", []string{"./..."}),
		goTest("portable-supervisor", "", []string{"cmd/conch/child"}, portableSupervisor, "-run=TestExitCodeOf|TestNoOrphan"),
		demo,
	}
}

// prepare returns a step that builds files for the later steps.
func prepare(name string, targets ...string) step {
	return step{name: name, command: makeTargets(targets...), exclusive: true}
}

// makeStep returns a step that runs targets of the Makefile.
func makeStep(name string, targets ...string) step {
	return step{name: name, command: makeTargets(targets...)}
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
