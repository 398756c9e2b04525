package cell

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// clockSync derives the cell's wall time from the clocks of all nodes, so that a single wrong clock has no effect:
//
//  1. Each node polls the clocks of the others. A reading is attributed to the midpoint of its round trip, and is discarded if
//     the round trip was slow, because the delay would make the clock seem behind.
//  2. The leader proposes the median reading with every entry. With an even number of clocks, that is the middle reading which
//     more clocks confirm. In a tie, the time keeps running as long as it is between the two middle readings. If the earlier
//     reading is clearly behind the cell's time, the later reading is used, unless it is maxApplyLagMillis or more ahead. A node
//     that knows exactly half of at least four clocks applies the rule for a tie to its earliest and latest reading, unless its
//     last entry may be old. If only a minority of the members contradicts the cell's time, the median does not correct it.
//  3. An entry that sets the time back, or far ahead, is marked as a correction ([machine.Header]).
//
// A new leader waits briefly for the clocks of a quorum. On a node that knows only its own clock, or fewer than half of the clocks,
// the time keeps running from the last entry (see compensateApplyLag). A leader whose last entry may be old follows the known
// clocks.
type clockSync struct {
	*sharedState
	peers         []peerClock
	memberCount   int           // including this node
	localMillis   int64         // the last reading of this node's clock
	localReadAt   time.Duration // monotonic time of that reading
	baseMillis    int64         // the cell's wall time as it was last applied or proposed
	baseSetAt     time.Duration // monotonic time at which baseMillis was set
	baseIsCurrent bool          // baseMillis was the present time then, not the time of an old entry
	appliedMillis int64         // the wall time of the last applied entry
	appliedAt     time.Duration // monotonic time at which appliedMillis was set
	lastPollAt    time.Duration // when this node last polled the others
	noQuorumSince time.Duration // since when this node may lack the clocks of a quorum
	readingsBuf   []int64       // reused by wallTime
}

// peerClock is the latest reading of another node's clock.
type peerClock struct {
	node         raftnode.NodeID
	offsetMillis int64 // how far the peer's clock is ahead of this node's clock
	receivedAt   time.Duration
	roundTrip    time.Duration
}

const (
	clockPollInterval = 5 * time.Second
	maxClockSampleAge = 3*clockPollInterval + time.Second
	// minClockPollInterval applies while the clocks of a quorum are missing. Without it, nodes that call Tick after every
	// message would trigger each other's polls without end.
	minClockPollInterval = 20 * time.Millisecond
	// clockPollTimeout limits how long the leader waits for clock readings, and how long a round trip may take. The nodes that
	// commit the leader's entries respond much sooner.
	clockPollTimeout = time.Second
	// minCorrectionMillis is the smallest clock difference that is corrected. Smaller differences are treated as drift.
	minCorrectionMillis = 2000
	// maxApplyLagMillis is an upper bound on how late a node that still serves reads applies an entry.
	maxApplyLagMillis = 60_000
	maxPeerClocks     = 256
)

func newClockSync(c *sharedState) clockSync {
	return clockSync{sharedState: c, memberCount: 1, lastPollAt: -clockPollInterval}
}

// pollPeers requests the clocks of the other nodes periodically, and more often while too few are known.
func (l *clockSync) pollPeers() {
	l.readLocalClock()
	if l.cfg.Members == nil {
		return
	}
	members, _ := l.cfg.Members()
	l.memberCount = len(members)
	l.peers = slices.DeleteFunc(l.peers, func(c peerClock) bool {
		return l.now-c.receivedAt >= maxClockSampleAge || !slices.Contains(members, c.node)
	})
	interval := clockPollInterval
	if !l.hasQuorum() {
		interval = minClockPollInterval
	}
	if l.now-l.lastPollAt >= interval {
		l.lastPollAt = l.now
		for _, id := range members {
			if id != l.cfg.Self {
				l.cfg.Send(id, record.AppendUint([]byte{messageClock}, uint64(l.localMillis)))
			}
		}
	}
}

// receive responds to another node's clock request, or stores the reading in that node's response.
func (l *clockSync) receive(from raftnode.NodeID, r *record.Reader) {
	asked := int64(r.Uint()) // send time of the request, on the requester's clock
	if r.Err() != nil || from == l.cfg.Self {
		return
	}
	l.readLocalClock()
	if r.Len() == 0 {
		l.discardIfJumped(from, asked)
		l.cfg.Send(from, record.AppendUint(record.AppendUint([]byte{messageClock}, uint64(asked)), uint64(l.localMillis)))
		return
	}
	wall, took := int64(r.Uint()), l.localMillis-asked
	// This also catches a jump of the local clock during the round trip.
	if r.Err() != nil || took < 0 || took >= clockPollTimeout.Milliseconds() {
		return
	}
	c := peerClock{from, wall - asked - took/2, l.now, time.Duration(took) * time.Millisecond}
	l.discardOldOutliers(c)
	if i := slices.IndexFunc(l.peers, func(c peerClock) bool { return c.node == from }); i >= 0 {
		l.peers[i] = c
	} else if len(l.peers) < maxPeerClocks {
		l.peers = append(l.peers, c)
	}
}

