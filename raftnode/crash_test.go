package raftnode

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/tier"
)

// These environment variables set the length of the trace in disk operations, and the number of seeds. 1000 operations is
// a long run.
const (
	crashOperations = "CONCH_CRASH_OPERATIONS"
	crashSeeds      = "CONCH_CRASH_SEEDS"
)

func intFromEnv(t *testing.T, name string, otherwise int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%q, want a positive integer", name, text)
	}
	return n
}

// acknowledgedState is the state that a node has been told, or has told others, is on disk.
type acknowledgedState struct {
	directory uint64            // the data directory's number; 0 until the number is drawn
	peers     map[NodeID]uint64 // the directory numbers of other nodes
	begun     bool              // the cell has data on this node
	applied   []string          // the values that a single voter has committed and acknowledged
	term      uint64
}

// nodeStorage is all of a node's data on disk: the small files of the data directory, and a group's log and snapshots.
type nodeStorage struct {
	t       *testing.T
	fs      *memdisk.Disk
	dir     *dataDir
	known   *peerRegistry
	machine *recordingMachine
	replica *Replica
	begun   bool // the cell was bootstrapped before openAll
}

const crashDir = "/data"

var crashSelf = Identity{Cluster: 7, Node: 1, Name: "n1"}

// openAll opens a node's storage in the order of NewHost and StartGroup. told is called after each step whose result is
// durable.
func (s *nodeStorage) openAll(told func()) error {
	var err error
	err = s.fs.MkdirAll(crashDir)
	if err != nil {
		return err
	}
	s.dir, err = openDataDir(s.fs, crashDir, crashSelf, 0)
	if err != nil {
		return err
	}
	told()
	s.known, err = openPeerRegistry(s.fs, crashDir)
	if err != nil {
		return err
	}
	s.machine, s.begun = &recordingMachine{}, s.dir.cellInitialized("g")
	s.replica, err = NewReplica(ReplicaConfig{
		Cluster: 7, Group: 1, Node: 1, FS: s.fs, Dir: crashDir + "/cells/g", HadData: s.begun,
		Initial: []Member{{ID: 1, Name: "n1", Address: "n1:1"}}, Machine: s.machine, Outbox: &simNode{c: &simCluster{t: s.t}, id: 1},
		Tuning: snapshotTuning(), Rand: rand.New(rand.NewPCG(1, 2)), Logger: zerolog.Nop(),
	})
	if err != nil {
		return err
	}
	if len(s.replica.snapshots.files) > 0 {
		err = s.dir.markCellInitialized("g")
		if err != nil {
			return err
		}
	}
	told()
	return nil
}

// runUntilApplied runs turns until every entry in the log is applied.
func (s *nodeStorage) runUntilApplied() error {
	for now := time.Duration(0); s.machine.leaderTerm == 0; now += 50 * time.Millisecond {
		if _, err := s.replica.Turn(now, Inputs{}); err != nil {
			return err
		}
		if now > time.Minute {
			return fmt.Errorf("the only voter is not the leader after %v", now)
		}
	}
	return nil
}

