package cell

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/sessions"
)

// newLeaderWithSession returns a cluster of one node, which is the leader and has one session.
func newLeaderWithSession(t *testing.T, ttl uint64) *cluster {
	c := newCluster(t, 1, nil)
	c.electLeader(1)
	if ttl > 0 {
		a := c.submitOp(1, openSession(1, ttl))
		c.runRound(1, 0)
		expectOutcome(t, a, "ok")
	}
	return c
}

func (c *cluster) clusterTime() time.Duration {
	return time.Duration(c.cells[1].Machine().Now()) * time.Microsecond
}

// TestNoTicksWhenIdle checks that a cell without sessions or timers proposes nothing, and that the idle time is not
// deducted from any session's TTL.
func TestNoTicksWhenIdle(t *testing.T) {
	c := newLeaderWithSession(t, 0)
	put := &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k"}}}}}
	a := c.submitOp(1, put)
	c.runRound(1, 0)
	expectOutcome(t, a, "ok")
	entries := len(c.log)
	for range 3600 * 10 {
		c.runRound(1, 100*time.Millisecond)
	}
	if len(c.log) != entries {
		t.Fatalf("%d entries while idle", len(c.log)-entries)
	}
	b := c.submitOp(1, openSession(1, 1000))
	c.runRound(1, 0)
	expectOutcome(t, b, "ok")
	c.runRound(1, 100*time.Millisecond)
	if c.cells[1].Machine().Sessions().Len() != 1 {
		t.Fatal("the session did not outlive its opening")
	}
}

// TestHistoryAges checks that an idle cell proposes occasional ticks while it has history that will expire, and then
// stops.
func TestHistoryAges(t *testing.T) {
	c := newCluster(t, 1, func(cfg *Config) { cfg.Limits.Store.KeepMillis = 60_000 })
	c.electLeader(1)
	for range 150 {
		c.submitOp(1, &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k"}}}}})
	}
	c.runRound(1, 0)
	entries := len(c.log)
	for range 5 * 600 {
		c.runRound(1, 100*time.Millisecond)
	}
	if n := len(c.log) - entries; n < 5 || n > 12 {
		t.Fatalf("%d entries", n)
	}
	if c.cells[1].Machine().Store().Aging() || c.cells[1].Machine().Store().Compacted() < 100 {
		t.Fatalf("compacted to %d", c.cells[1].Machine().Store().Compacted())
	}
}

// TestCompactionGoesOn checks that an idle cell proposes ticks after a compaction until the history is dropped, and then
// stops.
func TestCompactionGoesOn(t *testing.T) {
	c := newLeaderWithSession(t, 0)
	const revisions = 150
	for range revisions {
		value := make([]byte, 20<<10) // large enough to fill a history chunk of its own
		c.submitOp(1, &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k", Value: value}}}}})
		c.runRound(1, 0)
	}
	s := c.cells[1].Machine().Store()
	if s.Shares().History < revisions*20<<10 {
		t.Fatalf("%d bytes of history", s.Shares().History)
	}
	a := c.submitOp(1, &machine.Compact{Revision: s.Revision()})
	entries := len(c.log)
	for range revisions {
		c.runRound(1, backgroundWorkInterval)
	}
	expectOutcome(t, a, "ok")
	if n, left := len(c.log)-entries, s.Shares().History; n > revisions/2+2 || left > 50<<10 {
		t.Errorf("%d bytes of history are left after %d entries", left, n)
	}
}

// TestWorkPauses checks that the cell pauses between two entries that only continue a compaction, and asks to be called
// again after the pause. The pause is short while the cell is full.
func TestWorkPauses(t *testing.T) {
	for _, x := range []struct {
		quota   int64
		pause   time.Duration
		entries int // the number of entries to check; after them the cell may no longer be full
	}{{0, backgroundWorkInterval, 10}, {4 << 20, fullCompactionInterval, 3}} {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Limits.Store.QuotaBytes = x.quota })
		c.electLeader(1)
		for n := range 160 {
			for i := range 64 {
				c.submitOp(1, putOp(fmt.Sprintf("%s/%d/%d", strings.Repeat("k", 400), n, i)))
			}
			c.runRound(1, 0)
		}
		m := c.cells[1].Machine()
		if m.Full() != (x.quota > 0) {
			t.Fatalf("%d bytes of %d", m.Store().Bytes(), x.quota)
		}
		c.submitOp(1, &machine.Compact{Revision: m.Store().Revision()})
		c.runRound(1, 0)
		for n := range x.entries {
			if p, again := c.cells[1].Propose(c.now, maxBytes); p != nil || again != c.now+x.pause {
				t.Fatalf("it proposes %d entries, and asks for a turn %v after the last one", len(p), again-c.now)
			}
			entries := len(c.log)
			for range x.pause / time.Millisecond {
				if len(c.log) > entries {
					t.Fatalf("entry %d is early", n)
				}
				c.runRound(1, time.Millisecond)
			}
			if len(c.log) != entries+1 {
				t.Fatalf("%d entries in the time of entry %d", len(c.log)-entries, n)
			}
		}
	}
}

