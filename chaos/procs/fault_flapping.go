//go:build linux

package procs

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
)

// minFlappingCut is longer than a leader stays in office without a quorum after its followers have lost it.
// A shorter cut may therefore be the start of an ordinary failover.
const minFlappingCut = maxStepDownTime + 300*time.Millisecond

// flapLink returns a fault that blocks and unblocks a node's link in quick succession.
func (fs *faultFactory) flapLink() *fault {
	i := fs.pickNode()
	length := fs.randomDuration(time.Second, 6*time.Second)
	step := fs.randomDuration(50*time.Millisecond, 300*time.Millisecond)
	return &fault{nodes: []int{i}, target: targetNetwork, flapping: true,
		begin: func() error {
			for since := time.Now(); time.Since(since) < length && fs.ctx.Err() == nil; {
				for _, blocked := range []bool{true, false} {
					if err := fs.net.setPortBlocked(i, blocked); err != nil {
						return err
					}
					time.Sleep(step)
				}
			}
			return nil
		}}
}

// isCutOffByFlapping reports whether a client lost its session because it was pinned to a follower that had lost a flapping leader,
// while that leader stayed in office. TCP doubles its delay after each lost retransmission, so flapping can silence a single
// connection for seconds.
func isCutOffByFlapping(l recorder.Loss, views map[string][]leaderView, outages []outage) bool {
	for _, flap := range outages {
		if !flap.flapping {
			continue
		}
		leader := flap.nodes[0]
		for _, gap := range views[l.Pinned] {
			for _, office := range views[leader] {
				if gap.leader != "" || office.leader != leader || office.term != gap.term {
					continue
				}
				from, to := max(l.At-l.TTL, flap.from, gap.from, office.from), min(l.At, flap.to, gap.to, office.to)
				// A leader that is killed or paused does not log the end of its office.
				hasOtherFault := slices.ContainsFunc(outages, func(o outage) bool {
					return !o.flapping && slices.Contains(o.nodes, leader) && o.overlapsInterval(from, to)
				})
				if to-from >= minFlappingCut && !hasOtherFault {
					return true
				}
			}
		}
	}
	return false
}
