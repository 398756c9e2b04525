package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// hostCluster is a set of hosts with one group each, which run on real goroutines.
type hostCluster struct {
	t        *testing.T
	net      *memNetwork
	fs       []*memdisk.Disk
	hosts    []*Host
	machines []*recordingMachine
	groups   []*Group
}

func newHostCluster(t *testing.T, n int) *hostCluster {
	f := &hostCluster{
		t:        t,
		net:      newMemNetwork(),
		fs:       make([]*memdisk.Disk, n),
		hosts:    make([]*Host, n),
		machines: make([]*recordingMachine, n),
		groups:   make([]*Group, n),
	}
	for i := range n {
		f.fs[i] = memdisk.New()
	}
	for i := range n {
		f.startHost(i, f.initialMembers())
	}
	t.Cleanup(func() {
		for i := range f.hosts {
			f.stopHost(i)
		}
	})
	return f
}

func (f *hostCluster) initialMembers() []Member {
	var list []Member
	for i := range f.fs {
		list = append(list, Member{ID: NodeID(i + 1), Name: fmt.Sprint("n", i+1), Address: fmt.Sprint("n", i+1)})
	}
	return list
}

func (f *hostCluster) hostConfig(i int) HostConfig {
	return HostConfig{
		Identity: Identity{Cluster: 7, Node: NodeID(i + 1), Name: fmt.Sprint("n", i+1)},
		Dir:      "/data", FS: f.fs[i], Transport: f.net.connect, Seed: uint64(i + 1), Logger: zerolog.Nop(),
	}
}

