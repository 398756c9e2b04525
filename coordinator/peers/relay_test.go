package peers

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/record"
)

// ticks lets time pass in ticks, and calls each after every one.
func (c *trio) ticks(d time.Duration, each func()) {
	for range d / (100 * time.Millisecond) {
		c.pass(100 * time.Millisecond)
		each()
	}
}

// unheard lists the members of which a node shows no state.
func (n *node) unheard() (names []string) {
	for _, s := range n.Overview().GetNodes() {
		if s.GetState() == "" {
			names = append(names, s.GetName())
		}
	}
	return names
}

// TestStatusReportCountIsLinearInNumberOfLearners checks that the number of status reports grows linearly with the number of learners, not
// quadratically, and that each node shows all other nodes at all times.
func TestStatusReportCountIsLinearInNumberOfLearners(t *testing.T) {
	const learners, rounds = 30, 10
	c := newTrioWith(t, learners)
	c.ticks(time.Second, func() {})
	c.sent = 0
	c.ticks(rounds*300*time.Millisecond, func() {
		for _, n := range c.nodes {
			if list := n.unheard(); list != nil {
				t.Fatalf("%s shows no state for %v, want a state for every node", n.cfg.Self.Name, list)
			}
		}
	})
	// The voters report to all nodes, the learners report to the voters, and the leader relays the learners' reports.
	if want := rounds * (3*(learners+2) + learners*3 + learners); c.sent != want {
		t.Errorf("the nodes sent %d messages in %d report rounds, want %d", c.sent, rounds, want)
	}
}

// TestLearnerStatusShowsExactlyTheReachableNodesDuringFaults checks that a learner keeps showing the running nodes and soon stops
// showing the failed nodes, whenever a fault begins.
func TestLearnerStatusShowsExactlyTheReachableNodesDuringFaults(t *testing.T) {
	for name, f := range map[string]struct {
		begin   func(c *trio)
		unheard []string // the nodes that n4 eventually stops hearing from; n4 hears from all other nodes throughout
	}{
		"a learner stops": {func(c *trio) { c.nodes[4].down = true }, []string{"n5"}},
		"all voters stop": {
			func(c *trio) { c.nodes[0].down, c.nodes[1].down, c.nodes[2].down = true, true, true }, []string{"n1", "n2", "n3"},
		},
		"a learner cannot reach the leader": {func(c *trio) { c.nodes[4].cut = 1 }, nil},
		"n4 has lost the leader": {func(c *trio) {
			c.nodes[0].cut = 4
			c.nodes[3].cell.StepDown(0)
		}, []string{"n1"}},
		"a learner's clock is set back by 1 h":   {func(c *trio) { c.nodes[4].ahead = -time.Hour }, nil},
		"a learner's clock is set back by 0.9 s": {func(c *trio) { c.nodes[4].ahead = -900 * time.Millisecond }, nil},
	} {
		for phase := range time.Duration(3) {
			c := newTrioWith(t, 3)
			c.ticks(time.Second+phase*100*time.Millisecond, func() {})
			f.begin(c)
			c.ticks(3*time.Second, func() {
				for _, silent := range c.nodes[3].unheard() {
					if !slices.Contains(f.unheard, silent) {
						t.Fatalf("%s: n4 shows no state for %s, want a missing state only for %v", name, silent, f.unheard)
					}
				}
			})
			if got := c.nodes[3].unheard(); !slices.Equal(got, f.unheard) {
				t.Errorf("%s: the nodes for which n4 shows no state are %v, want %v", name, got, f.unheard)
			}
		}
	}
}

// TestOlderRelayedStatusDoesNotHideThatLearnerIsStopping checks that an older relayed report does not show a learner as serving after
// the learner has reported that it is stopping.
func TestOlderRelayedStatusDoesNotHideThatLearnerIsStopping(t *testing.T) {
	c := newTrioWith(t, 2)
	c.ticks(time.Second, func() {})
	c.now += 10 * time.Millisecond
	c.nodes[4].cut, c.nodes[4].down = 1, true
	c.nodes[4].Stop()
	c.ticks(time.Second, func() {
		if got := c.nodes[3].Overview().GetNodes()[4].GetState(); got != string(Stopping) {
			t.Fatalf("the stopping learner n5 is shown as %q, want %q", got, Stopping)
		}
	})
}

// FuzzRelayed checks that no relayed message makes a node panic, or store a report whose time of receipt is not in the
// past.
func FuzzRelayed(f *testing.F) {
	valid := record.AppendString([]byte{1, 5, 100}, (&statusReport{endpoint: "h:1", wallMillis: 1}).appendEncoded(nil))
	f.Add(valid)
	f.Fuzz(func(t *testing.T, b []byte) {
		c := newTrio(t)
		c.nodes[1].Receive(1, append([]byte{messageRelay}, b...))
		if bytes.Equal(b, valid) && c.nodes[1].reports[5].endpoint != "h:1" {
			t.Fatalf("the report stored from the valid seed has the endpoint %q, want h:1", c.nodes[1].reports[5].endpoint)
		}
		for id, n := range c.nodes[1].reports {
			if n.receivedAt <= 0 || n.receivedAt > c.now {
				t.Errorf("the report of node %v has the receipt time %v, want a positive time of at most %v", id, n.receivedAt, c.now)
			}
		}
	})
}
