package cell

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
	"pgregory.net/rapid"
)

// skewedCluster is a cluster in which the test can set the clock of each node.
type skewedCluster struct {
	*cluster
	offsets map[raftnode.NodeID]time.Duration // the error of each node's clock
	leader  raftnode.NodeID
}

const firstMillis = 1_700_000_000_000

func newSkewedCluster(t *testing.T, n int) *skewedCluster {
	c := &skewedCluster{offsets: map[raftnode.NodeID]time.Duration{}, leader: 1}
	c.cluster = newEmptyCluster(t, n, func(cfg *Config) {
		id := cfg.Self
		cfg.Members = func() ([]raftnode.NodeID, bool) { return c.nodeIDs(), false }
		cfg.Wall = func() int64 { return firstMillis + (c.now + c.offsets[id]).Milliseconds() }
	})
	c.electLeader(1)
	c.advanceClocks(time.Second)
	return c
}

// advanceClocks advances the clocks of all nodes, and writes a key meanwhile, so that the log has entries with a
// timestamp.
func (c *skewedCluster) advanceClocks(d time.Duration) {
	for ; d > 0; d -= 100 * time.Millisecond {
		c.submitOp(c.leader, putOp("k"))
		c.runRound(c.leader, 100*time.Millisecond)
	}
}

// silenceAllButTwo stops all nodes except 1 and 2 from responding, and waits until their clock readings have expired.
func (c *skewedCluster) silenceAllButTwo() {
	for _, id := range c.nodeIDs()[2:] {
		c.cells[id].sendFails = true
	}
	c.advanceClocks(maxClockSampleAge + time.Second)
}

// clockError returns how far the cell's time is ahead of the true time.
func (c *skewedCluster) clockError() time.Duration {
	return time.Duration(c.cells[c.leader].Machine().WallMillis()-firstMillis)*time.Millisecond - c.now
}

// TestWallTimeIgnoresAMinorityOfWrongClocks checks that the cell's wall time is correct regardless of a minority of wrong clocks, of
// which node is the leader, and of message delays.
func TestWallTimeIgnoresAMinorityOfWrongClocks(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := newSkewedCluster(t, rapid.SampledFrom([]int{3, 5}).Draw(rt, "nodes"))
		ids := c.nodeIDs()
		for range rapid.IntRange(1, 12).Draw(rt, "steps") {
			id := rapid.SampledFrom(ids).Draw(rt, "node")
			switch rapid.IntRange(0, 3).Draw(rt, "step") {
			case 0:
				delete(c.offsets, id)
				if len(c.offsets) < (len(ids)-1)/2 {
					c.offsets[id] = rapid.SampledFrom([]time.Duration{365 * 24 * time.Hour, -3 * time.Hour, 10 * time.Second, time.Minute}).
						Draw(rt, "off")
				}
			case 1:
				delete(c.offsets, id)
			case 2:
				c.leader = id
				c.electLeader(id)
			case 3: // messages are delayed for a long time
				for range rapid.IntRange(1, 80).Draw(rt, "late") {
					c.now += 100 * time.Millisecond
					for _, id := range ids {
						c.cells[id].Tick(c.now)
					}
				}
			}
			c.advanceClocks(time.Duration(rapid.IntRange(1, 80).Draw(rt, "pass")) * 100 * time.Millisecond)
			if wrong := c.clockError(); wrong.Abs() > time.Second {
				rt.Fatalf("the cell's time is off by %v, want at most 1s (clock errors %v, leader %d)", wrong, c.offsets, c.leader)
			}
		}
		if moved := c.cells[c.leader].Machine().CorrectionMillis(); moved != 0 {
			rt.Fatalf("the cell's time was corrected by %d ms, want no correction", moved)
		}
	})
}

// TestWallTimeRecoversAfterMajorityOfClocksIsCorrected checks that the cell's wall time is correct soon after a majority of wrong
// clocks, or the only clock, has been corrected.
func TestWallTimeRecoversAfterMajorityOfClocksIsCorrected(t *testing.T) {
	for _, n := range []int{1, 3} {
		for _, off := range []time.Duration{365 * 24 * time.Hour, -3 * time.Hour} {
			c := newSkewedCluster(t, n)
			for _, id := range c.nodeIDs()[:n/2+1] {
				c.offsets[id] = off
			}
			c.advanceClocks(6 * time.Second)
			m := c.cells[1].Machine()
			moved := time.Duration(m.CorrectionMillis()) * time.Millisecond
			if wrong := c.clockError(); (wrong-off).Abs() > time.Second || (moved-off).Abs() > time.Second {
				t.Fatalf("%d nodes: the cell's time is off by %v and was moved by %v, want both within 1s of the majority's offset, %v",
					n, wrong, moved, off)
			}
			clear(c.offsets)
			c.advanceClocks(6 * time.Second)
			if wrong := c.clockError(); wrong.Abs() > time.Second || max(m.CorrectionMillis(), -m.CorrectionMillis()) > 1000 {
				t.Errorf("%d nodes, clocks corrected from %v: the cell's time is off by %v and moved by %d ms, want both within 1s",
					n, off, wrong, m.CorrectionMillis())
			}
		}
	}
}

