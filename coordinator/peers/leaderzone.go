package peers

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

const (
	// leaderZoneDelay is how long a voter in the leader zone must be healthy before a leader outside that zone transfers leadership
	// to the voter.
	leaderZoneDelay = 5 * time.Second
	// A voter that has lost the leadership twice within flapWindow must be healthy for minFlapDelay instead. That time doubles with each
	// further loss, up to maxFlapDelay.
	flapWindow                 = time.Hour
	minFlapDelay, maxFlapDelay = time.Minute, 16 * time.Minute
	// leaderZoneInterval is the minimum time between two such transfers by one replica.
	leaderZoneInterval = 30 * time.Second
	// slowDiskWithdrawal is how long a node attracts no leaders after it gave up leadership because its disk was slow.
	slowDiskWithdrawal = 10 * time.Minute
)

// leaderZoneMonitor returns leadership to the leader zone. Each node decides for itself whether it is in that zone, and a leader that
// is in the zone never transfers. Nodes with different settings therefore cannot pass leadership back and forth.
type leaderZoneMonitor struct {
	*clusterView
	transfers *leaderTransfers

	target      raftnode.NodeID // the voter that this leader is watching, or 0
	targetSince time.Duration   // since when the target has been eligible without interruption
	lastTarget  raftnode.NodeID // the target of the last transfer, or 0
	nextTryAt   time.Duration   // the earliest time of the next transfer
}

func (z *leaderZoneMonitor) tick(now time.Duration) {
	s := z.group.Status()
	if s.SlowDiskAt != 0 {
		z.cfg.Site.NoteSlowDisk(s.SlowDiskAt)
	}
	switch eligible := z.steadiest(z.eligibleVoters(s.Members)); {
	case len(eligible) == 0:
		z.target = 0
	case !slices.Contains(eligible, z.target):
		// The voters take turns, so that a voter to which transfers fail does not block the others.
		z.target, z.targetSince = eligible[(slices.Index(eligible, z.lastTarget)+1)%len(eligible)], now
	case now-z.targetSince >= z.delayOf(z.target) && now >= z.nextTryAt:
		z.log.Info("transferring leadership to the leader zone", "to", z.target.String(), "to_name", z.nameOf(z.target))
		z.transfers.startTransfer(z.self, z.target)
		z.target, z.lastTarget, z.nextTryAt = 0, z.target, now+leaderZoneInterval
	}
}

// delayOf returns how long a voter must be eligible before it gets the leadership.
func (z *leaderZoneMonitor) delayOf(id raftnode.NodeID) time.Duration {
	delay, losses := leaderZoneDelay, 0
	for _, c := range z.leaders.since(z.now() - flapWindow) {
		if c.from == id {
			losses++
		}
	}
	for range losses - 1 {
		delay = min(max(2*delay, minFlapDelay), maxFlapDelay)
	}
	return delay
}

// steadiest returns the voters with the shortest delay, so that a flapping voter does not hold up the others.
func (z *leaderZoneMonitor) steadiest(ids []raftnode.NodeID) []raftnode.NodeID {
	shortest := maxFlapDelay
	for _, id := range ids {
		shortest = min(shortest, z.delayOf(id))
	}
	return slices.DeleteFunc(ids, func(id raftnode.NodeID) bool { return z.delayOf(id) > shortest })
}

// eligibleVoters returns the healthy voters that attract leaders, and have no more broken links than this node.
// It returns none unless this node leads from outside the leader zone.
func (z *leaderZoneMonitor) eligibleVoters(members []raftnode.Member) (ids []raftnode.NodeID) {
	if !z.cell.Leading() || z.localLabel().attractsLeaders {
		return nil
	}
	self := raftnode.Member{ID: z.self, Name: z.cfg.Self.Name}
	for _, m := range members {
		n := z.reports[m.ID]
		isReady := !m.Learner && n.healthy && z.reportIsFresh(m.ID, n) && z.labelOf(m).attractsLeaders
		if isReady && z.brokenLinks(m, members) <= z.brokenLinks(self, members) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