// checkSurvived checks that the acknowledged state has survived a crash.
func (a *acknowledgedState) checkSurvived(t *testing.T, fs *memdisk.Disk, goOn bool) error {
	s := &nodeStorage{t: t, fs: fs}
	if err := s.openAll(func() {}); err != nil {
		return fmt.Errorf("the node does not start: %w", err)
	}
	defer func() { _ = s.replica.Close() }()
	if a.directory != 0 && s.dir.self.Directory != a.directory {
		return fmt.Errorf("the directory has the number %x: it was %x", s.dir.self.Directory, a.directory)
	}
	for id, number := range a.peers {
		if s.known.directoryIDs[id] != number {
			return fmt.Errorf("node %v is known with directory %x: it was admitted with %x", id, s.known.directoryIDs[id], number)
		}
	}
	if a.begun && !s.begun {
		return fmt.Errorf("the data directory no longer records that the cell was bootstrapped")
	}
	if term := s.replica.log.hardState.GetTerm(); term < a.term {
		return fmt.Errorf("the stored term is %d, but before the crash it was %d", term, a.term)
	}
	if err := s.runUntilApplied(); err != nil {
		return err
	}
	if n := len(a.applied); len(s.machine.values) < n || !slices.Equal(s.machine.values[:n], a.applied) {
		return fmt.Errorf("the %d applied values do not start with the %d values that were acknowledged", len(s.machine.values), n)
	}
	if !goOn {
		return nil
	}
	s.machine.queue = append(s.machine.queue, []byte("after"))
	for now := time.Minute; s.machine.values == nil || s.machine.values[len(s.machine.values)-1] != "after"; now += 10 * time.Millisecond {
		if _, err := s.replica.Turn(now, Inputs{}); err != nil {
			return fmt.Errorf("a turn after the restart failed: %w", err)
		}
		if now > 2*time.Minute {
			return fmt.Errorf("a value that was proposed after the restart was not applied within a minute")
		}
	}
	return nil
}

// keepOnly returns a crash that keeps only the unsynced items with the given indexes. An item is a block, a file size or a
// directory.
func keepOnly(keep ...int) memdisk.Survival {
	at := -1
	return memdisk.Survival{Keep: func(n int) int {
		at++
		if slices.Contains(keep, at) {
			return n
		}
		return 0
	}}
}

// countUnsynced counts the items that a crash may keep or lose.
func countUnsynced(fs *memdisk.Disk) (n int) {
	fs.Clone().Crash(memdisk.Survival{Keep: func(int) int {
		n++
		return 0
	}})
	return n
}

// crashVariants returns the crashes to try at one point: nothing kept, everything kept, the last write torn at a sector or
// anywhere, a random part kept, and subsets of up to three items kept. All subsets are tried if there are few items, and
// otherwise a sample.
func crashVariants(rng *rand.Rand, things int) []memdisk.Survival {
	list := []memdisk.Survival{memdisk.DropUnsynced(), memdisk.KeepUnsynced(), memdisk.TearLast(rng), memdisk.KeepSome(rng), {
		Keep: func(n int) int { return n },
		Tear: func(n int) int { return rng.IntN(n/disk.SectorBytes+1) * disk.SectorBytes },
	}}
	if things > 6 {
		for size := 1; size <= 3; size++ {
			list = append(list, keepOnly(rng.Perm(things)[:size]...))
		}
		return list
	}
	for a := range things {
		list = append(list, keepOnly(a))
		for b := range a {
			list = append(list, keepOnly(a, b))
			for c := range b {
				list = append(list, keepOnly(a, b, c))
			}
		}
	}
	return list
}

