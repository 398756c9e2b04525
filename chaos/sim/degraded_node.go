package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
)

// degradation is the only fault in a degradedRun.
type degradation uint8

const (
	followerDown degradation = iota
	followerSlow
	leaderSlow
	largeSessionEnds
	noisyTenantRuns

	degradationCount
)

var degradationNames = [degradationCount]string{
	"a follower is down", "a follower's disk is slow", "the leader's disk is slow", "a session with many locks ends",
	"a tenant asks for all it can get",
}

// The timeline of a degradedRun.
const (
	degradationStart  = 20 * time.Second // the cell is healthy until then
	degradedRunLength = 45 * time.Second // the length of the whole run
	settleTime        = 8 * time.Second  // not measured: the cell starts, or detects the fault
	slowSync          = 100 * time.Millisecond
	// degradedRunClients make enough requests for a meaningful 99th percentile.
	degradedRunClients = 12
	enough             = 200
)

// degradedRun measures the latency of acquires while one node is down or slow, while a session with many locks ends, or while a
// noisy tenant is active. Such a run has no other faults.
type degradedRun struct {
	w             *world
	kind          degradation
	node          *node // the degraded node, or nil
	before, after []time.Duration
	largeSession  largeSession
	tenant        noisyTenant
}

func newDegradedRun(w *world) *degradedRun {
	a := &degradedRun{w: w, kind: w.settings.ailment}
	// What one node forwards to another does not overtake on a connection.
	w.net.stopNoise()
	w.after(degradationStart, a.startDegradation)
	return a
}

func (a *degradedRun) startDegradation() {
	n := a.w.currentLeader()
	if n == nil {
		a.w.fail(FastRecovery, "a cell without faults has no leader")
		return
	}
	if a.kind == largeSessionEnds {
		a.node = n
		a.largeSession.endSession(a.w, n)
		return
	}
	if a.kind == noisyTenantRuns {
		a.node = n
		a.tenant.start(a.w)
		return
	}
	if a.kind != leaderSlow {
		n = a.w.nodes[int(n.id)%len(a.w.nodes)]
	}
	a.w.logf("%s: node %v", degradationNames[a.kind], n.id)
	a.node = n
	if a.kind == followerDown {
		n.off = true
		n.crash("for the rest of the run")
		a.w.cover(oneDown)
		return
	}
	n.fast, n.slow = slowSync, slowSync
	if a.kind == leaderSlow {
		a.w.cover(slowLeader)
	} else {
		a.w.cover(slowFollower)
	}
}

// recordLatency records the first response to a request. Requests to the degraded node are not counted.
func (a *degradedRun) recordLatency(q *pendingRequest) {
	if _, acquires := q.op.(*machine.Acquire); a == nil || !acquires || q.polls {
		return
	}
	took := a.w.now - q.invoked
	switch {
	case a.node == nil && q.invoked > settleTime:
		a.before = append(a.before, took)
	case a.kind >= largeSessionEnds && a.node != nil && q.invoked >= degradationStart:
		a.after = append(a.after, took)
	case a.node != nil && q.node != a.node.id && q.invoked > degradationStart+settleTime:
		a.after = append(a.after, took)
	}
}

// checkLatencies compares the latencies during the degradation with the latencies before it.
func (a *degradedRun) checkLatencies() {
	if a == nil || a.w.failed != nil {
		return
	}
	for _, c := range a.w.clients {
		for _, q := range slices.Sorted(maps.Keys(c.open)) {
			a.recordLatency(c.open[q]) // The wait so far is a lower bound on an open request's latency.
		}
	}
	if len(a.before) < enough || len(a.after) < enough {
		a.w.fail(Harness, "%d acquires were answered while all were well, and %d then: at least %d are needed",
			len(a.before), len(a.after), enough)
		return
	}
	if a.kind == noisyTenantRuns {
		a.w.check(Degraded, a.tenant.checkImpact(a.before, a.after))
	} else if err := checkSlowdown(a.before, a.after); err != nil {
		a.w.fail(Degraded, "%s: %v", degradationNames[a.kind], err)
	}
	if a.kind == largeSessionEnds {
		a.w.check(Degraded, a.largeSession.checkCleanup(a.w))
	}
	a.w.logf("%s: %d acquires, then %d", degradationNames[a.kind], len(a.before), len(a.after))
}

// checkSlowdown returns an error if the 99th percentile of the acquire latency has more than tripled.
func checkSlowdown(before, after []time.Duration) error {
	slices.Sort(before)
	slices.Sort(after)
	was, is := before[len(before)*99/100], after[len(after)*99/100]
	if is > 3*was {
		return fmt.Errorf("of %d acquires 99 %% were answered within %v while all were well, and of %d then within %v: at most three times as much is allowed",
			len(before), was, len(after), is)
	}
	return nil
}
