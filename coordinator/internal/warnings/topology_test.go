package warnings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
)

func TestZoneSpellingsAndFrequentLeaderChangesCauseWarnings(t *testing.T) {
	for _, c := range []struct {
		zones, leaderZone string
		changes           uint32
		want              string
	}{
		{"east,west,", "east", 5, ""},
		{"east,East,East", "", 0, "zone-name/East"},
		{"east,west,far", "EAST", 0, "zone-name/EAST"},
		{",,", "", 6, "leader-changes/"},
	} {
		s := &api.StatusResponse{RecentLeaderChanges: c.changes}
		for i, zone := range strings.Split(c.zones, ",") {
			s.Nodes = append(s.Nodes, &api.NodeStatus{Name: fmt.Sprint("n", i), Zone: zone, LeaderZone: c.leaderZone})
		}
		got := ""
		for _, w := range forTopology(s) {
			got += w.Key()
		}
		if got != c.want {
			t.Errorf("%+v: the warnings are %q, want %q", c, got, c.want)
		}
	}
}
