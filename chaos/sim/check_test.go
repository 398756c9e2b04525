package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/wal"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/memdisk"
)

func wantViolation(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: the checker found no violation, want one", what)
	}
}

func wantNoViolation(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Errorf("%s: the checker found a violation, want none: %v", what, err)
	}
}

func TestLogCheckDetectsDivergenceGapsAndIncompleteLeader(t *testing.T) {
	c := &logCheck{}
	apply := func(n raftnode.NodeID, index, term, sum uint64) error {
		_, err := c.checkEntry(n, index, term, sum)
		return err
	}
	wantNoViolation(t, "the first log entry", apply(1, 2, 1, 7))
	wantNoViolation(t, "the next entry", apply(1, 3, 2, 8))
	wantNoViolation(t, "the same entry on another node", apply(2, 2, 1, 7))
	wantViolation(t, "another entry at an index", apply(2, 3, 2, 9))
	wantViolation(t, "another term at an index", apply(2, 3, 1, 8))
	wantViolation(t, "a gap in the log", apply(2, 5, 2, 9))
	wantViolation(t, "a term that goes back", apply(2, 4, 1, 9))
	wantViolation(t, "a leader that lacks what was applied", checkLeaderCompleteness(c, 3, 4, 2))
	wantNoViolation(t, "a leader with all applied entries", checkLeaderCompleteness(c, 3, 4, 3))
	wantNoViolation(t, "a leader that was voted for before", checkLeaderCompleteness(c, 3, 2, 2))
}

func TestRaftCheckDetectsLeaderVoteAndMembershipViolations(t *testing.T) {
	c := newRaftCheck()
	wantNoViolation(t, "a leader", c.checkLeader(1, 5))
	wantNoViolation(t, "the same leader again", c.checkLeader(1, 5))
	wantViolation(t, "two leaders in a term", c.checkLeader(2, 5))
	three := []raftnode.Member{{ID: 1}, {ID: 2}, {ID: 3}}
	wantNoViolation(t, "three members", c.checkMembers(5, 10, three))
	wantNoViolation(t, "a removed member", c.checkMembers(5, 12, three[:2]))
	wantNoViolation(t, "what an old leader knows", c.checkMembers(4, 11, three))
	wantViolation(t, "a removed member that returns", c.checkMembers(6, 14, three))
	wantNoViolation(t, "a promise", c.checkPromise(1, 5, 0))
	wantNoViolation(t, "a vote", c.checkPromise(1, 5, 2))
	wantNoViolation(t, "the vote again", c.checkPromise(1, 5, 2))
	wantNoViolation(t, "another promise", c.checkPromise(1, 5, 0))
	wantViolation(t, "a second vote", c.checkPromise(1, 5, 3))
	wantNoViolation(t, "a vote in a later term", c.checkPromise(1, 7, 3))
	wantViolation(t, "a promise in an earlier term", c.checkPromise(1, 6, 0))
}

func TestSnapshotCheckDetectsDifferentSnapshotsAtSameIndex(t *testing.T) {
	c := snapshotCheck{map[uint64]uint64{}}
	wantNoViolation(t, "the first snapshot at an index", c.checkSnapshot(1, 10, 77))
	wantNoViolation(t, "an identical snapshot at that index", c.checkSnapshot(2, 10, 77))
	wantViolation(t, "a different snapshot at that index", c.checkSnapshot(3, 10, 78))
}