// TestPauseNotCounted checks that cluster time does not count the time in which the leader was paused and received nothing
// from clients, nor a jump of the leader's clock.
func TestPauseNotCounted(t *testing.T) {
	c := newLeaderWithSession(t, 1000)
	c.runRound(1, 50*time.Millisecond)
	before := c.clusterTime()
	for range maxIgnoredPauses {
		c.runRound(1, time.Hour)
		c.runRound(1, maxTurnGap+1)
	}
	c.runRound(1, 50*time.Millisecond)
	if passed := c.clusterTime() - before; passed > 50*time.Millisecond {
		t.Fatalf("%v passed", passed)
	}
	if c.cells[1].Machine().Sessions().Len() != 1 {
		t.Fatal("the session was ended by a pause")
	}
}

// TestSlowLeader checks that sessions still expire, although later, on a leader whose event loop always runs late.
func TestSlowLeader(t *testing.T) {
	c := newLeaderWithSession(t, 1000)
	turns := 0
	for ; c.cells[1].Machine().Sessions().Len() > 0; turns++ {
		if turns > 100 {
			t.Fatalf("%v passed in %d turns of 150 ms", c.clusterTime(), turns)
		}
		c.runRound(1, 150*time.Millisecond)
	}
	if turns < 10+maxIgnoredPauses {
		t.Fatalf("it ended after %d turns", turns)
	}
}

// TestStall checks that cluster time stands still while entries do not commit, and that no tick is proposed while another
// tick is in flight.
func TestStall(t *testing.T) {
	c := newLeaderWithSession(t, 1000)
	c.now += 100 * time.Millisecond
	stuck := c.takeProposals(1)
	if len(stuck) != 1 {
		t.Fatalf("%d payloads", len(stuck))
	}
	for range 200 {
		c.now += 50 * time.Millisecond
		if p := c.takeProposals(1); p != nil {
			t.Fatal("a tick was proposed while one was under way")
		}
	}
	c.commitEntries(stuck...)
	c.runRound(1, 50*time.Millisecond)
	c.runRound(1, 50*time.Millisecond)
	if now := c.clusterTime(); now > maxCommitDelay+250*time.Millisecond {
		t.Fatalf("%v passed", now)
	}
}

// TestFailOver checks that a new leader counts elapsed time only from its first turn as the leader.
func TestFailOver(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(1, openSession(1, 1000))
	c.runRound(1, 0)
	expectOutcome(t, a, "ok")
	for range 5 {
		c.runRound(1, 50*time.Millisecond)
	}
	before := c.clusterTime()
	c.loseLeader()
	c.now += time.Minute
	c.electLeader(2)
	c.runRound(2, 0)
	c.runRound(2, 50*time.Millisecond)
	if passed := c.clusterTime() - before; passed > 50*time.Millisecond {
		t.Fatalf("%v passed without a leader", passed)
	}
}

