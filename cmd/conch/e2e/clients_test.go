//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestClientsPassConformanceCases runs clients/cases.txt as production runs, with TLS and authentication.
func TestClientsPassConformanceCases(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	conformanceRun{secure: true}.checkResults(t)
}

func TestClientsPassConformanceCasesWithoutTLS(t *testing.T) {
	tier.Require(t, tier.Release, "runs the client cases again")
	t.Parallel()
	conformanceRun{}.checkResults(t)
}

// TestClientsMeetConformanceDeadlines runs clients/deadlines.txt with TLS and authentication.
func TestClientsMeetConformanceDeadlines(t *testing.T) {
	tier.Require(t, tier.Release, "starts six clusters, and waits for timeouts")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	conformanceRun{secure: true}.checkDeadlines(t)
}

// TestReleasedClientsWorkWithCurrentNodes runs the clients of a release with the cases of that release.
func TestReleasedClientsWorkWithCurrentNodes(t *testing.T) {
	tier.Require(t, tier.Release, "runs all client cases again for each release")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	for _, r := range released.OldestAndNewest(released.All[1:]) { // The first release has only the Go client.
		t.Run(r.Commit, func(t *testing.T) {
			run := conformanceRun{clients: filepath.Join(r.NeedSource(t), "clients")}
			if r.HasJavaClient() && includesJava(t, tier.Quick) {
				run.clients = r.NeedJavaBuild(t, "client")
			}
			if _, err := os.Stat(filepath.Join(run.clients, deadlineCases)); err != nil {
				run.runFile(t, resultCases, false) // Up to 1.5.0, one file has both kinds of cases.
				return
			}
			t.Run("results", run.checkResults)
			t.Run("deadlines", run.checkDeadlines)
		})
	}
}

// TestCurrentClientsPassConformanceCasesWithReleasedNodes runs today's cases of results with the nodes of releases since 1.0.0.
func TestCurrentClientsPassConformanceCasesWithReleasedNodes(t *testing.T) {
	tier.Require(t, tier.CI, "runs the client cases again for each release")
	t.Parallel()
	for _, r := range released.OldestAndNewest(released.Since("1.0.0")) {
		t.Run(r.Commit, func(t *testing.T) { conformanceRun{server: r.NeedProgram(t)}.checkResults(t) })
	}
}

// TestCurrentClientsMeetConformanceDeadlinesWithReleasedNodes runs today's cases of deadlines with the nodes of releases since 1.0.0.
func TestCurrentClientsMeetConformanceDeadlinesWithReleasedNodes(t *testing.T) {
	tier.Require(t, tier.Release, "starts six clusters for each release, and waits for timeouts")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	for _, r := range released.OldestAndNewest(released.Since("1.0.0")) {
		t.Run(r.Commit, func(t *testing.T) { conformanceRun{server: r.NeedProgram(t)}.checkDeadlines(t) })
	}
}
