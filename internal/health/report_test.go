package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
)

// cluster has the voters n1 to n3, the learners n4 and n5, and the cell team on n1 to n3. n1 leads both cells.
type cluster struct {
	status      *api.StatusResponse
	first, team *api.CellInfo
	others      []*api.CellInfo
}

func newCluster() *cluster {
	c := &cluster{
		status: &api.StatusResponse{Node: "n1", Leader: "n1"},
		first:  cellOn(DefaultCell, 3),
		team:   cellOn("team", 3),
	}
	for i := range 5 {
		c.status.Nodes = append(c.status.Nodes, &api.NodeStatus{Name: fmt.Sprint("n", i+1), Learner: i >= 3, State: "serving"})
	}
	c.first.Replicas = append(c.first.Replicas, &api.CellReplica{Node: "n4", Role: "learner"},
		&api.CellReplica{Node: "n5", Role: "learner"})
	return c
}

func cellOn(name string, size uint32) *api.CellInfo {
	info := &api.CellInfo{Name: name}
	for i := range size {
		node := fmt.Sprint("n", i+1)
		info.Nodes = append(info.Nodes, node)
		info.Replicas = append(info.Replicas, &api.CellReplica{
			Node: node, Stay: i + 1, Role: "follower", State: "serving", Term: 2, Applied: 90,
		})
		info.Replicas[0].Role, info.Replicas[0].Voters = "leader", append(info.Replicas[0].Voters, i+1)
	}
	return info
}

// stop removes the responses of nodes, but keeps their periodic reports, which are still recent.
func (c *cluster) stop(nodes ...string) {
	for _, info := range []*api.CellInfo{c.first, c.team} {
		info.Replicas = slices.DeleteFunc(info.Replicas, func(r *api.CellReplica) bool { return slices.Contains(nodes, r.Node) })
	}
}

func (c *cluster) evaluate() *Report {
	return Evaluate(c.status, &api.ListCellsResponse{Cells: append([]*api.CellInfo{c.first, c.team}, c.others...)})
}

func loseLeader(info *api.CellInfo) {
	info.Replicas[0].Role, info.Replicas[0].Voters = "candidate", nil
}

// TestLearnerThatMayStillBeVoterIsUnsafeToStop checks that a node cannot be stopped while the cell may need its vote, whatever role
// it reports.
func TestLearnerThatMayStillBeVoterIsUnsafeToStop(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(team *api.CellInfo)
		blocked bool
	}{
		"the voters are changing": {func(team *api.CellInfo) { team.Replicas[0].Voters = nil }, true},
		"no leader knows":         {loseLeader, true},
		"the leader counts it":    {func(team *api.CellInfo) { team.Replicas[0].Voters = []uint32{1, 2, 4} }, true},
		"it has been removed":     {func(*api.CellInfo) {}, false},
	} {
		c := newCluster()
		c.stop("n2")
		c.team.Leaving = []string{"n4"}
		c.team.Replicas = append(c.team.Replicas, &api.CellReplica{Node: "n4", Stay: 4, Role: "learner", State: "serving", Term: 2})
		tc.change(c.team)
		if got := slices.Contains(c.evaluate().Stop("n4").Blocking, "team"); got != tc.blocked {
			t.Errorf("%s: the cell team is in Stop(n4).Blocking: got %t, want %t", name, got, tc.blocked)
		}
	}
	c := newCluster()
	c.first.Replicas[0].Voters = nil
	if got := c.evaluate().Stop("n4").Blocking; !slices.Equal(got, []string{DefaultCell}) {
		t.Errorf("while the default cell changes its voters, stopping n4 is blocked by the cells %v, want only %s", got, DefaultCell)
	}
}

