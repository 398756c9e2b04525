package peers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// testSite is a site whose round trip to node N is N milliseconds.
type testSite struct {
	zone, leaderZone string
	lastKnown        map[string]string
	now              *time.Duration
	slowDiskAt       time.Duration
}

func (s *testSite) Zones() (zone, leaderZone string) { return s.zone, s.leaderZone }
func (s *testSite) LastKnownZone(name string) string { return s.lastKnown[name] }
func (s *testSite) NoteSlowDisk(at time.Duration)    { s.slowDiskAt = at }

func (s *testSite) DiskWasSlow(within time.Duration) bool {
	return s.slowDiskAt != 0 && *s.now-s.slowDiskAt < within
}

func (s *testSite) RoundTrips(members []raftnode.Member) (list []time.Duration) {
	for _, m := range members {
		list = append(list, time.Duration(m.ID)*time.Millisecond)
	}
	return list
}

// label gives each node a zone, and all nodes the same leader zone.
func (c *trio) label(leaderZone string, zones ...string) {
	for i, zone := range zones {
		c.nodes[i].site.zone, c.nodes[i].site.leaderZone = zone, leaderZone
	}
}

// tickFor lets time pass in steps of one report.
func (c *trio) tickFor(d time.Duration) {
	for end := c.now + d; c.now < end; {
		c.pass(reportInterval)
	}
}

func (n *node) checkZones(t *testing.T, when, want string) {
	t.Helper()
	var zones []string
	for _, m := range n.Overview().GetNodes() {
		zones = append(zones, m.GetZone())
	}
	if got := strings.Join(zones, ","); got != want {
		t.Errorf("%s: %s sees the zones %q, want %q", when, n.cfg.Self.Name, got, want)
	}
}

func (n *node) checkTransfers(t *testing.T, when string, want ...raftnode.NodeID) {
	t.Helper()
	if !slices.Equal(n.handedTo, want) {
		t.Fatalf("%s: the leader tried to transfer leadership to the nodes %v, want %v", when, n.handedTo, want)
	}
}

func TestNodeZoneIsRememberedUntilNodeReportsNoZone(t *testing.T) {
	c := newTrio(t)
	c.label("", "a", "b", "c")
	c.pass(reportInterval)
	c.nodes[0].checkZones(t, "with the first report", "a,b,c")
	c.nodes[1].down, c.nodes[2].site.zone = true, ""
	c.pass(reportInterval)
	c.nodes[0].checkZones(t, "after one missing label", "a,b,c")
	c.tickFor(2 * time.Minute)
	c.nodes[0].checkZones(t, "n2 is down, and n3 has no zone", "a,b,")
}

func TestStatusShowsLastKnownZoneUntilNodeReports(t *testing.T) {
	c := newSilentTrio(t, 0, machine.Newest)
	c.label("", "a", "moved", "")
	c.nodes[0].site.lastKnown = map[string]string{"n2": "b", "n3": "c"}
	c.nodes[0].checkZones(t, "before any report", "a,b,c")
	c.tickFor(2 * time.Second)
	c.nodes[0].checkZones(t, "after the reports", "a,moved,")
}

func TestLeaderRelaysZonesOfLearners(t *testing.T) {
	c := newTrioWith(t, 2)
	c.tickFor(2 * time.Second)
	c.nodes[4].cut = 4
	c.label("", "a", "b", "c", "a", "r")
	c.tickFor(time.Second)
	c.nodes[3].checkZones(t, "n5 has a zone", "a,b,c,a,r")
	c.nodes[4].site.zone = ""
	c.tickFor(2 * time.Second)
	c.nodes[3].checkZones(t, "n5 has lost its zone", "a,b,c,a,")
}

func TestStatusShowsRoundTripTimesOnlyWhenZonesAreSet(t *testing.T) {
	c := newTrio(t)
	check := func(when, want string) {
		t.Helper()
		var micros []uint64
		for _, n := range c.nodes[0].Overview().GetNodes() {
			micros = append(micros, n.GetRoundTripUs())
		}
		if got := fmt.Sprint(micros); got != want {
			t.Errorf("%s: the round-trip times in µs are %s, want %s", when, got, want)
		}
	}
	check("without zones", "[0 0 0]")
	c.label("", "a", "b", "c")
	c.tickFor(time.Second)
	check("with zones", "[0 2000 3000]")
	c.nodes[2].cut = 1
	c.tickFor(2 * time.Second)
	check("n3 is cut off", "[0 2000 0]")
}

func TestStatusNamesTheZoneWhoseLossBreaksQuorum(t *testing.T) {
	c := newTrio(t)
	c.label("", "a", "b", "b")
	c.tickFor(time.Second)
	if got := c.nodes[0].Overview().GetCriticalZones(); len(got) != 1 || got[0].GetZone() != "b" {
		t.Errorf("the zones whose loss breaks quorum are %v, want only b", got)
	}
}

func TestLeaderTriesTransfersToPreferredZoneAfterADelay(t *testing.T) {
	c := newTrio(t)
	leader := c.nodes[0]
	c.label("b", "a", "b", "b")
	c.tickFor(leaderZoneDelay)
	leader.checkTransfers(t, "before the delay has passed")
	c.tickFor(time.Second)
	leader.checkTransfers(t, "after the delay", 2)
	c.tickFor(leaderZoneInterval - time.Second)
	leader.checkTransfers(t, "soon after the failed transfer", 2)
	c.tickFor(time.Second)
	leader.checkTransfers(t, "after the interval", 2, 3)
}

