package sim

import (
	"math/rand/v2"
	"time"
)

// linkFault starts a network fault.
func (w *world) linkFault(kind Fault, rng *rand.Rand, n *node) bool {
	switch kind {
	case faultIsolate:
		w.cover(isolated)
		w.isolateNode(rng, n, true, true)
	case faultOneWay:
		w.cover(oneWay)
		in := rng.IntN(2) == 0
		w.isolateNode(rng, n, in, !in)
	case faultLink:
		w.cover(linkCut)
		to := w.nodes[rng.IntN(len(w.nodes))]
		d := randomDuration(rng, 50*time.Millisecond, 5*time.Second)
		w.logf("link from %v to %v is cut for %v", n.id, to.id, d)
		w.cutFor(n.id, to.id, d)
		if rng.IntN(2) == 0 {
			w.cutFor(to.id, n.id, d)
		}
	case faultSplit:
		w.splitCell(rng)
	case faultFlap:
		w.flapLinks(rng, n)
	case faultNet:
		w.cover(netRough)
		w.net.loss, w.net.tail, w.net.double = 0.2*rng.Float64(), 0.1*rng.Float64(), 0.1*rng.Float64()
		w.logf("the network loses %.3f, delays %.3f, doubles %.3f", w.net.loss, w.net.tail, w.net.double)
		w.after(randomDuration(rng, 500*time.Millisecond, 5*time.Second), w.net.resetFaults)
	default:
		return false
	}
	return true
}

// isolateNode cuts a node off from its peers in one or both directions, and possibly from some clients.
func (w *world) isolateNode(rng *rand.Rand, n *node, in, out bool) {
	d := randomDuration(rng, 50*time.Millisecond, 6*time.Second)
	if w.settings.work&Watching != 0 && rng.IntN(3) == 0 {
		w.cover(longPartition)
		d += maxLag
		w.clients[rng.IntN(len(w.clients))].watchUntilEvicted(n, d, rng.IntN(2) == 0)
	}
	w.cutOff(n, d, in, out)
	if rng.IntN(2) == 0 {
		for _, c := range w.clients {
			if rng.IntN(2) == 0 {
				c.cutFor(n.id, d)
			}
		}
	}
}

// cutOff cuts the incoming or the outgoing links of a node for a time, or both.
func (w *world) cutOff(n *node, d time.Duration, in, out bool) {
	w.logf("node %v is cut off for %v, in %v, out %v", n.id, d, in, out)
	for _, p := range w.nodes {
		if in {
			w.cutFor(p.id, n.id, d)
		}
		if out {
			w.cutFor(n.id, p.id, d)
		}
	}
}

// splitCell partitions the cell in two. Sometimes one node can still reach both sides.
func (w *world) splitCell(rng *rand.Rand) {
	w.cover(split)
	d := randomDuration(rng, 100*time.Millisecond, 6*time.Second)
	side := map[*node]int{}
	for _, n := range w.nodes {
		side[n] = rng.IntN(2)
	}
	if rng.IntN(3) == 0 {
		side[w.nodes[rng.IntN(len(w.nodes))]] = 2 // it reaches both sides
	}
	w.logf("the cell is split for %v", d)
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			if side[a]+side[b] == 1 {
				w.cutFor(a.id, b.id, d)
			}
		}
	}
}

// flapLinks repeatedly cuts and restores all links of a node.
func (w *world) flapLinks(rng *rand.Rand, n *node) {
	w.cover(flapped)
	w.logf("the links of node %v flap", n.id)
	at := time.Duration(0)
	for range 3 + rng.IntN(10) {
		d := randomDuration(rng, 10*time.Millisecond, 200*time.Millisecond)
		w.after(at, func() {
			if w.healed != 0 {
				return
			}
			for _, p := range w.nodes {
				w.cutFor(p.id, n.id, d)
				w.cutFor(n.id, p.id, d)
			}
		})
		at += d + randomDuration(rng, 10*time.Millisecond, 300*time.Millisecond)
	}
}