func TestEvaluateReportsProblemsAndNodesThatMustNotStop(t *testing.T) {
	for name, x := range map[string]struct {
		change  func(*cluster)
		problem string // part of the last problem; empty if the cluster is healthy
		blocked string // the nodes that must not stop
		n3      string // the lists of Replication("n3") that contain team
	}{
		"healthy":        {func(*cluster) {}, "", "", ""},
		"a stopped node": {func(c *cluster) { c.stop("n3") }, "cell team has 2 of 3 replicas: n3 is unreachable", "n1 n2", "pending"},
		"an empty disk":  {func(c *cluster) { c.team.Replicas = c.team.Replicas[:2] }, "n3 has no replica yet", "n1 n2", "pending"},
		"a new replica without a vote": {func(c *cluster) {
			c.team.Leaving, c.team.Replicas[2] = []string{"n3"}, &api.CellReplica{
				Node: "n3", Stay: 4, Role: "learner", State: "serving", Term: 2, Applied: 7,
			}
		}, "n3 is catching up (entry 7 of 90)", "n1 n2", "pending"},
		"a voter that lags": {
			func(c *cluster) { c.team.Replicas[2].State = "catching-up" }, "n3 is catching up", "n1 n2", "pending",
		},
		"a voter of an earlier term": {func(c *cluster) { c.team.Replicas[2].Term = 1 }, "n3 is catching up", "n1 n2", "pending"},
		"a voter that was removed": {
			func(c *cluster) { c.team.Replicas[0].Voters = []uint32{1, 2} }, "2 of 3 replicas", "n1 n2", "pending",
		},
		"a voter about to be rebuilt": {func(c *cluster) { c.team.Leaving = []string{"n3"} }, "n3 is being replaced", "n1 n2", "pending"},
		"a voter that shuts down": {
			func(c *cluster) { c.team.Replicas[2].State = "stopping" }, "n3 is shutting down", "n1 n2", "pending",
		},
		"a loading voter": {
			func(c *cluster) { c.team.Replicas[2] = &api.CellReplica{Node: "n3", Stay: 3} }, "n3 is loading", "n1 n2", "pending",
		},
		"a full disk": {func(c *cluster) { c.team.Replicas[2].State = "disk-full" }, "the disk of n3 is full", "n1 n2", "failed"},
		"a failed replica": {func(c *cluster) {
			c.team.Replicas[2] = &api.CellReplica{Node: "n3", Stay: 3, Problem: "corrupt"}
		}, "conch cells move team n3 n3", "n1 n2", "failed"},
		"an election":        {func(c *cluster) { loseLeader(c.team) }, "cell team has no leader", "n1 n2 n3", "electing"},
		"a change of voters": {func(c *cluster) { c.team.Replicas[0].Voters = nil }, "changing its voters", "n1 n2 n3", "pending"},
		"a lost quorum": {func(c *cluster) {
			loseLeader(c.team)
			c.team.Replicas = c.team.Replicas[:1]
		}, "cell team has lost quorum, with 1 of 3", "", "no quorum"},
		"a move to a stopped node": {func(c *cluster) {
			c.stop("n4")
			c.team.Nodes, c.team.Leaving = []string{"n1", "n2", "n4"}, []string{"n3"}
		}, "n4 is unreachable", "", ""},
		"five voters, one stopped": {func(c *cluster) {
			c.team = cellOn("team", 5)
			c.stop("n5")
		}, "4 of 5 replicas", "", ""},
		"five voters shrink to three": {func(c *cluster) {
			c.team = cellOn("team", 5)
			c.team.Nodes, c.team.Leaving, c.team.Replicas[2].State = c.team.Nodes[:3], c.team.Nodes[3:], "catching-up"
		}, "n3 is catching up", "n1 n2", "pending"},
		"two voters": {func(c *cluster) { c.team = cellOn("team", 2) }, "", "", ""},
		"a new voter of default is not assigned yet": {func(c *cluster) {
			c.team = cellOn("team", 2)
			c.team.Follows = true
		}, "n3 has no replica yet", "n1 n2", "pending"},
		"a node has not joined": {
			func(c *cluster) { c.team.Unjoined = []string{"n6"} },
			"cell team is not on all its nodes: n6 is not a member (run conch members add n6 HOST:PORT, with --learner", "", "",
		},
		"a learner that should vote": {func(c *cluster) { c.status.Nodes[3].AwaitsVote = true }, "n4 should vote", "", ""},
		"default has lost quorum, team has not": {func(c *cluster) {
			c.team, c.status.Leader = cellOn("team", 5), ""
			c.stop("n2", "n3")
			loseLeader(c.first)
		}, "3 of 5 replicas", "n1 n4 n5", "pending"},
		"the responding node is out of contact": {func(c *cluster) { c.status.Leader = "" }, "", "n1 n2 n3 n4 n5", ""},
		"frontends differ": {func(c *cluster) {
			c.status.Nodes[1].Doors = "etcd-cell=none"
		}, "disagree about --etcd-cell (none on n2; default on n1, n3, n4, n5)", "", ""},
		"a frontend's cell does not exist": {func(c *cluster) {
			for _, n := range c.status.Nodes {
				n.Doors = "redis-cell=team consul-cell=taem"
			}
		}, "--consul-cell on n1, n2, n3, n4, n5 names the cell taem", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster()
			x.change(c)
			r, problem := c.evaluate(), ""
			for _, p := range r.Problems() {
				problem = p.GetText()
			}
			if !strings.Contains(problem, x.problem) || (problem == "") != (x.problem == "") {
				t.Errorf("the last reported problem is %q, want %s", problem,
					map[bool]string{true: "no problem", false: fmt.Sprintf("it to contain %q", x.problem)}[x.problem == ""])
			}
			var blocked []string
			for _, n := range c.status.Nodes {
				if len(r.Stop(n.Name).Blocking) > 0 {
					blocked = append(blocked, n.Name)
				}
			}
			if got := strings.Join(blocked, " "); got != x.blocked {
				t.Errorf("the nodes that must not stop are %q, want %q", got, x.blocked)
			}
			p := r.Replication("n3")
			for list, cells := range map[string][]string{
				"pending": p.Pending, "electing": p.Electing, "no quorum": p.NoQuorum, "failed": p.Failed,
			} {
				if slices.Contains(cells, "team") != (list == x.n3) {
					t.Errorf("Replication(n3) = %+v, want the cell team %s", p,
						map[bool]string{true: "in no list", false: fmt.Sprintf("only in the list %q", x.n3)}[x.n3 == ""])
				}
			}
		})
	}
}

