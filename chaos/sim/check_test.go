package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/internal/testing/memdisk"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/wal"
	"github.com/conch-lock/conch/sessions"
)

func wantBroken(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: nothing was found", what)
	}
}

func wantSound(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Errorf("%s: %v", what, err)
	}
}

func TestLogCheck(t *testing.T) {
	c := &logCheck{}
	apply := func(n raftnode.NodeID, index, term, sum uint64) error {
		_, err := c.apply(n, index, term, sum)
		return err
	}
	wantSound(t, "the first", apply(1, 2, 1, 7))
	wantSound(t, "the next", apply(1, 3, 2, 8))
	wantSound(t, "again", apply(2, 2, 1, 7))
	wantBroken(t, "another entry at an index", apply(2, 3, 2, 9))
	wantBroken(t, "another term at an index", apply(2, 3, 1, 8))
	wantBroken(t, "a gap", apply(2, 5, 2, 9))
	wantBroken(t, "a term that goes back", apply(2, 4, 1, 9))
	wantBroken(t, "a leader that lacks what was applied", complete(c, 3, 4, 2))
	wantSound(t, "a leader that has it", complete(c, 3, 4, 3))
	wantSound(t, "a leader that was voted for before", complete(c, 3, 2, 2))
}

func TestRaftCheck(t *testing.T) {
	c := newRaftCheck()
	wantSound(t, "a leader", c.lead(1, 5))
	wantSound(t, "it again", c.lead(1, 5))
	wantBroken(t, "two leaders in a term", c.lead(2, 5))
	three := []raftnode.Member{{ID: 1}, {ID: 2}, {ID: 3}}
	wantSound(t, "three", c.members(5, 10, three))
	wantSound(t, "one removed", c.members(5, 12, three[:2]))
	wantSound(t, "what an old leader knows", c.members(4, 11, three))
	wantBroken(t, "one that comes back", c.members(6, 14, three))
	wantSound(t, "a promise", c.promised(1, 5, 0))
	wantSound(t, "a vote", c.promised(1, 5, 2))
	wantSound(t, "the vote again", c.promised(1, 5, 2))
	wantSound(t, "another promise", c.promised(1, 5, 0))
	wantBroken(t, "a second vote", c.promised(1, 5, 3))
	wantSound(t, "a vote in a later term", c.promised(1, 7, 3))
	wantBroken(t, "a promise in an earlier one", c.promised(1, 6, 0))
}

func TestSnapshotCheck(t *testing.T) {
	c := snapshotCheck{map[uint64]uint64{}}
	wantSound(t, "the first", c.taken(1, 10, 77))
	wantSound(t, "the same", c.taken(2, 10, 77))
	wantBroken(t, "other bytes", c.taken(3, 10, 78))
}

// TestStaleMessages: only late messages count that elections or writes wait for.
func TestStaleMessages(t *testing.T) {
	n := newNetwork(rand.New(rand.NewPCG(1, 2)))
	well := func(id raftnode.NodeID) bool { return id == 1 }
	vote, read := &raftpb.Message{Type: raftpb.MsgVoteResp.Enum()}, &raftpb.Message{Type: raftpb.MsgReadIndex.Enum()}
	n.stale(time.Second, time.Millisecond, vote)
	n.stale(time.Second, 3*time.Second, read)
	if got := n.lastStale(2*time.Second, time.Minute, well); got != 2*time.Second {
		t.Errorf("nothing was stale, and the last came at %v", got)
	}
	for i := range 1000 {
		n.stale(time.Duration(i)*time.Millisecond, 2*time.Second, vote)
	}
	n.stale(time.Second, 20*time.Second, vote)
	if got := n.lastStale(2*time.Second, 10*time.Second, well); got != 2999*time.Millisecond {
		t.Errorf("the last one before a leader came at %v, want 2.999s", got)
	}
	n.stale(time.Second, 6*time.Second, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2))})
	n.stale(time.Second, 7*time.Second, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(1))})
	if got := n.lastStale(2*time.Second, 10*time.Second, well); got != 7*time.Second {
		t.Errorf("the last one of a leader that is gone came at %v, want 7s", got)
	}
}

func TestPrompt(t *testing.T) {
	const election = 950 * time.Millisecond // a second by the slowest clock
	wantSound(t, "a leader from before", prompt(-time.Hour, 10*time.Millisecond, election, 0))
	wantSound(t, "both just in time", prompt(3*time.Second, 4*time.Second, election, 0))
	wantBroken(t, "a late leader", prompt(3001*time.Millisecond, 3500*time.Millisecond, election, 0))
	wantBroken(t, "a late write", prompt(2*time.Second, 4001*time.Millisecond, election, 0))
	wantBroken(t, "a late write of an old leader", prompt(-time.Hour, 4001*time.Millisecond, election, 0))
	wantSound(t, "a leader after a split vote", prompt(5*time.Second, 6*time.Second, election, 1))
	wantBroken(t, "a late one", prompt(5001*time.Millisecond, 6*time.Second, election, 1))
	wantBroken(t, "a leader after many terms", prompt(8*time.Second, 8*time.Second, election, 9))
}