func (f *hostCluster) startHost(i int, initial []Member) {
	f.t.Helper()
	var err error
	f.hosts[i], err = NewHost(f.hostConfig(i))
	if err != nil {
		f.t.Fatal(err)
	}
	f.machines[i] = &recordingMachine{}
	f.groups[i], err = f.hosts[i].StartGroup(GroupConfig{
		ID: 1, Cell: "default", Initial: initial, Machine: f.machines[i], Tuning: snapshotTuning(),
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *hostCluster) stopHost(i int) {
	if f.hosts[i] != nil {
		if err := f.hosts[i].Close(); err != nil {
			f.t.Error(err)
		}
		f.hosts[i] = nil
	}
}

// waitUntil waits for a condition. In a synctest bubble, the wait takes no real time.
func (f *hostCluster) waitUntil(what string, holds func() bool) {
	f.t.Helper()
	for begin := time.Now(); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Since(begin) > 20*time.Second {
			f.t.Fatalf("timed out after 20s waiting for %s", what)
		}
	}
}

func (f *hostCluster) waitForLeader() int {
	f.t.Helper()
	found := -1
	f.waitUntil("an election", func() bool {
		for i, g := range f.groups {
			if f.hosts[i] != nil && g.Status().Leading {
				found = i
			}
		}
		return found >= 0
	})
	return found
}

func (f *hostCluster) proposeValue(i int, v string) {
	f.t.Helper()
	if err := f.groups[i].Do(func() { f.machines[i].queue = append(f.machines[i].queue, []byte(v)) }); err != nil {
		f.t.Fatal(err)
	}
}

// TestLeadershipMovesAfterSustainedButNotBriefDiskSlowness checks that a real host measures its disk latency, and transfers the leadership
// when its disk becomes slow. With a very slow disk, it must do so before a session with a TTL of 5 s is at risk. A short burst of slow
// syncs is no reason.
func TestLeadershipMovesAfterSustainedButNotBriefDiskSlowness(t *testing.T) {
	for _, disk := range []struct {
		syncTime, slowFor time.Duration
		moves             bool
	}{
		{100 * time.Millisecond, time.Minute, true},
		{200 * time.Millisecond, time.Minute, true},
		{300 * time.Millisecond, time.Minute, true},
		{100 * time.Millisecond, 500 * time.Millisecond, false},
		{400 * time.Millisecond, 500 * time.Millisecond, false},
	} {
		bubble.Test(t, func(t *testing.T) {
			f := newHostCluster(t, 3)
			l, began := f.waitForLeader(), time.Now()
			f.fs[l].SetHook(func(op memdisk.Op) error {
				if op.Kind == memdisk.OpSync && time.Since(began) < disk.slowFor {
					time.Sleep(disk.syncTime)
				}
				return nil
			})
			n := 0
			f.waitUntil("the end of the writes", func() bool {
				n++
				f.proposeValue(f.waitForLeader(), fmt.Sprint("v", n))
				return time.Since(began) > 2500*time.Millisecond
			})
			if moved := f.waitForLeader() != l; moved != disk.moves {
				t.Errorf("with leader disk syncs of %v during the first %v, the leader changed: got %t, want %t",
					disk.syncTime, disk.slowFor, moved, disk.moves)
			}
			f.fs[l].SetHook(nil)
			f.proposeValue(f.waitForLeader(), "the end")
			f.waitAppliedEverywhere("the end")
		})
	}
}

// hasApplied reports whether a node has applied a value. The check runs on the group's goroutine.
func (f *hostCluster) hasApplied(i int, v string) bool {
	result := make(chan bool, 1)
	if err := f.groups[i].Do(func() { result <- slices.Contains(f.machines[i].values, v) }); err != nil {
		return false
	}
	return <-result
}

func (f *hostCluster) waitAppliedEverywhere(v string) {
	f.t.Helper()
	f.waitUntil(fmt.Sprintf("all running nodes to apply %q", v), func() bool {
		for i := range f.groups {
			if f.hosts[i] != nil && !f.hasApplied(i, v) {
				return false
			}
		}
		return true
	})
}

func TestGroupReplicatesServesReadsAndTransfersLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 3)
		l := f.waitForLeader()
		for i := range 50 {
			f.proposeValue(l, fmt.Sprint("v", i))
		}
		f.waitAppliedEverywhere("v49")

		// A read on a follower sees the write.
		read := make(chan error, 1)
		if err := f.groups[(l+1)%3].ReadIndex(func(err error) { read <- err }); err != nil {
			t.Fatal(err)
		}
		if err := <-read; err != nil {
			t.Errorf("a read on a follower failed: %v", err)
		}
		// Application messages arrive, including a message to the sender itself.
		for i := range 3 {
			if !f.groups[l].Send(NodeID(i+1), []byte("hello")) {
				t.Errorf("Send to node %d = false, want true", i+1)
			}
			f.waitUntil("the application message to arrive", func() bool {
				got := make(chan int, 1)
				_ = f.groups[i].Do(func() { got <- len(f.machines[i].received) })
				return <-got == 1
			})
		}
		if f.groups[l].Send(9, []byte("nobody")) {
			t.Error("Send to the unknown node 9 = true, want false")
		}
		// The leadership moves to the requested node.
		to := NodeID((l+1)%3 + 1)
		if err := f.groups[l].TransferLeader(context.Background(), to); err != nil {
			t.Errorf("the leadership transfer failed: %v", err)
		}
		synctest.Wait() // The old leader publishes its status only after the turn that completes the transfer.
		f.waitForLeader()
		if f.groups[l].Status().Leader != to {
			t.Errorf("the leader after the transfer is node %v, want node %v", f.groups[l].Status().Leader, to)
		}
	})
}

func TestStoppedLeaderIsReplacedAndCatchesUpAfterRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 3)
		l := f.waitForLeader()
		for i := range 30 {
			f.proposeValue(l, fmt.Sprint("v", i))
			time.Sleep(10 * time.Millisecond)
		}
		f.waitAppliedEverywhere("v29")
		begin := time.Now()
		f.stopHost(l)
		next := f.waitForLeader()
		if d := time.Since(begin); d > 500*time.Millisecond {
			t.Errorf("the election after the leader stopped took %v, want at most 500ms", d)
		}
		for i := range 40 {
			f.proposeValue(next, fmt.Sprint("w", i))
			time.Sleep(10 * time.Millisecond)
		}
		f.startHost(l, f.initialMembers())
		f.waitAppliedEverywhere("w39")
		if err := f.groups[l].Err(); err != nil {
			t.Errorf("the restarted node's group stopped with the error %v, want it to keep running", err)
		}
		f.stopHost(l)
		if err := f.groups[l].Err(); !errors.Is(err, ErrStopped) {
			t.Errorf("Err of a stopped group = %v, want %v", err, ErrStopped)
		}
		if err := f.groups[l].Do(func() {}); !errors.Is(err, ErrStopped) {
			t.Errorf("Do on a stopped group = %v, want %v", err, ErrStopped)
		}
	})
}

