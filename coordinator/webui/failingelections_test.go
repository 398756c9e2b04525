package webui

import (
	"fmt"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
)

func TestFailingElectionWarningsAreGroupedLimitedAndFilteredByPermission(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(permitOp(1, threeShards), shardOp(1, 2, 0), shardOp(1, 3, 1), shardOp(1, 4, 2))
	failing := []failedterms.Election{
		{Name: "a b", Failures: 4, Cause: "red\x1b[31m"},
		{Name: "orders/0", Failures: 5, Cause: "exit code 1", Host: "h1"},
		{Name: "orders/2"},
	}
	s.cfg.FailedTerms = func() failedterms.Report { return failedterms.Report{Failing: slices.Clone(failing)} }
	const hint = ": see the leaders' logs, and conch elections history "
	const plain = `election a b: the work of election "a b" has failed 4 times in a row ("red\x1b[31m")` + hint + "'a b'"
	s.expectWarnings(nil, plain, "election orders/0: 2 shards keep failing; "+
		"the work of election orders/0 has failed 5 times in a row, last on h1 (exit code 1)"+hint+"orders/0")

	for i := range 1000 {
		failing = append(failing, failedterms.Election{Name: fmt.Sprint("tenant-", i)})
	}
	const summary = "election : more elections keep failing (982): see the metric conch_election_failing"
	if got := s.clientWarnings(nil); slices.Index(got, summary) != warnings.MaxPerKind {
		t.Errorf("the warnings are %q, want %d warnings and then %q", got, warnings.MaxPerKind, summary)
	}
	own := Among{Has: func(name string) bool { return name == "a b" }}
	s.expectWarnings(&Part{Locks: own, Elections: own, Sessions: own}, plain)
}
