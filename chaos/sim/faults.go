package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// pickVictim returns a random running node, which is the leader in two of five cases.
func (w *world) pickVictim(rng *rand.Rand) *node {
	if l := w.currentLeader(); l != nil && rng.IntN(5) < 2 {
		return l
	}
	up := w.runningNodes()
	if len(up) == 0 {
		return nil
	}
	return up[rng.IntN(len(up))]
}

// runningNodes lists the nodes that are running and have not been removed.
func (w *world) runningNodes() []*node {
	var l []*node
	for _, n := range w.nodes {
		if n.up && !n.retired {
			l = append(l, n)
		}
	}
	return l
}

// injectFault starts a fault.
func (w *world) injectFault(kind Fault, rng *rand.Rand) {
	n := w.pickVictim(rng)
	if n == nil && kind != faultClientPause && kind != faultClientClock && kind != faultClientCut {
		return
	}
	for _, begin := range []func(Fault, *rand.Rand, *node) bool{
		w.processFault, w.linkFault, w.diskFault, w.clockFault, w.clientFault, w.operator.addGoal,
	} {
		if begin(kind, rng, n) {
			return
		}
	}
}

func (w *world) processFault(kind Fault, rng *rand.Rand, n *node) bool {
	switch kind {
	case faultCrash:
		n.armCrash(crashPoint(rng.IntN(int(crashPointCount))), 1+rng.IntN(40), 2*time.Second)
	case faultKill:
		n.crash("killed")
	case faultKillAll:
		if voters := w.knownVoters(); len(voters) > 0 && !slices.ContainsFunc(voters, func(n *node) bool { return !n.up && !n.refused }) {
			w.cover(crashedAll)
		}
		for _, n := range w.nodes {
			if n.up {
				n.crash("with all")
			}
		}
	case faultPause:
		n.pause(randomDuration(rng, 20*time.Millisecond, 6*time.Second))
	case faultPin:
		w.pinClientsToLeader(rng)
	case faultTransfer:
		w.transferLeadership(rng)
	default:
		return false
	}
	return true
}

// crashOthersToBareQuorum crashes all voters except n. For some seconds, only as many restart as n needs for a quorum.
func (w *world) crashOthersToBareQuorum(rng *rand.Rand, n *node, why string) {
	others := slices.DeleteFunc(w.knownVoters(), func(v *node) bool { return v == n || !v.up })
	rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for i, v := range others {
		v.crash(why)
		if i >= len(w.knownVoters())/2 {
			v.off = true
			w.after(randomDuration(rng, 4*time.Second, 10*time.Second), func() {
				v.off = false
				v.start()
			})
		}
	}
}

func (n *node) pause(d time.Duration) {
	n.w.logf("node %v pauses for %v", n.id, d)
	n.w.cover(nodePaused)
	if n.cell.Leading() {
		n.w.cover(leaderPaused)
	}
	n.paused = max(n.paused, n.w.now+d)
}

// resume ends a pause.
func (n *node) resume() {
	if n.paused > n.w.now {
		n.paused = n.w.now
		n.scheduleTurn(0)
	}
}

func (w *world) transferLeadership(rng *rand.Rand) {
	l := w.currentLeader()
	if l == nil || w.now < l.paused {
		return
	}
	to := w.nodes[rng.IntN(len(w.nodes))]
	w.logf("leader %v is asked to hand over to %v", l.id, to.id)
	l.in.Transfers = append(l.in.Transfers, raftnode.TransferRequest{To: to.id, Done: func(err error) {
		if err == nil && to != l {
			w.cover(leaderTransferred)
		}
	}})
	l.scheduleTurn(0)
}

