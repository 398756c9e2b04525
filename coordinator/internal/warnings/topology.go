package warnings

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/api"
)

// minFrequentLeaderChanges is how many recent changes of the Raft leader cause a warning. A rolling restart causes fewer.
const minFrequentLeaderChanges = 6

// forTopology returns the warnings about zone names and an unstable Raft leader. They do not make a cluster unhealthy, because the
// health check must pass during the restarts that repair them.
func forTopology(s *api.StatusResponse) (list []Warning) {
	spellings := map[string]string{} // the first spelling of each zone, by its lower-case form
	for _, n := range nodesByName(s) {
		for _, zone := range []string{n.GetZone(), n.GetLeaderZone()} {
			switch first := spellings[strings.ToLower(zone)]; {
			case first == "":
				spellings[strings.ToLower(zone)] = zone
			case first != zone:
				list = appendOnce(list, Warning{Kind: "zone-name", Name: zone, Text: fmt.Sprintf(
					"the zone names %s and %s (on %s) differ only in case, but count as two zones: use one spelling in --zone and --leader-zone",
					first, zone, n.GetName())})
			}
		}
	}
	if changes := s.GetRecentLeaderChanges(); changes >= minFrequentLeaderChanges {
		list = append(list, Warning{Kind: "leader-changes", Text: fmt.Sprintf(
			"the Raft leader has changed %d times in 10 minutes: check the nodes' logs for restarts, slow disks and lost connections", changes)})
	}
	return list
}
