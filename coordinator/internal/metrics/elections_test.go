package metrics

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestElectionMetricsShowLeadersAndCandidatesUpToSeriesLimit(t *testing.T) {
	node := memcell.NewNode(t, time.Unix(1_700_000_000, 0))
	cell := &Cell{FailedTerms: func() (r failedterms.Report) { return r }}
	cell.Do = func(f func()) error {
		node.Inspect(func(m *machine.Machine) {
			cell.Machine = func() *machine.Machine { return m }
			f()
		})
		return nil
	}
	scrape := func() map[string]float64 {
		values := map[string]float64{}
		cell.collectElections(func(name string, v float64, labels ...string) { values[fmt.Sprint(name, labels)] = v })
		return values
	}
	node.Campaign(&api.CampaignRequest{Name: "led"})
	node.Campaign(&api.CampaignRequest{Name: "led"})
	node.Disconnect(node.Campaign(&api.CampaignRequest{Name: "led"}))
	node.End(node.Campaign(&api.CampaignRequest{Name: "abandoned"}).Session)
	lost := node.Campaign(&api.CampaignRequest{Name: "delayed", LockDelayMs: 3_600_000})
	node.Campaign(&api.CampaignRequest{Name: "delayed"})
	node.End(lost.Session)
	want := map[string]float64{
		"conch_election_has_leader[led]": 1, "conch_election_candidates[led]": 1,
		"conch_election_has_leader[abandoned]": 0, "conch_election_candidates[abandoned]": 0,
		"conch_election_has_leader[delayed]": 0, "conch_election_candidates[delayed]": 1,
		"conch_election_metrics_truncated[]": 0, "conch_election_monitoring_incomplete[]": 0,
	}
	if got := scrape(); !maps.Equal(got, want) {
		t.Errorf("the election metrics are %v, want %v", got, want)
	}

	for i := range maxDetailedElections {
		node.Campaign(&api.CampaignRequest{Name: fmt.Sprint("shard/", i)})
	}
	node.End(node.Campaign(&api.CampaignRequest{Name: "vacant"}).Session)
	got := scrape()
	if want := 2*(maxDetailedElections+1) + 2; len(got) != want {
		t.Errorf("with more elections than the limit, the metrics have %d election series, want %d", len(got), want)
	}
	for name, want := range map[string]float64{
		"conch_election_has_leader[vacant]": 0, "conch_election_metrics_truncated[]": 1, "conch_election_monitoring_incomplete[]": 0,
	} {
		if value, ok := got[name]; !ok {
			t.Errorf("the series %s is missing, want it with the value %v", name, want)
		} else if value != want {
			t.Errorf("the series %s has the value %v, want %v", name, value, want)
		}
	}
}
