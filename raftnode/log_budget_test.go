package raftnode

import (
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// sizedState is a machine whose state has a given size, and whose entries each hold a given number of requests.
type sizedState struct {
	*recordingMachine
	bytes    int // the initial size
	growth   int // bytes that each entry adds; may be negative
	requests uint64
	freeDisk uint64
}

var _ meteredMachine = sizedState{}

func (m sizedState) Snapshot() SnapshotSource { return &zeroSource{int(m.SnapshotBytes())} }
func (m sizedState) SnapshotBytes() int64     { return int64(max(1, m.bytes+len(m.values)*m.growth)) }
func (m sizedState) AppliedRequests() uint64  { return uint64(len(m.values)) * m.requests }
func (m sizedState) FreeDiskBytes() uint64    { return m.freeDisk }

// zeroSource is a snapshot of zeros.
type zeroSource struct{ left int }

func (s *zeroSource) Close() {}

func (s *zeroSource) Next(buf []byte) ([]byte, bool) {
	n := min(s.left, len(buf))
	s.left -= n
	return buf[:n], s.left == 0
}

// leaderWithState waits for a leader, and replaces its machine.
func leaderWithState(c *simCluster, state sizedState) *simNode {
	n := c.waitForLeader()
	n.machine.onApply, state.recordingMachine = nil, n.machine
	n.replica.cfg.Machine = state
	return n
}

// TestLargerStateAllowsLongerInMemoryLogAndFewerSnapshots writes 12 MiB of entries, and checks the log in memory and the number of
// snapshots.
func TestLargerStateAllowsLongerInMemoryLogAndFewerSnapshots(t *testing.T) {
	const entry, entries = 64 << 10, 192
	for _, x := range []struct {
		name                 string
		state                sizedState
		maxMemory, snapshots int
	}{
		{"small state", sizedState{bytes: 1000}, 1 << 20, 12},
		{"large state", sizedState{bytes: 8 << 20}, 4 << 20, 2},
		{"many requests", sizedState{bytes: 8 << 20, requests: maxReplayRequests / 32}, 4 << 20, 5},
		{"growing state", sizedState{bytes: 2 << 20, growth: 3 * entry}, entries * entry, 0},
		{"state that is deleted", sizedState{bytes: 16 << 20, growth: -16 << 20}, 1 << 20, 12},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := newSimCluster(t, 65, 1, Tuning{SnapshotPause: -1})
			n := leaderWithState(c, x.state)
			seen := map[uint64]bool{}
			for i := range entries {
				n.proposeValues(string(make([]byte, entry)))
				c.runFor(10 * time.Millisecond)
				seen[n.replica.Status().Snapshot] = true
				// The margin is for the entries that arrive while a snapshot is written.
				if size := entryBytes(n.replica.log.entries); size > x.maxMemory+x.maxMemory/4 {
					t.Fatalf("after %d entries, the log has %d bytes in memory, want at most %d", i+1, size, x.maxMemory+x.maxMemory/4)
				}
			}
			if got := len(seen) - 1; got != x.snapshots {
				t.Errorf("the replica took %d snapshots during %d entries, want %d", got, entries, x.snapshots)
			}
			if x.state.bytes > minLogBudget {
				return
			}
			n.crashNode(memdisk.DropUnsynced(), false)
			n.startReplica()
			c.waitForLeader()
			if size := entryBytes(n.replica.log.entries); size > x.maxMemory {
				t.Errorf("after a restart, the log has %d bytes in memory, want at most %d", size, x.maxMemory)
			}
		})
	}
}

// TestSnapshotIntervalGrowsWithStateUnlessDiskIsLow writes almost 9 MiB of entries. The interval for a disk that is low on space
// is 1 MiB.
func TestSnapshotIntervalGrowsWithStateUnlessDiskIsLow(t *testing.T) {
	for _, x := range []struct {
		name      string
		state     sizedState
		snapshots int
	}{
		{"state of 4 MiB", sizedState{bytes: 4 << 20, freeDisk: 1 << 30}, 4},
		{"state of 8 MiB", sizedState{bytes: 8 << 20, freeDisk: 1 << 30}, 2},
		{"state of 16 MiB", sizedState{bytes: 16 << 20, freeDisk: 1 << 30}, 1},
		{"space for more than two snapshots", sizedState{bytes: 8 << 20, freeDisk: 17 << 20}, 2},
		{"space for less than two snapshots", sizedState{bytes: 8 << 20, freeDisk: 15 << 20}, 8},
		{"unknown space", sizedState{bytes: 8 << 20}, 8},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := newSimCluster(t, 65, 1, Tuning{SnapshotPause: -1, SnapshotBytes: 1 << 20})
			n := leaderWithState(c, x.state)
			seen := map[uint64]bool{}
			for range 140 {
				n.proposeValues(string(make([]byte, 64<<10)))
				c.runFor(10 * time.Millisecond)
				seen[n.replica.Status().Snapshot] = true
			}
			if got := len(seen) - 1; got != x.snapshots {
				t.Errorf("the replica took %d snapshots, want %d", got, x.snapshots)
			}
		})
	}
}