// quorumRoundTrip returns how long the last polls took to reach a majority of the members, or 0 if no majority has responded.
func (l *clockSync) quorumRoundTrip() time.Duration {
	needed := l.memberCount / 2
	if needed == 0 || len(l.peers) < needed {
		return 0
	}
	roundTrips := make([]time.Duration, 0, 8)
	for _, c := range l.peers {
		roundTrips = append(roundTrips, c.roundTrip)
	}
	slices.Sort(roundTrips)
	return roundTrips[needed-1]
}

// discardOldOutliers discards the outliers of earlier polls if a new reading is an outlier too. An outlier contradicts both this
// node's clock and the cell's time. An old one may have been corrected while its node was unreachable, and only clocks that are
// wrong at the same time may form a majority.
func (l *clockSync) discardOldOutliers(latest peerClock) {
	cellMillis, _ := l.wallTime()
	isOutlier := func(c peerClock) bool {
		return exceedsDrift(c.offsetMillis, 0) && exceedsDrift(l.localMillis+c.offsetMillis, cellMillis)
	}
	if l.baseIsCurrent && isOutlier(latest) {
		// The margin covers the rounding of the round trip, so that the responses to one poll do not discard each other.
		polledAt := l.now - latest.roundTrip - minClockPollInterval
		l.peers = slices.DeleteFunc(l.peers, func(c peerClock) bool { return c.receivedAt < polledAt && isOutlier(c) })
	}
}

// discardIfJumped discards the stored reading of a node's clock if a request that the node sent at sentMillis contradicts it.
// Otherwise a clock that was corrected would still count as wrong, and could form a majority with the next wrong clock. A node
// polls as soon as its clock has jumped. The request may have been under way ever since the reading, for example during a pause.
func (l *clockSync) discardIfJumped(node raftnode.NodeID, sentMillis int64) {
	i := slices.IndexFunc(l.peers, func(c peerClock) bool { return c.node == node })
	if i < 0 {
		return
	}
	ahead, age := sentMillis-l.localMillis-l.peers[i].offsetMillis, (l.now - l.peers[i].receivedAt).Milliseconds()
	if ahead >= minCorrectionMillis || ahead <= -age-minCorrectionMillis {
		l.peers = slices.Delete(l.peers, i, i+1)
		l.noQuorumSince = l.now
	}
}

// readLocalClock reads this node's clock. If the clock has jumped, because it was set or the machine slept, the stored peer
// offsets are invalid and are discarded.
func (l *clockSync) readLocalClock() {
	was := l.localMillis + (l.now - l.localReadAt).Milliseconds()
	l.localMillis, l.localReadAt = l.cfg.Wall(), l.now
	if exceedsDrift(l.localMillis, was) {
		l.peers = l.peers[:0]
		l.noQuorumSince = l.now
	}
}

// exceedsDrift reports whether two wall times differ by more than normal clock drift.
func exceedsDrift(a, b int64) bool { return max(a-b, b-a) >= minCorrectionMillis }

// hasQuorum reports whether the clocks of a majority of the members are known.
func (l *clockSync) hasQuorum() bool { return 2*(len(l.peers)+1) > l.memberCount }

// startLeading is called when this node becomes the leader, and starts the wait for missing clock readings.
func (l *clockSync) startLeading() {
	if !l.hasQuorum() {
		l.noQuorumSince = l.now
	}
}

// waitUntil returns the time until which the leader should delay proposals to wait for clock readings, or 0 if it need not wait.
func (l *clockSync) waitUntil() time.Duration {
	if until := l.noQuorumSince + clockPollTimeout; l.now < until && !l.hasQuorum() {
		return until
	}
	return 0
}