// crashTrace runs a node for the given number of disk operations. Before each operation, a copy of the disk is crashed in
// many ways.
func crashTrace(t *testing.T, seed uint64, operations int, wrong func(*acknowledgedState)) (crashes int, failure error) {
	rng := rand.New(rand.NewPCG(seed, 7))
	s := &nodeStorage{t: t, fs: memdisk.New()}
	told := &acknowledgedState{peers: map[NodeID]uint64{}}
	tell := func() {
		told.directory = s.dir.self.Directory
		if s.replica != nil {
			told.begun = s.dir.cellInitialized("g")
			told.applied = slices.Clone(s.machine.values)
			told.term = s.replica.log.hardState.GetTerm()
		}
	}
	changes := 0
	s.fs.SetHook(func(op memdisk.Op) error {
		switch op.Kind {
		case memdisk.OpRead, memdisk.OpList, memdisk.OpOpen, memdisk.OpLock:
			return nil // Nothing has changed since the previous operation.
		}
		changes++
		expected := told
		if wrong != nil {
			expected = &acknowledgedState{
				directory: told.directory,
				peers:     told.peers,
				begun:     told.begun,
				applied:   told.applied,
				term:      told.term,
			}
			wrong(expected)
		}
		for i, survival := range crashVariants(rng, countUnsynced(s.fs)) {
			c := s.fs.Clone()
			c.Crash(survival)
			crashes++
			if err := expected.checkSurvived(t, c, rng.IntN(8) == 0); err != nil && failure == nil {
				failure = fmt.Errorf("crash %d before operation %d, %v of %s at %d: %w", i, changes, op.Kind, op.Name, op.Offset, err)
			}
		}
		return nil
	})
	if err := s.openAll(tell); err != nil {
		t.Fatal(err)
	}
	s.machine.onApply = func(Entry) {}
	for i, now := 0, time.Duration(0); changes < operations && failure == nil; i++ {
		if rng.IntN(3) == 0 {
			s.machine.queue = append(s.machine.queue, fmt.Appendf(nil, "v%d %x", i, make([]byte, rng.IntN(300))))
		}
		if rng.IntN(40) == 0 {
			id := NodeID(100 + i)
			if err := s.known.admit(id, uint64(i)); err != nil {
				t.Fatal(err)
			}
			told.peers[id] = uint64(i)
		}
		for busy := true; busy && changes < operations; {
			out, err := s.replica.Turn(now, Inputs{})
			if err != nil {
				t.Fatal(err)
			}
			busy = out.Busy
			tell()
		}
		now += time.Duration(rng.IntN(100)) * time.Millisecond
		if rng.IntN(60) == 0 { // a restart
			if err := s.replica.Close(); err != nil {
				t.Fatal(err)
			}
			s.replica = nil
			if err := s.openAll(tell); err != nil {
				t.Fatal(err)
			}
			now = 0
		}
	}
	if failure == nil && s.replica.log.snapshot.GetMetadata().GetIndex() < 20 {
		t.Errorf("seed %d: the newest snapshot is at index %d, want at least 20; status: %+v",
			seed, s.replica.log.snapshot.GetMetadata().GetIndex(), s.replica.Status())
	}
	s.fs.SetHook(nil)
	_ = s.replica.Close()
	return crashes, failure
}

// TestAcknowledgedStateSurvivesPowerCuts cuts the power before every disk operation of a node: writes of its identity, known peers, log and
// snapshots, and the removal of obsolete files. Everything that the node has acknowledged must survive.
func TestAcknowledgedStateSurvivesPowerCuts(t *testing.T) {
	operations, seeds := intFromEnv(t, crashOperations, 250), intFromEnv(t, crashSeeds, 1)
	for seed := range uint64(seeds) {
		crashes, err := crashTrace(t, seed, operations, nil)
		if err != nil {
			t.Fatalf("seed %d: the recovery from a simulated power cut failed: %v", seed, err)
		}
		if crashes < 5*operations {
			t.Errorf("seed %d: %d crashes were simulated, want at least %d", seed, crashes, 5*operations)
		}
		t.Logf("seed %d: %d operations, %d crashes", seed, operations, crashes)
	}
}

// TestPowerCutCheckerDetectsLostAcknowledgedState checks that the crash test detects data loss. Each case claims that slightly more was
// acknowledged than is on disk.
func TestPowerCutCheckerDetectsLostAcknowledgedState(t *testing.T) {
	tier.Require(t, tier.CI, "tests the checker of another test")
	if _, err := crashTrace(t, 3, 250, func(*acknowledgedState) {}); err != nil {
		t.Fatalf("the power-cut simulation without injected data loss failed: %v", err)
	}
	for want, wrong := range map[string]func(*acknowledgedState){
		"that were acknowledged": func(a *acknowledgedState) { a.applied = append(slices.Clone(a.applied), "lost") },
		"it was admitted with":   func(a *acknowledgedState) { a.peers = map[NodeID]uint64{99: 1} },
		"the directory has the number": func(a *acknowledgedState) {
			a.directory |= 1 << 40
			a.directory ^= 2
		},
		"no longer records": func(a *acknowledgedState) { a.begun = true },
		"it was 1048576":    func(a *acknowledgedState) { a.term += 1 << 20 },
	} {
		_, err := crashTrace(t, 3, 120, wrong)
		wantError(t, "the trace with a simulated loss", err, want)
	}
}
