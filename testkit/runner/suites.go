package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/tier"
)

// withoutRace lists the packages of the root module that the suite race leaves out.
var withoutRace = []string{
	// These packages start no goroutines.
	"internal/bounds", "internal/record", "sessions", "locks", "elections", "coordinator/rbac", "sdk/once", "internal/cron",
	"internal/accesstoken", "internal/jobrecord", "internal/ordered",
	"coordinator/store", "coordinator/machine", "coordinator/cell", "coordinator/service", "coordinator/peers",
	"coordinator/watch", "coordinator/placement", "raftnode/snapshot", "frontend/etcd/watching",
	"frontend/redis/resp", "frontend/zookeeper/znode",
	"cmd/conch/certificates", "cmd/conch/config", "cmd/conch/report",
	// These packages test the repository, or processes that they start.
	endToEnd, "chaos/...", "testkit/archtest", "testkit/lint", "testkit/testcache", "testkit/tier",
	// The tests of this package that have goroutines are in the step race-wal.
	"raftnode/wal",
}

const fixedFaults = "go run ./chaos procs -seed 1 -for 2m -arrival 1500ms -power"

var installCompatClients = prepare("npm", "npm-tools", "compat-clients")

// listedSteps has the steps of each suite that the source of the tests does not imply.
var listedSteps = map[tier.Tier][]step{
	tier.Clients:     {buildJava},
	tier.Java:        {prepare("java", "java-all")},
	tier.Frameworks:  {buildJava},
	tier.Rules:       {buildJava},
	tier.Failover:    {buildJava},
	tier.BadLeader:   {buildJava},
	tier.BadFollower: {buildJava},
	tier.Commands: {
		makeStep("platforms", "vet-platforms"),
		makeStep("go-fix", "check-fix", "MODULES=. examples sdk/gocron"),
		goTest("portable-supervisor", "", []string{"cmd/conch/child", "cmd/conch/run", "cmd/conch/cli/..."}, portableSupervisor),
	},
	tier.Nodes: {buildJava},
	tier.Storage: {
		buildJava,
		{name: "faults", command: strings.Fields(fixedFaults), exclusive: true, needsRoot: true},
		goTest("wal", "", []string{"raftnode/wal"}),
		{name: "simulation", command: strings.Fields("go run ./chaos sim -seed 1 -seeds 100 -jobs 2")},
	},
	tier.Cells:    {buildJava},
	tier.Upgrades: {buildJava},
	tier.Race: {
		goTest("race", "", append([]string{"./..."}, excludePatterns(withoutRace)...), "-race", "-p=3"),
		goTest("race-wal", "", []string{"raftnode/wal"}, "-race", "-run=Preallocation|TestOpenChecksLock|TestOpenLogIsLocked"),
	},
	tier.RealTime:   {goTest("real-time", "", []string{"coordinator", "frontend/..."}, "-p=3")},
	tier.Kubernetes: {goTest("kubernetes", "packaging", []string{"kubetest"})},
	tier.Compat:     {installCompatClients, goTest("compat", "chaos/compat", []string{"./..."})},
	tier.ThirdParty: {
		{name: "etcd-suites", dir: "chaos/compat/etcd", command: strings.Fields("go run ./suites"), exclusive: true},
		goTest("bench", "bench", []string{"./..."}),
	},
	tier.SQL: {
		installCompatClients,
		{name: "demo", command: makeTargets("demo-cut"), exclusive: true}, // Its workers have short TTLs.
		makeStep("lint-go", "staticcheck", "NO_STATICCHECK=."),
		goTest("examples", "examples", []string{"./..."}),
	},
	tier.WebUI: {prepare("npm", "npm-tools"), goTest("web-ui", "coordinator/webui/browser", []string{"./..."})},
	tier.Packaging: {
		makeStep("lint-go", "vet", "MODULES=packaging"),
		goTest("packaging", "packaging", []string{"./...", "-kubetest"}),
	},
}

// suiteSteps returns the listed steps of a suite, a step for each module with further tests that name the suite, and the steps for
// the suite's deadline tests.
func suiteSteps(suite tier.Tier, suiteTests []sourceTest) []step {
	steps := slices.Clone(listedSteps[suite])
	byModule := map[string][]sourceTest{}
	var deadlineTests []sourceTest
	for _, test := range suiteTests {
		switch {
		case !slices.Contains(test.suites, suite):
		case test.hasDeadline:
			deadlineTests = append(deadlineTests, test)
		case !slices.ContainsFunc(steps, func(s step) bool { return s.runsWhole(test.goPackage) }):
			byModule[test.module] = append(byModule[test.module], test)
		}
	}
	for i, module := range slices.Sorted(maps.Keys(byModule)) {
		steps = append(steps, namedTestsStep(fmt.Sprint("tests.", i+1), byModule[module]))
	}
	return append(steps, deadlineSteps(deadlineTests)...)
}

// maxStepsPerPackage is large enough to spread the tests evenly over the running steps. Each step links its tests again.
const maxStepsPerPackage = 2 * parallelSteps

// deadlineSteps returns the steps that run deadline tests. The tests that share the machine come first, in numbered steps that run only
// beside each other. The last step runs the other tests one at a time.
func deadlineSteps(tests []sourceTest) (steps []step) {
	var alone []sourceTest
	sharing := map[string][]sourceTest{} // by package
	for _, test := range tests {
		if test.sharesMachine {
			sharing[test.dir] = append(sharing[test.dir], test)
		} else {
			alone = append(alone, test)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(sharing)) {
		// The tests of a file take similar times, so neighbors go to different steps.
		groups := make([][]sourceTest, min(len(sharing[dir]), maxStepsPerPackage))
		for i, test := range sharing[dir] {
			groups[i%len(groups)] = append(groups[i%len(groups)], test)
		}
		for _, group := range groups {
			steps = append(steps, deadlineStep(fmt.Sprint("deadlines.", len(steps)+1), group))
		}
	}
	if len(alone) > 0 {
		last := deadlineStep("deadlines", alone)
		last.exclusive = true
		steps = append(steps, last)
	}
	return steps
}

// deadlineStep returns a step that runs tests one at a time. It runs as root, because several of the tests cut networks, and because
// root's steps come last.
func deadlineStep(name string, tests []sourceTest) step {
	s := namedTestsStep(name, tests, "-p=1")
	s.idle, s.needsRoot = true, true
	return s
}

// namedTestsStep returns a step that runs only the given tests, which are in one module.
func namedTestsStep(name string, tests []sourceTest, flags ...string) step {
	var packages, names []string
	for _, test := range tests {
		packages, names = append(packages, test.dir), append(names, test.name)
	}
	module := strings.TrimPrefix(tests[0].module, ".") // A step of the root module has no directory.
	return goTest(name, module, slices.Compact(packages), append(flags, "-run=^"+strings.Join(names, "$|^")+"$")...)
}