// pinClientsToLeader connects all clients, or all but one, to the leader. It then isolates the leader, pauses it, or does both in
// turn, while two clients keep reading from it. This exposes clients and nodes that trust a leader for too long.
func (w *world) pinClientsToLeader(rng *rand.Rand) {
	l := w.currentLeader()
	if l == nil {
		return
	}
	w.logf("all clients are pinned to leader %v", l.id)
	w.cover(clientsPinned)
	for _, c := range w.clients {
		c.node = l.id
	}
	d := randomDuration(rng, 200*time.Millisecond, 4*time.Second)
	how := rng.IntN(4)
	if rng.IntN(2) == 0 {
		apart := w.clients[rng.IntN(len(w.clients))]
		apart.node = w.nodes[rng.IntN(len(w.nodes))].id
	}
	for range 2 {
		w.clients[rng.IntN(len(w.clients))].readRepeatedly(l, w.now+d+time.Second)
	}
	w.after(randomDuration(rng, 10*time.Millisecond, 600*time.Millisecond), func() {
		if !l.up || w.healed != 0 {
			return
		}
		if how != 1 {
			l.pause(d)
		}
		for _, p := range w.nodes {
			switch {
			case p == l || how == 0:
			case how == 3: // it is isolated when its pause ends
				w.cutFor(l.id, p.id, d+time.Second)
				w.cutFor(p.id, l.id, d+time.Second)
			default:
				w.cutFor(l.id, p.id, d)
				if how == 1 {
					w.cutFor(p.id, l.id, d)
				}
			}
		}
	})
}

func (w *world) clockFault(kind Fault, rng *rand.Rand, n *node) bool {
	switch kind {
	case faultClockJump:
		// A jump that is shorter than a leader's longest turn looks like time that passed.
		jump := randomDuration(rng, 100*time.Millisecond, 10*time.Second)
		w.logf("the clock of node %v jumps by %v", n.id, jump)
		w.cover(clockJumped)
		if n.cell.Leading() {
			w.cover(leaderClockJumped)
		}
		n.clock.adjustRate(w.now, n.clock.rate, jump)
		n.scheduleTurn(0)
	case faultClockRate:
		w.cover(clockChanged)
		n.clock.adjustRate(w.now, randomRate(rng), 0)
		n.scheduleTurn(0)
	case faultWallJump:
		w.cover(wallJumped)
		w.skewWallClock(n, time.Duration(rng.Int64N(int64(2*time.Hour)))-time.Hour)
	default:
		return false
	}
	return true
}

// skewWallClock sets a node's wall clock to a wrong time. It corrects other clocks so that only a minority of the voters, and only a
// minority of all nodes, has a wrong clock.
func (w *world) skewWallClock(n *node, by time.Duration) {
	n.wall += by
	voters := w.knownVoters()
	wrong := 0
	for _, p := range voters {
		if p.wall != 0 {
			wrong++
		}
	}
	for _, p := range voters {
		if p != n && p.wall != 0 && 2*wrong >= len(voters) {
			p.wall = 0
			wrong--
		}
	}
	learners := slices.DeleteFunc(w.runningNodes(), func(p *node) bool { return len(voters) == 0 || slices.Contains(voters, p) })
	for _, p := range learners {
		if p.wall == 0 {
			continue
		}
		wrong++
		if 2*wrong >= len(voters)+len(learners) {
			p.wall = 0
			wrong--
		}
	}
}

func (w *world) clientFault(kind Fault, rng *rand.Rand, _ *node) bool {
	c := w.clients[rng.IntN(len(w.clients))]
	switch kind {
	case faultClientPause:
		c.pause(randomDuration(rng, 10*time.Millisecond, 8*time.Second))
	case faultClientClock:
		w.cover(clientClockJumped)
		c.clock.adjustRate(w.now, randomRate(rng), randomDuration(rng, 0, 3*time.Second))
	case faultClientCut:
		d := randomDuration(rng, 50*time.Millisecond, 6*time.Second)
		for _, n := range w.nodes {
			if rng.IntN(2) == 0 {
				c.cutFor(n.id, d)
			}
		}
	default:
		return false
	}
	return true
}
