package service

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/raftnode"
)

// TestReadingClusterTimeWaitsForMajorityOfClocksOrTimeout checks that a node that knows only its own clock delays a read of the time, but
// no other read, until it has a majority or the wait has expired.
func TestReadingClusterTimeWaitsForMajorityOfClocksOrTimeout(t *testing.T) {
	for name, endWait := range map[string]func(*node, *[]raftnode.NodeID){
		"timeout": func(n *node, _ *[]raftnode.NodeID) { n.now += time.Millisecond },
		"majority": func(n *node, members *[]raftnode.NodeID) {
			*members = (*members)[:1]
			n.cell.Tick(n.now)
		},
	} {
		t.Run(name, func(t *testing.T) {
			members := []raftnode.NodeID{1, 2, 3}
			n := newNodeWith(t, 1, func(cfg *cell.Config) {
				cfg.Members = func() ([]raftnode.NodeID, bool) { return members, false }
			})
			n.cell.Tick(n.now)
			plain := n.submitRequest(rbac.Anonymous, nil, "range", &api.RangeRequest{Key: []byte("k")})
			timed := n.submitRequest(rbac.Anonymous, nil, "range", &api.RangeRequest{Key: []byte("k"), Clock: true})
			n.runUntilIdle()
			n.now += maxClockWait - time.Millisecond
			n.runUntilIdle()
			if plain.answer.GetRange() == nil || timed.answer != nil {
				t.Fatalf("the plain read got %v, and the read of the time got %v; want a response to the first only",
					plain.answer, timed.answer)
			}
			endWait(n, &members)
			n.runUntilIdle()
			if timed.answer.GetRange().GetClock() == nil {
				t.Errorf("after the wait, the read of the time got %v, want a response with the clock", timed.answer)
			}
		})
	}
}

// TestReadingClusterTimeWaitsForPeersOnlyOncePerOutage checks that reads of the time wait for other clocks only once per outage. Stopped
// learners can leave a node without a majority of clocks for a long time, although the node still serves reads.
func TestReadingClusterTimeWaitsForPeersOnlyOncePerOutage(t *testing.T) {
	all := []raftnode.NodeID{1, 2, 3}
	members := all
	n := newNodeWith(t, 1, func(cfg *cell.Config) {
		cfg.Members = func() ([]raftnode.NodeID, bool) { return members, false }
	})
	readWaits := func() bool {
		n.cell.Tick(n.now)
		n.service.Tick()
		read := n.submitRequest(rbac.Anonymous, nil, "range", &api.RangeRequest{Key: []byte("k"), Clock: true})
		n.runUntilIdle()
		waits := read.answer == nil
		n.now += maxClockWait
		n.runUntilIdle()
		if read.answer.GetRange().GetClock() == nil {
			t.Fatalf("after the longest wait, the read of the time got %v, want a response with the clock", read.answer)
		}
		return waits
	}
	if first, second := readWaits(), readWaits(); !first || second {
		t.Errorf("without a majority of clocks, two reads of the time had waited = %t and %t, want true and false", first, second)
	}
	members = all[:1]
	if readWaits() {
		t.Error("a read of the time waited although the clocks of a majority are known, want an immediate response")
	}
	members = all
	if !readWaits() {
		t.Error("the first read of the time in a second outage returned at once, want it to wait for the peers' clocks")
	}
	n.service.staleness.setStale(true)
	n.service.Tick()
	n.service.staleness.confirm(n.now)
	if !readWaits() {
		t.Error("the first read of the time after the node was stale returned at once, want it to wait for the peers' clocks")
	}
}
