package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// duplicateReportingPeer is a transport to a peer that reports the duplicate node that the test chooses.
type duplicateReportingPeer struct {
	Transport
	seen func() *duplicateNode
}

func (duplicateReportingPeer) SetPeers(map[NodeID][]string) {}
func (duplicateReportingPeer) Close() error                 { return nil }
func (w duplicateReportingPeer) Request(_ context.Context, _ GroupID, _ Member, b []byte) ([]byte, error) {
	var q probeRequest
	if err := json.Unmarshal(b, &q); err != nil || q.Process == nil {
		return nil, errors.New("an unexpected probe request")
	}
	return json.Marshal(probeResponse{Stage: stageStarting, Name: "n2", Duplicate: w.seen()})
}

// TestNodeStartsUnlessAnotherProcessRunsWithItsNodeID checks that a node with data starts without delay, unless its peers keep hearing from
// another process with the same node ID.
func TestNodeStartsUnlessAnotherProcessRunsWithItsNodeID(t *testing.T) {
	for name, x := range map[string]struct {
		seen      func(since time.Duration) *duplicateNode // The argument is the time since the node started.
		duplicate bool
		least     time.Duration
		most      time.Duration
	}{
		"no duplicate": {func(time.Duration) *duplicateNode { return nil }, false, 0, 0},
		"the duplicate has exited": {func(d time.Duration) *duplicateNode {
			return &duplicateNode{LastSeenAgoMillis: (d + 100*time.Millisecond).Milliseconds()}
		}, false, 500 * time.Millisecond, 1500 * time.Millisecond},
		"the duplicate exits during the start": {func(d time.Duration) *duplicateNode {
			if d > 400*time.Millisecond {
				return nil
			}
			return &duplicateNode{LastSeenAgoMillis: 50}
		}, false, 400 * time.Millisecond, time.Second},
		"the duplicate is running": {func(time.Duration) *duplicateNode {
			return &duplicateNode{LastSeenAgoMillis: 50, Address: "10.0.0.3:7754"}
		}, true, 500 * time.Millisecond, 2 * time.Second},
		"an older duplicate is starting": {func(time.Duration) *duplicateNode {
			return &duplicateNode{ProcessID: 9, UptimeMillis: 1 << 20, LastSeenAgoMillis: 50}
		}, true, 500 * time.Millisecond, 2 * time.Second},
		"a younger duplicate is starting": {func(time.Duration) *duplicateNode {
			return &duplicateNode{ProcessID: 9, UptimeMillis: -1, LastSeenAgoMillis: 50}
		}, false, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs := memdisk.New()
				begun := time.Now()
				open := func(seen func() *duplicateNode) (*Host, error) {
					return NewHost(HostConfig{
						Identity: Identity{Cluster: 7, Node: 1, Name: "n1"}, Dir: "/data", FS: fs, Logger: zerolog.Nop(),
						Contacts:  []Member{{ID: 2, Name: "n2", Address: "10.0.0.2:7754"}},
						Transport: func(Identity, Receiver) (Transport, error) { return duplicateReportingPeer{seen: seen}, nil },
					})
				}
				h, err := open(func() *duplicateNode {
					t.Error("a node without data probed its peer for duplicates, want no probe")
					return nil
				})
				if err == nil {
					err = errors.Join(h.dir.markCellInitialized("default"), h.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
				h, err = open(func() *duplicateNode { return x.seen(time.Since(begun)) })
				if x.duplicate && !errors.Is(err, ErrDuplicateNode) {
					t.Errorf("NewHost returned the error %v, want %q", err, ErrDuplicateNode)
				}
				if !x.duplicate && err != nil {
					t.Errorf("NewHost = %v, want no error", err)
				}
				if took := time.Since(begun); took < x.least || took > x.most {
					t.Errorf("NewHost took %v, want %v to %v", took, x.least, x.most)
				}
				if err == nil {
					err = h.Close()
				}
				if err != nil && !x.duplicate {
					t.Errorf("starting and closing the host failed: %v", err)
				}
			})
		})
	}
}

// TestProcessTrackerReportsTwoLiveProcessesWithSameNodeID checks that a node reports two processes with the same node ID to each other, and
// forgets a process that has exited.
func TestProcessTrackerReportsTwoLiveProcessesWithSameNodeID(t *testing.T) {
	s := newProcessTracker()
	starting := processInfo{ID: 3, Starting: true}
	first := processInfo{ID: 1, UptimeMillis: 5000}
	second := processInfo{ID: 2, UptimeMillis: 4000}
	s.recordMessage(7, time.Second)
	got := s.findDuplicate(7, starting, 2*time.Second)
	if got == nil {
		t.Fatal("findDuplicate for a starting process = nil, want the process that is already connected")
	}
	if got.ProcessID != 0 || got.LastSeenAgoMillis != 1000 {
		t.Errorf("findDuplicate for a starting process = %+v, want ProcessID 0 and LastSeenAgoMillis 1000", got)
	}
	s.recordDisconnect(7)
	if got := s.findDuplicate(7, processInfo{ID: 4, Starting: true}, 2*time.Second); got != nil {
		t.Errorf("after both processes exited, findDuplicate = %+v, want nil", got)
	}
	s.recordDisconnect(7)
	s.recordMessage(7, 3*time.Second)
	if got := s.findDuplicate(7, first, 3*time.Second); got != nil {
		t.Errorf("for the process that owns the connection, findDuplicate = %+v, want nil", got)
	}
	got = s.findDuplicate(7, second, 4*time.Second)
	if got == nil {
		t.Fatal("findDuplicate for the second process = nil, want the first process")
	}
	if got.ProcessID != 1 || got.UptimeMillis != 6000 {
		t.Errorf("findDuplicate for the second process = %+v, want ProcessID 1 and UptimeMillis 6000", got)
	}
	if !second.startedAfter(*got) {
		t.Errorf("startedAfter = false for the second process and the first process %+v, want true", got)
	}
	got = s.findDuplicate(7, processInfo{ID: 1, UptimeMillis: 7000}, 5*time.Second)
	if got == nil {
		t.Fatal("findDuplicate for the first process = nil, want the second process")
	}
	if got.ProcessID != 2 {
		t.Errorf("findDuplicate for the first process = %+v, want ProcessID 2", got)
	}
	if first.startedAfter(*got) {
		t.Errorf("startedAfter = true for the first process and the second process %+v, want false", got)
	}
	if got := s.findDuplicate(7, processInfo{ID: 1, UptimeMillis: 7000}, time.Minute); got != nil {
		t.Errorf("long after the second process was last seen, findDuplicate = %+v, want nil", got)
	}
	if got := s.findDuplicate(8, first, time.Minute); got != nil {
		t.Errorf("for another node ID, findDuplicate = %+v, want nil", got)
	}
}