// TestRecoveryDeadlineIsExtendedByDelayedVotesAndHeartbeatsNotReads checks that a delayed message counts as stale only if an election or a
// write waits for it.
func TestRecoveryDeadlineIsExtendedByDelayedVotesAndHeartbeatsNotReads(t *testing.T) {
	n := newNetwork(rand.New(rand.NewPCG(1, 2)))
	well := func(id raftnode.NodeID) bool { return id == 1 }
	vote, read := &raftpb.Message{Type: raftpb.MsgVoteResp.Enum()}, &raftpb.Message{Type: raftpb.MsgReadIndex.Enum()}
	n.recordStale(time.Second, time.Millisecond, vote)
	n.recordStale(time.Second, 3*time.Second, read)
	if got := n.lastStale(2*time.Second, time.Minute, well); got != 2*time.Second {
		t.Errorf("without a stale message lastStale = %v, want 2s", got)
	}
	for i := range 1000 {
		n.recordStale(time.Duration(i)*time.Millisecond, 2*time.Second, vote)
	}
	n.recordStale(time.Second, 20*time.Second, vote)
	if got := n.lastStale(2*time.Second, 10*time.Second, well); got != 2999*time.Millisecond {
		t.Errorf("with delayed votes lastStale = %v, want 2.999s", got)
	}
	n.recordStale(time.Second, 6*time.Second, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2))})
	n.recordStale(time.Second, 7*time.Second, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(1))})
	if got := n.lastStale(2*time.Second, 10*time.Second, well); got != 7*time.Second {
		t.Errorf("with delayed heartbeats lastStale = %v, want 7s", got)
	}
}

func TestRecoveryTimeCheckDetectsLateLeaderOrWrite(t *testing.T) {
	const election = 950 * time.Millisecond // This is one second on the slowest clock.
	wantNoViolation(t, "a leader from before", checkRecoveryTime(-time.Hour, 10*time.Millisecond, election, 0))
	wantNoViolation(t, "a leader and a write just in time", checkRecoveryTime(3*time.Second, 4*time.Second, election, 0))
	wantViolation(t, "a late leader", checkRecoveryTime(3001*time.Millisecond, 3500*time.Millisecond, election, 0))
	wantViolation(t, "a late write", checkRecoveryTime(2*time.Second, 4001*time.Millisecond, election, 0))
	wantViolation(t, "a late write of an old leader", checkRecoveryTime(-time.Hour, 4001*time.Millisecond, election, 0))
	wantNoViolation(t, "a leader after a split vote", checkRecoveryTime(5*time.Second, 6*time.Second, election, 1))
	wantViolation(t, "a late leader after a split vote", checkRecoveryTime(5001*time.Millisecond, 6*time.Second, election, 1))
	wantViolation(t, "a leader after many terms", checkRecoveryTime(8*time.Second, 8*time.Second, election, 9))
}

func TestSessionLifetimeCheckDetectsEarlyAndLateExpiry(t *testing.T) {
	c := lifetimeCheck{sessions: map[sessions.ID]*sessionLifetime{1: {ttl: time.Second, safe: 900 * time.Millisecond}}}
	c.recordKeepAlive(1, 1900*time.Millisecond, time.Second)
	wantViolation(t, "an early session expiry", c.checkNotEarly(1, 1800*time.Millisecond))
	wantNoViolation(t, "a session expiry on time", c.checkNotEarly(1, 1900*time.Millisecond))
	wantViolation(t, "a session that was never opened", c.checkNotEarly(2, time.Hour))
	c.recordAck(1, 2500*time.Millisecond)
	wantViolation(t, "an expiry after an acknowledgement that was not applied", c.checkNotEarly(1, 2400*time.Millisecond))
	c.sessions[1].safe = 1900 * time.Millisecond
	wantNoViolation(t, "an expiry soon after the TTL", c.checkNotLate(1, 3*time.Second, 0, 600*time.Millisecond, true))
	wantViolation(t, "an expiry long after the TTL", c.checkNotLate(1, 5*time.Second, 0, 600*time.Millisecond, true))
	wantNoViolation(t, "an expiry after an outage", c.checkNotLate(1, 5*time.Second, 3*time.Second, 600*time.Millisecond, true))
	wantNoViolation(t, "an expiry that waited for a leader", c.checkNotLate(1, 6*time.Second, 0, 600*time.Millisecond, false))
	wantViolation(t, "an expiry that waited too long for a leader", c.checkNotLate(1, 7*time.Second, 0, 600*time.Millisecond, false))
}

