package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestLagCheckDetectsNodeThatStaysBehind(t *testing.T) {
	for _, history := range []struct {
		name     string
		entries  func(second uint64) (applied, newest uint64)
		rejected bool
	}{
		{"up to date", func(s uint64) (uint64, uint64) { return s, s }, false},
		{"no quorum anywhere", func(uint64) (uint64, uint64) { return 5, 5 }, false},
		{"three seconds behind", func(s uint64) (uint64, uint64) { return s, s + 3 }, false},
		{"cut off", func(s uint64) (uint64, uint64) { return min(s, 5), s }, true},
		{"misses a single entry", func(uint64) (uint64, uint64) { return 5, 6 }, true},
		{"applies too slowly", func(s uint64) (uint64, uint64) { return s / 4, s }, true},
	} {
		var check lagCheck
		var err error
		for second := uint64(1); second < 60 && err == nil; second++ {
			applied, newest := history.entries(second)
			err = check.checkLag(applied, newest, time.Second)
		}
		if (err != nil) != history.rejected {
			t.Errorf("%s: checkLag returned the error %v, want %s",
				history.name, err, map[bool]string{true: "a violation", false: "no violation"}[history.rejected])
		}
		if want := "has lacked entry"; err != nil && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: checkLag returned %v, want a violation with %q", history.name, err, want)
		}
	}
}

func TestPartitionedNodeEvictsItsWatchers(t *testing.T) {
	for _, c := range []struct {
		name            string
		leader, in, out bool
	}{
		{"follower", false, true, true},
		{"follower that receives nothing", false, true, false},
		{"follower that cannot send", false, false, true},
		{"leader", true, true, true},
		{"leader that receives nothing", true, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newQuietWith(t, Config{Seed: 1, Clients: 1, Work: Keys})
			w.until(t, "the first entries", 10*time.Second, func() bool { return w.currentLeader() != nil && w.witness.index > 10 })
			n := w.currentLeader()
			for _, other := range w.nodes {
				if !c.leader && other != w.currentLeader() {
					n = other
				}
			}
			d := maxLag + 2*time.Second
			w.clients[0].watchUntilEvicted(n, d, false)
			w.clients[0].watchUntilEvicted(n, d, true)
			w.cutOff(n, d, c.in, c.out)
			w.runUntil(w.now + d) // the checker fails the run if the node keeps a watch
			if got := w.tally.Situations[watcherEvicted]; got < 2 {
				t.Errorf("%d watchers were evicted, want at least 2", got)
			}
		})
	}
}

func TestLeaderChangeEvictsNoWatcher(t *testing.T) {
	w := newQuietWith(t, Config{Seed: 1, Clients: 1, Work: Keys})
	w.until(t, "the first entries", 10*time.Second, func() bool { return w.currentLeader() != nil && w.witness.index > 10 })
	for _, n := range w.nodes {
		if n != w.currentLeader() {
			w.clients[0].watchUntilEvicted(n, time.Minute, false)
		}
	}
	w.currentLeader().pause(time.Minute) // no connection breaks, so the followers wait for a whole election timeout
	w.runUntil(w.now + maxLag)
	if got := w.tally.Situations[watcherEvicted]; got != 0 {
		t.Errorf("%d watchers were evicted during a leader change, want 0", got)
	}
}