// TestDueTick checks that an entry is proposed in the turn in which a deadline is reached, whatever the tick interval is,
// so that the session of a silent client expires on time.
func TestDueTick(t *testing.T) {
	c := newLeaderWithSession(t, 60_000)
	b := c.submitOp(1, acquireOp(1, 1, "a"))
	op := acquireOp(1, 2, "a")
	op.Wait = 130
	d := c.submitOp(1, op)
	c.runRound(1, 0)
	expectOutcome(t, b, "ok")
	expectOutcome(t, d, "ok")
	start := c.now
	var over time.Duration
	for over == 0 && c.now < start+time.Second {
		c.runRound(1, 10*time.Millisecond)
		for _, e := range c.cells[1].out {
			if e.Kind == machine.ClaimOver {
				over = c.now - start
			}
		}
	}
	if over < 130*time.Millisecond || over > 140*time.Millisecond {
		t.Fatalf("over after %v", over)
	}
}

func TestExpiryOnTime(t *testing.T) {
	for _, ttl := range []uint64{500, 1000, 5000, 30_000} {
		c := newLeaderWithSession(t, ttl)
		start, entries := c.now, len(c.log)
		for c.cells[1].Machine().Sessions().Len() > 0 {
			c.runRound(1, 25*time.Millisecond)
			if c.now > start+2*time.Minute {
				t.Fatalf("TTL %d ms: never ended", ttl)
			}
		}
		took := c.now - start
		if took < time.Duration(ttl)*time.Millisecond || took > time.Duration(ttl)*time.Millisecond+50*time.Millisecond {
			t.Errorf("TTL %d ms: ended after %v", ttl, took)
		}
		// The leader ticks every tenth of the TTL, at least every half second, and no more often.
		if n, most := len(c.log)-entries, 14+int(ttl/500); n > most {
			t.Errorf("TTL %d ms: %d entries, at most %d are wanted", ttl, n, most)
		}
	}
}

// TestHeardSession checks that a session stays alive as long as its keep-alives arrive, and that each keep-alive is
// acknowledged.
func TestHeardSession(t *testing.T) {
	c := newLeaderWithSession(t, 500)
	for n := uint64(1); n <= 200; n++ {
		c.cells[1].RecordKeepAlive(1, n)
		for range 3 {
			c.runRound(1, 50*time.Millisecond)
		}
	}
	if c.cells[1].Machine().Sessions().Len() != 1 {
		t.Fatal("a session that was heard ended")
	}
	var last uint64
	for _, e := range c.cells[1].out {
		if e.Kind != machine.Alive || e.Number <= last {
			t.Fatalf("%+v after keep-alive %d", e, last)
		}
		last = e.Number
	}
	if last < 199 {
		t.Fatalf("the last was %d", last)
	}
}

// TestAwaitedKeepAlives checks keep-alives whose clients wait for the acknowledgement. An idle cell proposes an entry
// immediately for the first keep-alive and for a large batch. For single keep-alives that follow, it proposes one entry
// every 50 ms.
func TestAwaitedKeepAlives(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.electLeader(1)
	a := c.submitOp(1, openSession(1, 60_000))
	c.runRound(1, 0)
	expectOutcome(t, a, "ok")
	entries := func(rounds int, beat func(*node)) int {
		before := len(c.log)
		for range rounds {
			beat(c.cells[2])
			c.cells[2].Flush()
			c.runRound(1, 10*time.Millisecond)
		}
		return len(c.log) - before
	}
	number := uint64(0)
	hear := func(x *node) {
		number++
		x.RecordKeepAlive(1, number)
	}
	await := func(x *node) {
		hear(x)
		x.ExpediteKeepAlives()
	}
	many := func(x *node) {
		for id := range sessions.ID(urgentKeepAliveBatch) {
			x.RecordKeepAlive(id+1, 1)
		}
		x.ExpediteKeepAlives()
	}
	c.runRound(1, minEntryInterval)
	if n := entries(1, await); n != 1 {
		t.Errorf("%d entries for one keep-alive after a pause", n)
	}
	if n := entries(100, await); n != 20 {
		t.Errorf("%d entries in a second in which clients wait", n)
	}
	if n := entries(100, hear); n != 2 {
		t.Errorf("%d entries in a second in which no client waits", n)
	}
	if n := entries(10, many); n != 10 {
		t.Errorf("%d entries for ten times %d keep-alives", n, urgentKeepAliveBatch)
	}
}