// wallTime returns the cell's wall time in milliseconds, and the time extrapolated from the last entry alone.
func (l *clockSync) wallTime() (now, extrapolated int64) {
	l.readLocalClock()
	l.readingsBuf = append(l.readingsBuf[:0], l.localMillis)
	for _, c := range l.peers {
		l.readingsBuf = append(l.readingsBuf, l.localMillis+c.offsetMillis)
	}
	slices.Sort(l.readingsBuf)
	lowMedian, highMedian := medians(l.readingsBuf, l.memberCount)
	extrapolated = l.baseMillis + (l.now - l.baseSetAt).Milliseconds()
	knowsHalf := len(l.peers) > 0 && 2*len(l.readingsBuf) == l.memberCount
	if knowsHalf && l.baseIsCurrent { // Half of the clocks include a correct one, but it may be any of them.
		lowMedian, highMedian = l.readingsBuf[0], l.readingsBuf[len(l.readingsBuf)-1]
	}
	median := min(max(extrapolated, lowMedian), highMedian)
	isMinority := !l.hasQuorum() && !knowsHalf // the few known clocks may be the wrong ones
	switch {
	case isMinority && !l.leading:
		return compensateApplyLag(extrapolated, l.readingsBuf), extrapolated
	case isMinority && l.baseIsCurrent: // a leader does not compensate, because its entries would make an error permanent
		return extrapolated, extrapolated
	case l.baseIsCurrent && exceedsDrift(median, extrapolated) && l.onlyMinorityContradicts(extrapolated):
		return extrapolated, extrapolated
	case !l.baseIsCurrent && extrapolated-lowMedian >= minCorrectionMillis:
		// No node ran for a while, so a clock that is behind is wrong.
		return highMedian, extrapolated
	case extrapolated-lowMedian >= minCorrectionMillis && highMedian-extrapolated < maxApplyLagMillis:
		// One clock is behind, and the last entry may have been applied late.
		return highMedian, extrapolated
	}
	return median, extrapolated
}

// onlyMinorityContradicts reports whether the known clocks that contradict a time belong to a minority of the members.
func (l *clockSync) onlyMinorityContradicts(millis int64) bool {
	return 2*(len(l.readingsBuf)-countAgreeing(l.readingsBuf, millis)) < l.memberCount
}

// medians returns the two middle values of the sorted readings. If they contradict each other and more clocks confirm one of them,
// it returns that value twice, because wrong clocks rarely agree. That does not apply if more than two of the members' clocks are
// unknown, because most readings may then be wrong.
func medians(readings []int64, members int) (low, high int64) {
	low, high = readings[(len(readings)-1)/2], readings[len(readings)/2]
	if !exceedsDrift(low, high) || members-len(readings) > 2 {
		return low, high
	}
	switch forLow, forHigh := countAgreeing(readings, low), countAgreeing(readings, high); {
	case forLow > forHigh:
		return low, low
	case forHigh > forLow:
		return high, high
	}
	return low, high
}

// countAgreeing returns the number of readings that differ from millis only by drift.
func countAgreeing(readings []int64, millis int64) (n int) {
	for _, reading := range readings {
		if !exceedsDrift(reading, millis) {
			n++
		}
	}
	return n
}

// compensateApplyLag returns the time of a follower that knows a minority of the clocks. The extrapolated time is behind if the last
// entry was applied late, so the time advances to the earliest of the sorted readings that such a delay can explain. A single
// reading is not enough, because it may come from the only wrong clock.
func compensateApplyLag(extrapolated int64, readings []int64) int64 {
	if len(readings) < 2 {
		return extrapolated
	}
	for _, reading := range readings {
		if lag := reading - extrapolated; lag > -minCorrectionMillis && lag < maxApplyLagMillis {
			return max(extrapolated, reading)
		}
	}
	return extrapolated
}

// timeForProposal returns the wall time for a new entry, and whether that time is a correction.
func (l *clockSync) timeForProposal() (millis int64, correction bool) {
	millis, extrapolated := l.wallTime()
	l.setBase(millis, true)
	return millis, exceedsDrift(millis, extrapolated) || l.machine.WallMillis()-millis >= minCorrectionMillis
}

// onApplied adopts the wall time of a snapshot, or of another leader's entries.
func (l *clockSync) onApplied() {
	wall := l.machine.WallMillis()
	if wall != l.appliedMillis {
		l.appliedMillis, l.appliedAt = wall, l.now
	}
	if !l.leading && wall != l.baseMillis {
		l.setBase(wall, l.leader != 0)
	}
}

// timeAndCorrection returns the cell's wall time, and the sum of the corrections that led to it. A node may notice a clock
// change before or after it applies the entry that corrects the time, so the sum includes that difference.
func (l *clockSync) timeAndCorrection() (now, moved int64) {
	now, _ = l.wallTime()
	moved = l.machine.CorrectionMillis()
	by := now - l.appliedMillis - (l.now - l.appliedAt).Milliseconds()
	if l.appliedMillis != 0 && (by <= -minCorrectionMillis || by >= maxApplyLagMillis) {
		moved += by
	}
	return now, moved
}

func (l *clockSync) setBase(millis int64, live bool) {
	l.baseMillis, l.baseSetAt, l.baseIsCurrent = millis, l.now, live
}