// TestWallTimeStaysCorrectWhenOnlyTwoReachableClocksDisagree checks that time keeps advancing steadily when the third node is
// unreachable, so that nobody can tell which of the two remaining clocks is wrong.
func TestWallTimeStaysCorrectWhenOnlyTwoReachableClocksDisagree(t *testing.T) {
	c := newSkewedCluster(t, 3)
	c.silenceAllButTwo()
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		c.offsets[1] = off
		c.advanceClocks(10 * time.Second)
		if wrong := c.clockError(); wrong.Abs() > time.Second {
			t.Errorf("with the leader's clock off by %v, the cell's time is off by %v, want at most 1s", off, wrong)
		}
	}
}

// TestWallTimeIgnoresWrongClocksThatAreOnlyAMajorityOfTheKnownClocks leaves the leader a quorum with only one correct clock.
func TestWallTimeIgnoresWrongClocksThatAreOnlyAMajorityOfTheKnownClocks(t *testing.T) {
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		for _, members := range []int{5, 7} {
			c := newSkewedCluster(t, members)
			for i, id := range c.nodeIDs()[:members/2] {
				c.offsets[id] = off + time.Duration(i)*5*time.Millisecond
				c.cells[raftnode.NodeID(members-i)].sendFails = true
			}
			c.advanceClocks(maxClockSampleAge + time.Second)
			if wrong := c.clockError(); wrong.Abs() > time.Second {
				t.Errorf("%d members, a minority off by %v: the cell's time is off by %v, want at most 1s", members, off, wrong)
			}
		}
	}
}

// TestRestoredNodeUsesTheSnapshotsTime checks that a node that was restored from a snapshot reports the cell's wall time, whatever its
// own clock shows, before it has applied an entry or read the clocks of other nodes.
func TestRestoredNodeUsesTheSnapshotsTime(t *testing.T) {
	c := newSkewedCluster(t, 3)
	c.offsets[3], c.cells[3].sendFails = time.Hour, true
	fresh := New(c.cells[3].cfg)
	fresh.Tick(c.now)
	c.restoreSnapshot(fresh, 1)
	c.now += 3 * time.Second
	fresh.Tick(c.now)
	millis, moved := fresh.Clock()
	if wrong := time.Duration(millis-firstMillis)*time.Millisecond - c.now; wrong.Abs() > time.Second || moved != 0 {
		t.Errorf("the restored node's time is off by %v and moved by %d ms, want at most 1s and 0 ms", wrong, moved)
	}
}

// TestEntryAppliedLateDoesNotMoveWallTimeBack checks that an entry that a node applies late does not move its time back, when the node
// knows only its own clock and the leader's. Those two nodes can form a quorum of any number of members, if the others include learners.
func TestEntryAppliedLateDoesNotMoveWallTimeBack(t *testing.T) {
	for _, members := range []int{3, 4, 5, 7} {
		for _, off := range []time.Duration{0, time.Hour, -time.Hour} {
			c := newSkewedCluster(t, members)
			c.offsets[2] = off
			c.silenceAllButTwo()
			c.now += 100 * time.Millisecond
			c.submitOp(1, putOp("k"))
			late := c.takeProposals(1)
			c.now += 3 * time.Second
			c.cells[2].Tick(c.now)
			c.commitEntries(late...)
			wrong := time.Duration(c.cells[2].WallMillis()-firstMillis)*time.Millisecond - c.now
			if len(late) == 0 {
				t.Errorf("%d members, own clock off by %v: the leader proposed no entry, want at least one", members, off)
			} else if wrong.Abs() > time.Second {
				t.Errorf("%d members, own clock off by %v: after a late entry the time is off by %v, want at most 1s", members, off, wrong)
			}
		}
	}
}

