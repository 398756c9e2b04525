package cell

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
)

// TestLongRoundTripsDoNotSlowTheSessionExpiryClock commits every entry after a round trip of 350 ms, which must not count as a stall.
func TestLongRoundTripsDoNotSlowTheSessionExpiryClock(t *testing.T) {
	const roundTrip, step = 350 * time.Millisecond, 50 * time.Millisecond
	c := newCluster(t, 3, func(cfg *Config) {
		cfg.Members = func() ([]raftnode.NodeID, bool) { return []raftnode.NodeID{1, 2, 3}, false }
	})
	c.electLeader(1)
	opened := c.submitOp(1, openSession(1, 60_000))
	runRoundTrip := func() {
		entries := c.takeProposals(1)
		c.deliverMessages(1, 1)
		for range roundTrip / step {
			c.now += step
			c.cells[1].Tick(c.now)
			if len(entries) > 0 {
				entries = append(entries, c.takeProposals(1)...)
			}
		}
		c.deliverMessages(2, 1)
		c.deliverMessages(3, 1)
		if len(entries) > 0 {
			c.commitEntries(entries...)
		}
	}
	for range 5 {
		runRoundTrip()
	}
	expectOutcome(t, opened, "ok")

	began, beganInCell := c.now, c.clusterTime()
	for range 20 {
		c.submitOp(1, putOp("k"))
		runRoundTrip()
	}
	if got, want := c.clusterTime()-beganInCell, c.now-began; got < want-roundTrip {
		t.Errorf("the cluster time advanced by %v in %v, want at least %v", got, want, want-roundTrip)
	}
}

func TestForwardingRetryDelayGrowsWithCommandSize(t *testing.T) {
	for valueBytes, want := range map[int]time.Duration{100: 2500 * time.Millisecond, 900 << 10: 6500 * time.Millisecond} {
		c := newCluster(t, 2, nil)
		c.electLeader(1)
		put := store.Op{Put: &store.PutOp{Key: "k", Value: make([]byte, valueBytes)}}
		c.submitOp(2, &machine.Txn{Session: 1, Sequence: 1, Txn: store.Txn{Success: []store.Op{put}}})
		for copies := 0; copies < 2 && c.now < 20*time.Second; {
			c.now += 100 * time.Millisecond
			c.cells[2].Tick(c.now)
			copies = 0
			for _, m := range c.cells[2].undelivered {
				if m.payload[0] == messageCommands {
					copies++
				}
			}
		}
		if c.now != want {
			t.Errorf("a value of %d bytes was forwarded again after %v, want %v", valueBytes, c.now, want)
		}
	}
}