func TestNewLearnerCatchesUpAndIsPromotedToVoter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 3)
		l := f.waitForLeader()
		f.proposeValue(l, "before")
		f.waitAppliedEverywhere("before")
		f.fs, f.hosts = append(f.fs, memdisk.New()), append(f.hosts, nil)
		f.machines, f.groups = append(f.machines, nil), append(f.groups, nil)
		f.startHost(3, nil)
		ctx := context.Background()
		m := Member{ID: 4, Name: "n4", Address: "n4"}
		if err := f.groups[l].ChangeMembers(ctx, ChangeRequest{Kind: AddLearner, Member: m}); err != nil {
			t.Fatal(err)
		}
		f.waitAppliedEverywhere("before")
		f.waitUntil("the learner to catch up and be promoted", func() bool {
			err := f.groups[l].ChangeMembers(ctx, ChangeRequest{Kind: Promote, Member: m})
			if err != nil && !errors.Is(err, ErrNotCaughtUp) {
				t.Fatalf("promoting the learner = %v, want no error or %v", err, ErrNotCaughtUp)
			}
			return err == nil
		})
		f.waitUntil("the new node to see four voters", func() bool {
			s := f.groups[3].Status()
			return len(s.Members) == 4 && s.Role == Follower && !slices.ContainsFunc(s.Members, func(m Member) bool { return m.Learner })
		})
	})
}

func TestGroupStopsAfterFailedFsyncWithErrorThatNamesTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 1)
		l := f.waitForLeader()
		f.fs[0].Inject(memdisk.Fault{Kind: memdisk.OpSync, Always: true})
		f.proposeValue(l, "doomed")
		read := make(chan error, 1)
		if err := f.groups[0].ReadIndex(func(err error) { read <- err }); errors.Is(err, ErrStopped) {
			read <- err // The group has already stopped.
		} else if err != nil {
			t.Fatal(err)
		}
		<-f.groups[0].Done()
		err := f.groups[0].Err()
		if err == nil || !strings.Contains(err.Error(), "log") {
			t.Errorf("the group ended with the error %v, want an error that names the log", err)
		}
		if errors.Is(err, ErrStopped) {
			t.Errorf("the group ended with the error %v, want the disk failure instead of ErrStopped", err)
		}
		<-read
	})
}

func TestReceiveQueueRejectsPayloadsBeyondCountAndByteLimits(t *testing.T) {
	b := inbox{signal: func() {}}
	refused := 0
	for range 2 * maxInboxPayloads {
		if b.addPayload(PeerPayload{1, []byte("x")}) != nil {
			refused++
		}
	}
	if refused != maxInboxPayloads {
		t.Errorf("%d of %d payloads were rejected, want %d", refused, 2*maxInboxPayloads, maxInboxPayloads)
	}
	if err := b.addPayload(PeerPayload{1, make([]byte, maxInboxBytes)}); !errors.Is(err, ErrBusy) {
		t.Errorf("adding a large payload to the full queue returned the error %v, want %v", err, ErrBusy)
	}
	in, _ := b.take(Inputs{}, nil)
	if len(in.Payloads) != maxInboxPayloads {
		t.Errorf("take returned %d payloads, want %d", len(in.Payloads), maxInboxPayloads)
	} else if err := b.addPayload(PeerPayload{1, []byte("x")}); err != nil {
		t.Errorf("addPayload after take returned the error %v, want no error", err)
	}
	if err := b.addPayload(PeerPayload{1, make([]byte, maxInboxBytes)}); !errors.Is(err, ErrBusy) {
		t.Errorf("adding %d bytes to a queue that holds 1 byte returned the error %v, want %v", maxInboxBytes, err, ErrBusy)
	}
}