// TestWallTimeIsEstimatedFromIncompleteClockReadings checks the time of a node that does not know all clocks. Times are in seconds
// after the true time.
func TestWallTimeIsEstimatedFromIncompleteClockReadings(t *testing.T) {
	for name, tc := range map[string]struct {
		members             int
		leading, entryIsOld bool
		lastEntry           int64
		clocks              []int64 // the first is the node's own clock
		want                int64
	}{
		"half corrects a time that is ahead":    {members: 4, leading: true, lastEntry: 3600, clocks: []int64{0, 0}},
		"half corrects a time that is behind":   {members: 4, leading: true, lastEntry: -3600, clocks: []int64{0, 0}},
		"half with one correct clock":           {members: 6, clocks: []int64{0, 3600, 3600}},
		"half after an outage":                  {members: 6, entryIsOld: true, lastEntry: -600, clocks: []int64{0, 0, -300}},
		"drift does not make a clock wrong":     {members: 3, entryIsOld: true, lastEntry: 1, clocks: []int64{0, 3600}, want: 1},
		"a leader ignores a minority":           {members: 5, leading: true, clocks: []int64{30, 30}},
		"a minority is far ahead":               {members: 5, clocks: []int64{3600, 3600}},
		"a minority is behind":                  {members: 5, clocks: []int64{-30, -30}},
		"a minority with one wrong clock":       {members: 5, lastEntry: -17, clocks: []int64{30, 0}},
		"two agree, two are ahead":              {members: 4, leading: true, lastEntry: 2000, clocks: []int64{2000, 0, 400, 0}},
		"two agree, two are behind":             {members: 5, lastEntry: -400, clocks: []int64{0, -400, -2000, 0}},
		"two against two":                       {members: 4, leading: true, clocks: []int64{400, 0, 400, 0}},
		"two against two that are behind":       {members: 4, leading: true, clocks: []int64{-400, 0, -400, 0}},
		"one correct clock among four of seven": {members: 7, leading: true, clocks: []int64{0, -400, 400, 400}},
		"only the node's own clock":             {members: 3, clocks: []int64{30}},
	} {
		clocks := newClockSync(&sharedState{leading: tc.leading})
		clocks.cfg.Wall = func() int64 { return firstMillis + tc.clocks[0]*1000 }
		clocks.memberCount = tc.members
		clocks.readLocalClock()
		clocks.setBase(firstMillis+tc.lastEntry*1000, !tc.entryIsOld)
		for _, reading := range tc.clocks[1:] {
			clocks.peers = append(clocks.peers, peerClock{offsetMillis: (reading - tc.clocks[0]) * 1000})
		}
		if got, _ := clocks.wallTime(); got != firstMillis+tc.want*1000 {
			t.Errorf("%s: the node's time is off by %d ms, want %d ms", name, got-firstMillis, tc.want*1000)
		}
	}
}

// TestWallTimeStaysCorrectAfterPauseOfLeaderWithWrongClock checks that a leader does not rely on its own wrong clock alone after a
// pause. The pause can look like a clock adjustment, which makes the leader discard the clock readings of the other nodes.
func TestWallTimeStaysCorrectAfterPauseOfLeaderWithWrongClock(t *testing.T) {
	c := newSkewedCluster(t, 3)
	c.offsets[1] = -time.Hour
	c.advanceClocks(time.Second)
	c.now += 1900 * time.Millisecond
	c.offsets[1] += 100 * time.Millisecond // the leader's monotonic clock is slow
	c.cells[1].WallMillis()                // read before the leader is given the new time
	c.submitOp(1, putOp("k"))
	proposed := c.takeProposals(1)
	c.commitEntries(proposed...)
	if wrong := c.clockError(); len(proposed) == 0 || wrong.Abs() > time.Second {
		t.Errorf("the leader proposed %d entries and the cell's time is off by %v, want at least 1 entry and at most 1s",
			len(proposed), wrong)
	}
}

// TestClusterTimeMinusReportedJumpsStaysNearTrueTime checks the time on every node while a majority of clocks goes wrong and is
// corrected, which the nodes notice at different moments. A job that is recorded with a wrong time but without the matching correction
// is never moved back, and skips all periods until that time.
func TestClusterTimeMinusReportedJumpsStaysNearTrueTime(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := newSkewedCluster(t, rapid.SampledFrom([]int{1, 3}).Draw(rt, "nodes"))
		check := func() {
			for _, id := range c.nodeIDs() {
				millis, moved := c.cells[id].Clock()
				if wrong := time.Duration(millis-moved-firstMillis)*time.Millisecond - c.now; wrong.Abs() > 2*time.Second {
					rt.Fatalf("node %d: the time minus its corrections is off by %v, want at most 2s (clock errors %v)",
						id, wrong, c.offsets)
				}
			}
		}
		for range rapid.IntRange(1, 6).Draw(rt, "steps") {
			off := rapid.SampledFrom([]time.Duration{0, 365 * 24 * time.Hour, -3 * time.Hour}).Draw(rt, "off")
			for _, id := range rapid.SliceOfN(rapid.SampledFrom(c.nodeIDs()), 1, 3).Draw(rt, "nodes") {
				c.offsets[id] = off
			}
			for range rapid.IntRange(1, 70).Draw(rt, "pass") {
				check()
				c.advanceClocks(100 * time.Millisecond)
			}
		}
	})
}

