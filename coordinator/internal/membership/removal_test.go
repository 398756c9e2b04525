package membership

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/raftnode"
)

// The poor health of a cell never blocks the removal of a node that is down, and a voter that lags does not count for the quorum.
func TestNodeRemovalIsBlockedIfCellWouldLackQuorumOrLeader(t *testing.T) {
	for name, x := range map[string]struct {
		states string // team's replicas on n1 to n4: l is leader, f is follower, c is catching up, e has no leader, - is down
		force  bool
		why    string
	}{
		"healthy":                      {"lfff", false, ""},
		"the node is down":             {"lff-", false, ""},
		"the others are catching up":   {"lccf", false, "would lose quorum"},
		"no quorum":                    {"e---", false, "--force"},
		"no quorum, forced":            {"e---", true, ""},
		"a surviving replica, forced":  {"e--e", true, "no leader"},
		"the node is down in election": {"eee-", false, ""},
	} {
		row := &machine.CellRow{Number: 2, Name: "team"}
		k := placement.Cluster{Directory: &machine.Directory{Cells: []*machine.CellRow{row}}}
		var replicas []*api.CellReplica
		for i, state := range x.states {
			node := fmt.Sprint("n", i+1)
			row.Wanted, k.Nodes = append(row.Wanted, machine.Seat{Node: uint64(i + 1), Name: node, Incarnation: uint16(i + 1)}),
				append(k.Nodes, &api.NodeStatus{Name: node})
			r := &api.CellReplica{
				Node:   node,
				Number: 2,
				Stay:   uint32(i + 1),
				Role:   "follower",
				State:  map[rune]string{'l': "serving", 'f': "serving"}[state],
			}
			if state == 'l' {
				r.Role, r.Voters = "leader", []uint32{1, 2, 3, 4}
			}
			if state != '-' {
				replicas = append(replicas, r, &api.CellReplica{Node: node, Number: 1})
			}
		}
		k.Cells = placement.Describe(k.Directory, k.Nodes, replicas)
		why := RemovalBlocker(k, raftnode.Member{ID: 4, Name: "n4"}, x.force)
		if !strings.Contains(why, x.why) || (why == "") != (x.why == "") {
			want := "no reason"
			if x.why != "" {
				want = fmt.Sprintf("a reason that contains %q", x.why)
			}
			t.Errorf("%s: RemovalBlocker = %q, want %s", name, why, want)
		}
	}
}