// TestSnapshotIsRetriedAlthoughDiskReportsFreeSpace covers a disk quota, and a measurement that is out of date.
func TestSnapshotIsRetriedAlthoughDiskReportsFreeSpace(t *testing.T) {
	c := newSimCluster(t, 65, 1, Tuning{SnapshotPause: -1, SnapshotBytes: 1 << 20})
	n := leaderWithState(c, sizedState{bytes: 8 << 20, freeDisk: 1 << 30})
	n.fs.Inject(memdisk.Fault{Kind: memdisk.OpSync, Name: ".snap.tmp", Err: errNoSpace})
	before := n.replica.Status().Snapshot
	for range 64 {
		n.proposeValues(string(make([]byte, 64<<10)))
		c.runFor(10 * time.Millisecond)
	}
	c.runUntil("a snapshot that fails", time.Second, func() bool { return n.replica.snapshots.diskFull })
	c.runUntil("a snapshot", 2*diskFullRetryDelay, func() bool { return n.replica.Status().Snapshot > before })
}

// TestLogCompactionWaitsForSlowButNotPartitionedFollower checks that a leader keeps entries beyond its budget only while a responsive
// follower needs them.
func TestLogCompactionWaitsForSlowButNotPartitionedFollower(t *testing.T) {
	for name, cutOff := range map[string]bool{"slow follower": false, "cut-off follower": true} {
		t.Run(name, func(t *testing.T) {
			c := newSimCluster(t, 66, 3, Tuning{SnapshotPause: -1})
			leader := c.waitForLeader()
			leader.proposeValues("first")
			c.waitAppliedEverywhere("first")
			follower := c.nodes[(slices.Index(c.nodes, leader)+1)%3]
			log := &leader.replica.log
			follower.slow = livenessWindow * 3 / 4
			if cutOff {
				c.blockLinks(leader.id, follower.id)
			}
			for range minLogBudget/(64<<10) + 1 {
				leader.proposeValues(string(make([]byte, 64<<10)))
				c.runFor(10 * time.Millisecond)
			}
			c.runFor(100 * time.Millisecond)
			trimIndex, needed := leader.replica.snapshots.trimIndex, leader.replica.node.Status().Progress[uint64(follower.id)].Match+1
			if trimIndex <= needed || log.baseIndex >= needed {
				t.Fatalf("the trim index is %d and the log's base index is %d, want the follower's next index, %d, strictly between them",
					trimIndex, log.baseIndex, needed)
			}
			c.runUntil("the log to be trimmed", 10*time.Second, func() bool { return log.baseIndex >= trimIndex })
			if hasTrimmed := follower.replica.log.lastIndex() >= trimIndex; hasTrimmed == cutOff {
				t.Errorf("the log was trimmed up to index %d when the follower's last index was %d, want the follower %s",
					trimIndex, follower.replica.log.lastIndex(), map[bool]string{true: "still behind", false: "caught up"}[cutOff])
			}
			follower.slow = 0
			c.unblockLinks()
			c.waitForLeader().proposeValues("last")
			c.waitAppliedEverywhere("last")
		})
	}
}

// pinningSource is a snapshot that keeps old rows in memory.
type pinningSource struct {
	zeroSource
	pinned int64
}

func (s *pinningSource) PreimageBytes() int64 { return s.pinned }

func TestSnapshotSpeedsUpWithPinnedMemory(t *testing.T) {
	for pinned, wantBytes := range map[int64]int64{freePinnedBytes: 64 << 10, freePinnedBytes + 32<<10: 512 << 10, 1 << 30: 1 << 20} {
		s := &newSimCluster(t, 65, 1, Tuning{}).waitForLeader().replica.snapshots
		if err := s.begin(0); err != nil {
			t.Fatal(err)
		}
		s.writer.source.Close()
		s.writer.source = &pinningSource{zeroSource{8 << 20}, pinned}
		if err := s.write(0, s.writer); err != nil {
			t.Fatal(err)
		}
		if s.writer.bytes != wantBytes {
			t.Errorf("with %d pinned bytes, one turn wrote %d bytes, want %d", pinned, s.writer.bytes, wantBytes)
		}
	}
}
