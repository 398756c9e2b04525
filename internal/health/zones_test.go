package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
)

// zonedCluster returns a cluster whose nodes have the given zones, one letter each, where "-" is no zone.
func zonedCluster(zones string) *cluster {
	c := newCluster()
	for i, n := range c.status.Nodes {
		n.Zone = strings.Trim(zones[i:i+1], "-")
	}
	return c
}

// healthyCellOn returns a healthy cell on the given nodes.
func healthyCellOn(name string, nodes ...string) *api.CellInfo {
	info := cellOn(name, uint32(len(nodes)))
	info.Nodes = nodes
	for i, node := range nodes {
		info.Replicas[i].Node = node
	}
	return info
}

func TestUnsafeZonePlacementIsReportedAsProblem(t *testing.T) {
	for _, tc := range []struct{ name, zones, on, want string }{
		{"no zones", "-----", "n1 n2 n4", ""},
		{"a voter has no zone yet", "ab-a-", "n1 n4 n5", ""},
		{"one replica in each zone", "abca-", "n2 n3 n4", ""},
		{"five replicas in three zones", "abcab", "n1 n2 n3 n4 n5", ""},
		{"a replica in a recovery site", "abcar", "n1 n2 n5", ""},
		{"two zones", "aabab", "n1 n2 n4", ""},
		{"a cell with one replica", "abcab", "n1", ""},
		{
			"a quorum in one zone", "abcab", "n1 n2 n4",
			"cell team would lose quorum without zone a, which has 2 of its 3 voters (n1, n4): run conch cells move team n4",
		},
		{
			"four replicas in three zones", "abcab", "n1 n2 n3 n4",
			"cell team would lose quorum without zone a, which has 2 of its 4 voters (n1, n4): choose three or five nodes with conch cells move team --on NODES",
		},
		{"a host without a zone", "abca-", "n1 n2 n5", "cell team runs on n5, which has no known zone: start n5 with --zone"},
	} {
		c := zonedCluster(tc.zones)
		c.team = healthyCellOn("team", strings.Fields(tc.on)...)
		var texts []string
		for _, p := range c.evaluate().Problems() {
			texts = append(texts, p.GetText())
		}
		if got := strings.Join(texts, "\n"); got != tc.want {
			t.Errorf("%s: the problems are %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestZoneWarningForDefaultCellSuggestsMembersCommand(t *testing.T) {
	c := zonedCluster("abcaa")
	c.first = cellOn(DefaultCell, 5)
	c.status.Nodes[3].Learner, c.status.Nodes[4].Learner = false, false
	problems := c.evaluate().Problems()
	if len(problems) != 1 || !strings.HasSuffix(problems[0].GetText(), "with conch members") {
		t.Errorf("the problems are %v, want exactly one, which ends in \"with conch members\"", problems)
	}
}

func TestNumberOfZoneWarningsIsCapped(t *testing.T) {
	c := zonedCluster("abcab")
	for i := range 1000 {
		c.others = append(c.others, healthyCellOn(fmt.Sprint("cell", i), "n1", "n2", "n4"))
	}
	report := c.evaluate()
	all := report.Warnings(DefaultCell, true, nil)
	if len(all) != maxCellWarnings+1 {
		t.Fatalf("1000 cells with unsafe zones caused %d warnings, want %d", len(all), maxCellWarnings+1)
	}
	if got, want := all[maxCellWarnings].GetText(), "more warnings about zones (980): see conch cells ls"; got != want {
		t.Errorf("the last warning is %q, want %q", got, want)
	}
	if own := report.Warnings("cell999", true, nil); len(own) != 1 {
		t.Errorf("the status of cell999 has the warnings %v, want exactly 1", own)
	}
}