func TestLifeCheck(t *testing.T) {
	c := lifeCheck{sessions: map[sessions.ID]*life{1: {ttl: time.Second, safe: 900 * time.Millisecond}}}
	c.alive(1, 1900*time.Millisecond, time.Second)
	wantBroken(t, "an early end", c.expired(1, 1800*time.Millisecond))
	wantSound(t, "an end in time", c.expired(1, 1900*time.Millisecond))
	wantBroken(t, "a session that was never opened", c.expired(2, time.Hour))
	c.acknowledged(1, 2500*time.Millisecond)
	wantBroken(t, "an end after an acknowledgement that was not applied", c.expired(1, 2400*time.Millisecond))
	c.sessions[1].safe = 1900 * time.Millisecond
	wantSound(t, "an end soon after", c.overdue(1, 3*time.Second, 0, 600*time.Millisecond, true))
	wantBroken(t, "an end long after", c.overdue(1, 5*time.Second, 0, 600*time.Millisecond, true))
	wantSound(t, "an end after an outage", c.overdue(1, 5*time.Second, 3*time.Second, 600*time.Millisecond, true))
	wantSound(t, "an end that waited for a leader", c.overdue(1, 6*time.Second, 0, 600*time.Millisecond, false))
	wantBroken(t, "one that waited too long", c.overdue(1, 7*time.Second, 0, 600*time.Millisecond, false))
}

func TestSlowdown(t *testing.T) {
	took := func(most int) []time.Duration {
		var l []time.Duration
		for i := range 1000 {
			l = append(l, time.Duration(i*most)*time.Microsecond)
		}
		return l
	}
	wantSound(t, "thrice as slow", slowdown(took(10), took(30)))
	wantBroken(t, "slower", slowdown(took(10), took(31)))
}

func TestFloorCheck(t *testing.T) {
	c := floorCheck{}
	c.seen(9)
	c.seen(4)
	wantBroken(t, "a stale answer", c.answered("a read", 8, c.newest))
	wantSound(t, "a fresh one", c.answered("a read", 9, c.newest))
}

func TestClash(t *testing.T) {
	b := func(mode locks.Mode, permits uint32, names ...locks.Name) *belief {
		b := &belief{}
		for _, n := range names {
			b.items = append(b.items, locks.Item{Name: n, Mode: mode, Permits: permits, Capacity: invariants.InitialCapacity})
		}
		return b
	}
	if !clash(b(locks.Exclusive, 0, "a", "b"), b(locks.Exclusive, 0, "b", "c")) || !clash(b(locks.Shared, 0, "a"), b(locks.Exclusive, 0, "a")) ||
		!clash(b(locks.Permits, 3, "a"), b(locks.Permits, 2, "a")) {
		t.Error("two that clash were not seen")
	}
	if clash(b(locks.Exclusive, 0, "a"), b(locks.Exclusive, 0, "b")) || clash(b(locks.Shared, 0, "a"), b(locks.Shared, 0, "a")) ||
		clash(b(locks.Permits, 2, "a"), b(locks.Permits, 2, "a")) {
		t.Error("two that do not clash were taken for it")
	}
}

func TestBroken(t *testing.T) {
	failed := broken{file: "log/1.wal", op: memdisk.OpSync}
	wantBroken(t, "a promise after a failed sync", failed.promise())
	wantBroken(t, "a second sync", failed.again(memdisk.Op{Kind: memdisk.OpSync, Name: "log/1.wal"}))
	wantSound(t, "another file", failed.again(memdisk.Op{Kind: memdisk.OpSync, Name: "log/2.wal"}))
	wantSound(t, "a snapshot that failed", broken{file: "1.snap.tmp", op: memdisk.OpSync}.promise())
	wantSound(t, "nothing failed", broken{}.promise())
}

func TestSilent(t *testing.T) {
	log := func(base uint64, entries ...uint64) wal.Contents {
		c := wal.Contents{State: []byte("s"), Base: base, BaseTerm: 1}
		for _, i := range entries {
			c.Entries = append(c.Entries, wal.Entry{Index: i, Term: 1, Data: []byte{byte(i)}})
		}
		return c
	}
	was := log(3, 3, 4, 5)
	wantSound(t, "the same", silent(was, log(3, 3, 4, 5)))
	wantSound(t, "what a snapshot replaces is gone", silent(was, log(3, 4, 5)))
	wantBroken(t, "the last is gone", silent(was, log(3, 3, 4)))
	wantBroken(t, "another mark", silent(was, log(2, 3, 4, 5)))
	other := log(3, 3, 4, 5)
	other.State = []byte("t")
	wantBroken(t, "another vote", silent(was, other))
	other = log(3, 3, 4, 5)
	other.Entries[2].Data = []byte("x")
	wantBroken(t, "another entry", silent(was, other))
}