func TestSlowdownCheckAllowsAtMostThreefoldLatency(t *testing.T) {
	took := func(most int) []time.Duration {
		var l []time.Duration
		for i := range 1000 {
			l = append(l, time.Duration(i*most)*time.Microsecond)
		}
		return l
	}
	wantNoViolation(t, "thrice as slow", checkSlowdown(took(10), took(30)))
	wantViolation(t, "more than three times as slow", checkSlowdown(took(10), took(31)))
}

func TestRealTimeCheckDetectsStaleResponse(t *testing.T) {
	c := realTimeCheck{}
	c.recordSeen(9)
	c.recordSeen(4)
	wantViolation(t, "a stale response", c.checkResponse("a read", 8, c.newest))
	wantNoViolation(t, "a current response", c.checkResponse("a read", 9, c.newest))
}

func TestCheckerReportsConflictOnlyForIncompatibleLockHolders(t *testing.T) {
	b := func(mode locks.Mode, permits uint32, names ...locks.Name) *belief {
		b := &belief{}
		for _, n := range names {
			b.items = append(b.items, locks.Item{Name: n, Mode: mode, Permits: permits, Capacity: invariants.InitialCapacity})
		}
		return b
	}
	for _, c := range []struct {
		what string
		x, y *belief
		want bool
	}{
		{"exclusive holds that share a lock", b(locks.Exclusive, 0, "a", "b"), b(locks.Exclusive, 0, "b", "c"), true},
		{"a shared and an exclusive hold", b(locks.Shared, 0, "a"), b(locks.Exclusive, 0, "a"), true},
		{"permits above the capacity", b(locks.Permits, 3, "a"), b(locks.Permits, 2, "a"), true},
		{"exclusive holds of different locks", b(locks.Exclusive, 0, "a"), b(locks.Exclusive, 0, "b"), false},
		{"two shared holds", b(locks.Shared, 0, "a"), b(locks.Shared, 0, "a"), false},
		{"permits within the capacity", b(locks.Permits, 2, "a"), b(locks.Permits, 2, "a"), false},
	} {
		if got := beliefsConflict(c.x, c.y); got != c.want {
			t.Errorf("%s: beliefsConflict = %v, want %v", c.what, got, c.want)
		}
	}
}

func TestCheckerDetectsAckOrRetryAfterFailedLogSync(t *testing.T) {
	failed := failedFile{file: "log/1.wal", op: memdisk.OpSync}
	wantViolation(t, "a promise after a failed sync", failed.checkMayPromise())
	wantViolation(t, "a second sync", failed.checkNotRetried(memdisk.Op{Kind: memdisk.OpSync, Name: "log/1.wal"}))
	wantNoViolation(t, "another file", failed.checkNotRetried(memdisk.Op{Kind: memdisk.OpSync, Name: "log/2.wal"}))
	wantNoViolation(t, "a snapshot that failed", failedFile{file: "1.snap.tmp", op: memdisk.OpSync}.checkMayPromise())
	wantNoViolation(t, "nothing failed", failedFile{}.checkMayPromise())
}

func TestLogLossCheckDetectsLostOrChangedEntriesAndVotes(t *testing.T) {
	log := func(base uint64, entries ...uint64) logContents {
		c := logContents{State: []byte("s"), Base: base, BaseTerm: 1}
		for _, i := range entries {
			c.Entries = append(c.Entries, wal.Entry{Index: i, Term: 1, Data: []byte{byte(i)}})
		}
		return c
	}
	was := log(3, 3, 4, 5)
	wantNoViolation(t, "an unchanged log", checkNoSilentLoss(was, log(3, 3, 4, 5)))
	wantNoViolation(t, "what a snapshot replaces is gone", checkNoSilentLoss(was, log(3, 4, 5)))
	wantViolation(t, "the last entry is lost", checkNoSilentLoss(was, log(3, 3, 4)))
	wantViolation(t, "another base index", checkNoSilentLoss(was, log(2, 3, 4, 5)))
	other := log(3, 3, 4, 5)
	other.State = []byte("t")
	wantViolation(t, "another vote", checkNoSilentLoss(was, other))
	other = log(3, 3, 4, 5)
	other.Entries[2].Data = []byte("x")
	wantViolation(t, "another entry", checkNoSilentLoss(was, other))
}
