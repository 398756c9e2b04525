package metrics

import (
	"strings"

	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
)

const (
	// maxDetailedElections is how many elections of a cell always have metrics. Further elections have metrics only while
	// they have no leader.
	maxDetailedElections = 1000
	// electionsPerStep is how many elections one step on the event loop visits.
	electionsPerStep = 1000
)

// electionValues are the metrics of one election.
type electionValues struct {
	name       string
	hasLeader  bool
	isRemoved  bool
	candidates int
}

// readElections returns up to electionsPerStep elections in name order, starting at the given name. It lists the store's records,
// because the election table forgets an election that has neither a leader nor candidates.
func readElections(m *machine.Machine, from string) (list []electionValues) {
	m.Store().Visit(store.Query{Space: store.Elections, Key: from, End: store.Everything}, func(rec store.Record) bool {
		v := electionValues{name: strings.Clone(rec.Key)}
		if e := m.Elections().Get(locks.Name(rec.Key)); e != nil {
			v.hasLeader, v.candidates = e.Leader() != nil, e.WaitingCount()
		} else if r, err := elections.ReadRecord([]byte(rec.Value)); err == nil {
			v.isRemoved = r.Removed()
		}
		list = append(list, v)
		return len(list) < electionsPerStep
	})
	return list
}

// collectElections exports the metrics of the elections.
func (c *Cell) collectElections(put putFunc) {
	count, from, isComplete := 0, "", false
	for !isComplete && count <= warnings.MaxMonitoredElections {
		start := from // The function may still run after readOnLoop has given up.
		list, ok := readOnLoop(c, func(m *machine.Machine) []electionValues { return readElections(m, start) })
		if !ok {
			break
		}
		for _, e := range list {
			from = e.name + "\x00"
			if e.isRemoved {
				continue
			}
			count++
			if count <= maxDetailedElections || (!e.hasLeader && count <= warnings.MaxMonitoredElections) {
				put("conch_election_has_leader", oneIf(e.hasLeader), e.name)
				put("conch_election_candidates", float64(e.candidates), e.name)
			}
		}
		isComplete = len(list) < electionsPerStep
	}
	failed, ok := readOnLoop(c, func(*machine.Machine) failedterms.Report { return c.FailedTerms() })
	for _, e := range failed.Failing {
		put("conch_election_failing", 1, e.Name)
	}
	for _, name := range failed.Removed {
		put("conch_election_removed", 1, name)
	}
	put("conch_election_metrics_truncated", oneIf(!isComplete || count > maxDetailedElections))
	put("conch_election_monitoring_incomplete", oneIf(!isComplete || count > warnings.MaxMonitoredElections || !ok || failed.IsFull))
}
