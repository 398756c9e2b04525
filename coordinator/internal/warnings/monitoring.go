package warnings

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
)

// MaxMonitoredElections is how many elections of a cell a scrape examines, in name order.
const MaxMonitoredElections = 20_000

// ForUnmonitoredJobs returns a warning if the snapshot leaves jobs out.
func ForUnmonitoredJobs(s *jobindex.Snapshot) []Warning {
	w := Warning{Kind: "monitoring", Name: "jobs"}
	switch {
	case s.Truncated:
		w.Text = fmt.Sprintf("only the first %d jobs by name are monitored: remove retired jobs, or move jobs to another cell",
			jobindex.MaxJobs)
	case s.Stale:
		w.Text = "the node was too busy to check its jobs: try again"
	case s.Unparsed > 0:
		w.Text = fmt.Sprintf("some jobs have not been checked yet (%d), because the node is still reading their records: try again",
			s.Unparsed)
	default:
		return nil
	}
	return []Warning{w}
}

// forUnmonitoredElections returns a warning if a cell has too many elections for each to fire an alert.
func forUnmonitoredElections(elections int, failed failedterms.Report) []Warning {
	w := Warning{Kind: "monitoring", Name: "elections"}
	switch {
	case elections > MaxMonitoredElections:
		w.Text = fmt.Sprintf("only the first %d elections by name can fire an alert: move elections to another cell", MaxMonitoredElections)
	case failed.IsFull:
		w.Text = fmt.Sprintf("%d elections have failed within a day, so failures of others are not counted: move elections to another cell",
			failedterms.MaxElections)
	default:
		return nil
	}
	return []Warning{w}
}