func TestLeadershipIsNotTransferredToFlappingVoter(t *testing.T) {
	c := newTrio(t)
	c.label("b", "a", "b", "c")
	for range 5 {
		c.nodes[1].cut = 0
		c.tickFor(3 * time.Second)
		c.nodes[1].cut = 1
		c.tickFor(2 * time.Second)
	}
	c.nodes[0].checkTransfers(t, "n2 is cut off every 5 s")
}

func TestLeadershipIsNotTransferredToVoterWithMoreBrokenLinks(t *testing.T) {
	for from, to := range map[int]raftnode.NodeID{2: 3, 3: 2} {
		c := newTrio(t)
		c.label("b", "a", "b", "c")
		c.nodes[from-1].cut = to
		c.tickFor(time.Minute)
		c.nodes[0].checkTransfers(t, fmt.Sprintf("n%d does not hear n%d", uint64(to), from))
		c.nodes[2].down = true
		c.tickFor(maxSilence + leaderZoneDelay + time.Second)
		c.nodes[0].checkTransfers(t, "no node hears n3", 2)
	}
}

// elect shows the nodes one term for each leader.
func (c *trio) elect(leaders ...raftnode.NodeID) {
	for _, id := range leaders {
		c.leader, c.term = id, c.term+1
		c.pass(reportInterval)
	}
}

func TestVoterThatKeepsLosingLeadershipWaitsLongerEachTime(t *testing.T) {
	for losses, want := range map[int]time.Duration{1: leaderZoneDelay, 2: time.Minute, 3: 2 * time.Minute, 200: 16 * time.Minute} {
		c := newTrio(t)
		c.elect(slices.Repeat([]raftnode.NodeID{2, 1}, losses)...)
		c.label("b", "a", "b", "c")
		c.tickFor(want)
		c.nodes[0].checkTransfers(t, fmt.Sprintf("for %v after %d losses", want, losses))
		c.tickFor(time.Second)
		c.nodes[0].checkTransfers(t, "afterwards", 2)
	}
}

func TestFlappingVoterDoesNotDelayTransferToSteadyVoter(t *testing.T) {
	c := newTrio(t)
	c.elect(2, 1, 2, 1)
	c.label("b", "a", "b", "b")
	c.tickFor(leaderZoneDelay + time.Second)
	c.nodes[0].checkTransfers(t, "n2 has lost the leadership twice", 3)
}

func TestStatusCountsLeaderChangesOfLastTenMinutes(t *testing.T) {
	c := newTrio(t)
	c.elect(1, 2)
	c.pass(leaderChangeWindow)
	c.elect(0, 2, 1)
	if got := c.nodes[0].Overview().GetRecentLeaderChanges(); got != 2 {
		t.Errorf("the status has %d recent leader changes, want 2", got)
	}
}

func TestLeaderIsKeptIfZonePreferenceFavorsNoOtherVoter(t *testing.T) {
	for name, label := range map[string]func(c *trio){
		"no leader zone":                func(c *trio) { c.label("", "a", "b", "c", "b") },
		"the leader is in the zone":     func(c *trio) { c.label("a", "a", "a", "c", "b") },
		"only a learner is in the zone": func(c *trio) { c.label("r", "a", "b", "c", "r") },
		"each node prefers its own zone": func(c *trio) {
			c.label("b", "a", "b", "c")
			c.label("a", "a")
		},
	} {
		c := newTrioWith(t, 1)
		label(c)
		c.tickFor(2 * leaderZoneDelay)
		c.nodes[0].checkTransfers(t, name)
	}
}

func TestSlowDiskDelaysLeadershipTransferToPreferredZone(t *testing.T) {
	c := newTrio(t)
	c.label("b", "a", "b", "c")
	c.nodes[1].slowDiskAt = c.now
	c.tickFor(10 * time.Minute)
	c.nodes[0].checkTransfers(t, "for 10 minutes after n2 gave up leadership")
	c.tickFor(leaderZoneDelay + time.Second)
	c.nodes[0].checkTransfers(t, "afterwards", 2)
}

// FuzzZoneLabel checks that a peer's label is either dropped or has valid names.
func FuzzZoneLabel(f *testing.F) {
	f.Add(zoneLabel{zone: "a", leaderZone: "b"}.appendEncoded(nil))
	f.Add(zoneLabel{zone: "a\n", attractsLeaders: true}.appendEncoded(nil))
	f.Add(record.AppendString(append(zoneLabel{zone: "a"}.appendEncoded(nil), 1), "n3"))
	f.Add(record.AppendString(nil, strings.Repeat("z", maxNameBytes+1)))
	f.Fuzz(func(t *testing.T, b []byte) {
		here := newTrio(t).nodes[0]
		here.Receive(2, append([]byte{messageZoneLabel}, b...))
		if n := here.Overview().GetNodes()[1]; !isOptionalName(n.GetZone()) || !isOptionalName(n.GetLeaderZone()) {
			t.Errorf("the status has the zone %q and the leader zone %q, want valid names", n.GetZone(), n.GetLeaderZone())
		}
	})
}