func TestNodeStopCheckListsCellsWithOneVoterOrWithoutQuorum(t *testing.T) {
	c := newCluster()
	c.others = []*api.CellInfo{cellOn("solo", 1), {Name: "lost", Nodes: []string{"n3", "n4", "n5"}}}
	if s := c.evaluate().Stop("n1"); len(s.Blocking) > 0 || fmt.Sprint(s.SmallCells, s.NoQuorum) != "[solo] [lost]" {
		t.Errorf("Stop(n1) has Blocking %v, SmallCells %v and NoQuorum %v, want [], [solo] and [lost]",
			s.Blocking, s.SmallCells, s.NoQuorum)
	}
}

func TestCellWarningsAreCappedAndOtherCellsAreNamedOnlyWithPermission(t *testing.T) {
	c := newCluster()
	c.stop("n3")
	for i := range 2 * maxCellWarnings {
		c.others = append(c.others, &api.CellInfo{Name: fmt.Sprint("secret", i), Nodes: []string{"n3"}})
	}
	r := c.evaluate()
	if list := r.Warnings(DefaultCell, true, nil); len(list) != maxCellWarnings+1 || !strings.Contains(list[maxCellWarnings].Text, "(22)") {
		t.Errorf("the default cell shows the warnings %v, want %d warnings, with \"(22)\" in the last", list, maxCellWarnings+1)
	}
	if list := r.Warnings(DefaultCell, false, nil); len(list) != 1 || strings.Contains(list[0].String(), "secret") {
		t.Errorf("a client without permission sees the warnings %v, want 1 that names no other cell", list)
	}
	if list := r.Warnings("team", true, nil); len(list) != 1 || list[0].Cell != "team" {
		t.Errorf("cell team shows the warnings %v, want only its own", list)
	}
	if list := r.Warnings("team", true, []*api.Look{{What: "node", Name: "n3"}}); len(list) != 0 {
		t.Errorf("cell team shows the warnings %v, want none because its node already has a warning", list)
	}
}

func TestEvaluateUsesNodeStatusWhenCellListIsMissing(t *testing.T) {
	r := Evaluate(&api.StatusResponse{Leader: "n1", Nodes: []*api.NodeStatus{
		{Name: "n1", Role: "leader", State: "serving"}, {Name: "n2", Role: "follower", State: "serving"}, {Name: "n3", Role: "unknown"},
	}}, nil)
	for node, want := range map[string]int{"n2": 1, "n3": 0} {
		if got := r.Stop(node).Blocking; len(got) != want {
			t.Errorf("the cells that block stopping %s are %v, want %d cells", node, got, want)
		}
	}
	if got := r.Cells[0].FailureTolerance(); got != 0 {
		t.Errorf("the failure tolerance is %d, want 0", got)
	}
}

func FuzzFrontendCell(f *testing.F) {
	f.Add("etcd-cell=none redis-cell=a", "team")
	f.Fuzz(func(t *testing.T, settings, cell string) {
		fields := strings.Fields(cell)
		if len(fields) != 1 || fields[0] == disabled {
			return
		}
		if got := FrontendCell(settings+" redis-cell="+fields[0], "redis"); got != fields[0] {
			t.Errorf("FrontendCell = %q after the settings %q, want %q from the last setting", got, settings, fields[0])
		}
	})
}