// TestClocksThatAreWrongAtDifferentTimesDoNotMoveWallTime corrects a node's clock, stops that node from responding, and then makes
// another clock wrong. The two clocks were never wrong at the same time, so they must not form a majority.
func TestClocksThatAreWrongAtDifferentTimesDoNotMoveWallTime(t *testing.T) {
	for _, tc := range []struct{ off, reachableFor time.Duration }{
		{time.Hour, 300 * time.Millisecond}, {-time.Hour, 300 * time.Millisecond},
		{time.Hour, 0}, {-time.Hour, 0}, // No other node learns of the correction.
	} {
		c, off := newSkewedCluster(t, 3), tc.off
		c.offsets[3] = off
		c.advanceClocks(clockPollInterval)
		delete(c.offsets, 3)
		c.advanceClocks(tc.reachableFor)
		for _, reading := range c.cells[1].clocks.peers {
			if tc.reachableFor > 0 && exceedsDrift(reading.offsetMillis, 0) {
				t.Errorf("after the wrong clock was corrected, the leader records a peer's clock offset of %d ms, want about 0",
					reading.offsetMillis)
			}
		}
		c.cells[3].sendFails, c.offsets[2] = true, off
		for range 2 * clockPollInterval / time.Second {
			c.advanceClocks(time.Second)
			if c.clockError().Abs() > time.Second {
				t.Fatalf("with two clocks off by %v in turn, the cell's time is off by %v, want at most 1s", off, c.clockError())
			}
		}
	}
}

// TestWallTimeFollowsMajorityOfClocksAgainstLeadersClock checks that the clocks of a majority move the cell's time against the leader's
// clock.
func TestWallTimeFollowsMajorityOfClocksAgainstLeadersClock(t *testing.T) {
	for _, n := range []int{3, 5} {
		c := newSkewedCluster(t, n)
		for _, id := range c.nodeIDs()[n/2:] {
			c.offsets[id] = time.Hour
			c.advanceClocks(clockPollInterval + time.Second)
		}
		if moved := c.clockError(); (moved - time.Hour).Abs() > time.Second {
			t.Errorf("%d nodes: the cell's time moved by %v, want 1h", n, moved)
		}
	}
}

// TestWallTimeFollowsMajorityWhileClockPollIsPending checks that the time of a majority holds between the responses to a poll, also if that
// time differs from the node's own clock and from the last entry.
func TestWallTimeFollowsMajorityWhileClockPollIsPending(t *testing.T) {
	const hourMillis = 3_600_000
	for _, entryLagMillis := range []int64{3000, hourMillis} {
		clocks := newClockSync(&sharedState{now: clockPollInterval})
		clocks.cfg.Wall = func() int64 { return firstMillis - hourMillis }
		clocks.memberCount = 5
		clocks.readLocalClock()
		clocks.setBase(firstMillis-entryLagMillis, true)
		clocks.peers = []peerClock{{2, hourMillis, 0, 0}, {3, hourMillis, 0, 0}, {4, hourMillis, 0, 0}, {5, 0, 0, 0}}
		response := record.NewReader(record.AppendUint(record.AppendUint(nil, uint64(clocks.localMillis)), uint64(firstMillis)))
		clocks.receive(2, response)
		if got, _ := clocks.wallTime(); got != firstMillis {
			t.Errorf("last entry %d ms behind: the time is off by %d ms after the first response, want 0", entryLagMillis, got-firstMillis)
		}
	}
}

// TestClockPollsWithoutQuorumAreRateLimited checks that a node without clock readings polls again soon, but not on every Tick.
func TestClockPollsWithoutQuorumAreRateLimited(t *testing.T) {
	polls := 0
	c := newSkewedCluster(t, 3).cells[1]
	clocks := newClockSync(&sharedState{cfg: c.cfg, machine: c.Machine()})
	clocks.cfg.Send = func(raftnode.NodeID, []byte) bool {
		polls++
		return true
	}
	for ; clocks.now < 5*minClockPollInterval; clocks.now += time.Millisecond {
		clocks.pollPeers()
	}
	if polls != 5*2 {
		t.Errorf("the node sent %d clock polls in five intervals, want 10, five to each of the two peers", polls)
	}
}
