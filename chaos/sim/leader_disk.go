package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// stallOneIn means that one in this many log writes of a stalling disk stalls.
const stallOneIn = 8

// degradeLeaderDisk makes the leader's disk so slow, or lets it stall so often, that the followers commit without it. In most cases
// the fault then strikes a write whose entries the leader has applied already: the write fails, or the leader or all nodes lose power.
func (w *world) degradeLeaderDisk(rng *rand.Rand, l *node) {
	// A turn blocks on a write that takes longer than a tick. Both sides of that limit matter.
	l.slow = randomDuration(rng, 5*time.Millisecond, 2*w.settings.tuning.Tick)
	l.fast, l.writesInBackground = l.slow/2, true
	if rng.IntN(3) == 0 {
		l.resetLatency()
		l.stall, l.writesInBackground = randomDuration(rng, 20*time.Millisecond, time.Second), true
		w.cover(leaderDiskStalled)
	}
	w.logf("leader %v has a disk that takes up to %v, with stalls of %v", l.id, l.slow, l.stall)
	lasts := randomDuration(rng, time.Second, 5*time.Second)
	w.after(lasts, l.resetLatency)

	strikes := []func(){
		nil,
		func() {
			w.cover(failedAfterCommit)
			l.failKind, l.failLeft = []memdisk.OpKind{memdisk.OpWrite, memdisk.OpSync}[rng.IntN(2)], 1
		},
		func() {
			w.cover(crashedAfterCommit)
			l.armCrash(beforeSync, 1, time.Second)
		},
		func() {
			w.cover(allCrashedAfterCommit)
			l.armCrash(beforeSync, 1, time.Second)
			w.after(0, func() { w.crashOthersToBareQuorum(rng, l, "with a leader that has not synced") })
		},
	}
	strike := strikes[rng.IntN(len(strikes))]
	w.after(randomDuration(rng, 0, lasts), func() {
		if l.writesInBackground {
			l.strike = strike
		}
	})
}

// strikeIfAppliedUnsynced is called before a log write. It begins the pending fault if the node leads, and has applied entries that it
// has not synced.
func (n *node) strikeIfAppliedUnsynced() {
	if !n.writesInBackground || !n.isLeader() {
		return
	}
	s := n.replica.Status()
	if s.Applied <= s.Synced {
		return
	}
	n.w.cover(appliedBeforeSync)
	if strike := n.strike; strike != nil {
		n.w.logf("leader %v has applied entry %d, and synced entry %d", n.id, s.Applied, s.Synced)
		n.strike = nil
		strike()
	}
}
