package health

import "testing"

func TestBrokenLinkBetweenRunningVotersIsOneProblem(t *testing.T) {
	c := newCluster()
	c.team = healthyCellOn("team", "n1", "n4", "n5")
	expect := func(when, want string) {
		t.Helper()
		if got := c.evaluate().Problems(); len(got) != 1 || got[0].GetWhat()+" "+got[0].GetName() != want {
			t.Errorf("%s, the problems are %v, want only the %s", when, got, want)
		}
	}
	c.team.Replicas[2].SilentVoters = []string{"n4"}
	expect("with one broken direction", "link n4,n5")
	c.team.Replicas[1].SilentVoters = []string{"n5"}
	expect("with two broken directions", "link n4,n5")
	c.team.Replicas = c.team.Replicas[:2]
	expect("while the silent voter is down", "cell team")
}
