package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/memdisk"
)

// TestFullFollower: a follower without room for entries stays up and votes, and catches up
// when there is room.
func TestFullFollower(t *testing.T) {
	c := newCluster(t, 60, 3, smallTuning())
	l := c.leader()
	f := c.node(l.id%3 + 1)
	f.fs.SetFreeSpace(0)
	for i := range 100 {
		l.propose(fmt.Sprint(i, strings.Repeat("x", 1000)))
		c.run(100 * time.Millisecond)
	}
	if !f.up() || !f.replica.Status().Log.NoSpace {
		t.Fatalf("the follower ended (%v) or does not know that its disk is full", f.err)
	}
	if have, all := len(f.machine.values), len(l.machine.values); all != 100 || have == 0 || have > 50 {
		t.Fatalf("it has %d values, the leader %d", have, all)
	}

	// Its vote counts, and the other one leads once it has caught up.
	l.crash(memdisk.DropUnsynced(), true)
	third := c.node(f.id%3 + 1)
	c.until("an election", 10*time.Second, func() bool { return third.replica.Status().Role == Leader })
	f.fs.SetFreeSpace(-1)
	c.leader().propose("end")
	c.everywhere("end")
	if f.replica.Status().Log.NoSpace {
		t.Error("its disk still counts as full")
	}
}

// TestAllFull: with all disks full the group stands still, and goes on without a restart when
// there is room.
func TestAllFull(t *testing.T) {
	c := newCluster(t, 61, 3, smallTuning())
	l := c.leader()
	for _, n := range c.nodes {
		n.fs.SetFreeSpace(0)
	}
	var acknowledged []string
	for i := range 100 {
		l.propose(fmt.Sprint(i, strings.Repeat("x", 1000)))
		c.run(100 * time.Millisecond)
		acknowledged = slices.Clone(l.machine.values)
	}
	if n := len(acknowledged); n == 0 || n > 50 || len(l.machine.dropped) == 0 {
		t.Fatalf("%d values committed on full disks, %d dropped", n, len(l.machine.dropped))
	}
	c.run(time.Minute)
	for _, n := range c.nodes {
		if !n.up() {
			t.Fatalf("node %v ended: %v", n.id, n.err)
		}
		n.fs.SetFreeSpace(-1)
	}
	c.run(2 * diskFullCheckInterval)
	c.leader().propose("end")
	c.everywhere("end")
	for _, n := range c.nodes {
		if !slices.Equal(n.machine.values[:len(acknowledged)], acknowledged) {
			t.Errorf("node %v lost what was acknowledged", n.id)
		}
	}
}
