package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// seedVariable names the environment variable with the seed of the property tests.
const seedVariable = "RAPID_SEED"

// searches maps the name of each search to a function that runs the search for a time.
var searches = map[string]func(ctx context.Context, e *executor, length time.Duration) []result{
	"seeds":   searchSeeds,
	"faults":  searchWithChaos("all"),
	"planted": searchWithChaos("planted", "-first"),
}

// searchWithChaos returns a search that runs a command of chaos.
func searchWithChaos(args ...string) func(context.Context, *executor, time.Duration) []result {
	return func(ctx context.Context, e *executor, length time.Duration) []result {
		command := slices.Concat([]string{"go", "run", "./chaos"}, args, []string{"-for", length.String()})
		return e.run(ctx, withBuild(tier.CI, []step{buildJava, {name: args[0], command: command, exclusive: true, needsRoot: true}}))
	}
}

// searchSeeds runs rounds with random seeds until one fails or the time has passed, and returns the results of the last round.
func searchSeeds(ctx context.Context, e *executor, length time.Duration) []result {
	for end := time.Now().Add(length); ; {
		seed := rand.Uint32() | 1 // rapid treats 0 as no seed.
		_ = os.Setenv(seedVariable, fmt.Sprint(seed))
		results := e.run(ctx, withBuild(tier.CI, seedSteps(seed)))
		if time.Now().After(end) || slices.ContainsFunc(results, func(r result) bool { return r.err != nil }) {
			return results
		}
	}
}

// propertyTests lists the packages whose tests take their seed from seedVariable.
var propertyTests = []string{
	"coordinator", "coordinator/cell", "coordinator/internal/backup", "coordinator/internal/jobplan", "coordinator/machine",
	"coordinator/rbac", "coordinator/store", "coordinator/watch", "coordinator/webui", "elections", "frontend/zookeeper/znode",
	"internal/jobrecord", "internal/record", "locks", "raftnode", "raftnode/transport", "sessions",
}

// seedSteps returns some minutes of the tests that otherwise have fixed seeds.
func seedSteps(seed uint32) []step {
	seeded := func(name, command string) step {
		return step{name: name, command: strings.Fields(fmt.Sprintf(command, seed))}
	}
	return []step{
		buildJava,
		goTest("properties", "", propertyTests),
		goTest("procedures", "", []string{endToEnd}, "-run=TestProceduresInAnyOrderKeepURLsLocksAndPermissions"),
		seeded("simulation", "go run ./chaos sim -seed %d -seeds 300"),
		seeded("placement", "go test ./chaos/placementsim -from %d -seeds 2000"),
		seeded("cron", "go test ./cmd/conch/crontab -run=MatchesLedger -from %d -seeds 300"),
	}
}
