package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// messageFuzzer builds messages from fuzz input. Most messages are nearly valid for the receiving replica, because such
// messages reach the most code.
type messageFuzzer struct {
	b []byte
	n *simNode
}

func (f *messageFuzzer) nextByte() byte {
	if len(f.b) == 0 {
		return 0
	}
	v := f.b[0]
	f.b = f.b[1:]
	return v
}

// numberNear returns a number close to v, or rarely an arbitrary number.
func (f *messageFuzzer) numberNear(v uint64) *uint64 {
	switch d := f.nextByte(); {
	case d < 0x70:
		return new(v + uint64(d%8))
	case d < 0xe0:
		return new(v - min(v, uint64(d%8)))
	case d < 0xe8:
		return nil
	case d < 0xf0:
		return new(uint64(1) << (f.nextByte() % 64))
	default:
		return new(^uint64(0) - uint64(f.nextByte()))
	}
}

func (f *messageFuzzer) nextMessage() PeerMessage {
	r := f.n.replica
	from := NodeID(f.nextByte()%4 + 1)
	m := &raftpb.Message{
		Type:    raftpb.MessageType(f.nextByte() % 25).Enum(),
		From:    new(uint64(from)),
		To:      new(uint64(f.n.id)),
		Term:    f.numberNear(r.log.hardState.GetTerm()),
		Index:   f.numberNear(r.log.lastIndex()),
		LogTerm: f.numberNear(r.log.hardState.GetTerm()),
		Commit:  f.numberNear(r.log.hardState.GetCommit()),
	}
	flags := f.nextByte()
	if flags&1 != 0 {
		m.Reject, m.RejectHint = new(true), f.numberNear(r.log.lastIndex())
	}
	if flags&2 != 0 {
		m.Context = binary.LittleEndian.AppendUint64(nil, *pointerOrZero(f.numberNear(r.lastHeartbeat)))
	}
	if flags&4 != 0 {
		m.Context = []byte(transferContext)
	}
	for i := range uint64(f.nextByte() % 4) {
		e := &raftpb.Entry{Index: new(m.GetIndex() + 1 + i), Term: f.numberNear(m.GetLogTerm()), Data: []byte{f.nextByte()}}
		switch f.nextByte() % 8 {
		case 0:
			e.Index = f.numberNear(m.GetIndex())
		case 1:
			kind := raftpb.EntryType(f.nextByte() % 4)
			e.Type = &kind
		case 2: // a well-formed membership change
			kind := raftpb.EntryConfChangeV2
			e.Type = &kind
			cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{
				Type: raftpb.ConfChangeType(f.nextByte() % 4).Enum(), NodeId: new(uint64(f.nextByte() % 6)),
			}}}
			e.Data, _ = proto.Marshal(cc)
		}
		m.Entries = append(m.Entries, e)
	}
	if flags&8 != 0 {
		m.Entries = []*raftpb.Entry{{Data: make([]byte, readContextBytes)}}
		m.Term = nil
	}
	if flags&16 != 0 {
		m.Snapshot = raftSnapshot(*pointerOrZero(f.numberNear(r.log.lastIndex())),
			*pointerOrZero(f.numberNear(r.log.hardState.GetTerm())), r.applied.members)
	}
	if flags&32 != 0 && len(f.b) > 0 { // omitted fields and empty lists
		n := int(f.nextByte())
		_ = proto.UnmarshalOptions{Merge: true}.Unmarshal(f.b[:min(len(f.b), n)], m)
	}
	return PeerMessage{From: from, Message: m}
}

// pointerOrZero returns p, or a pointer to 0 if p is nil.
func pointerOrZero(p *uint64) *uint64 {
	if p == nil {
		return new(uint64)
	}
	return p
}

// FuzzStep sends arbitrary peer messages to a leader or a follower, through message validation and Raft itself. Nothing may panic or
// hang, and the replica must keep running unless its own disk makes it stop. The replica may accept false information, because peers
// are trusted.
func FuzzStep(f *testing.F) {
	f.Add([]byte{0})
	c := newSimCluster(f, 77, 3, snapshotTuning())
	l := c.waitForLeader()
	l.proposeValues("a", "b", "c")
	c.waitAppliedEverywhere("c")
	// fromLeader returns the input for one message to a follower, which continues the follower's log with one entry.
	fromLeader := func(kind raftpb.MessageType) []byte {
		return []byte{1, 0, byte(l.id - 1), byte(kind), 0, 0, 0, 0, 0, 1, 0, 'x', 3, 1}
	}
	follower := c.nodeByID(l.id%3 + 1)
	last := follower.replica.log.lastIndex()
	valid := (&messageFuzzer{b: fromLeader(raftpb.MsgApp)[2:], n: follower}).nextMessage()
	follower.in.Messages = append(follower.in.Messages, valid)
	follower.runTurn()
	if !follower.isUp() || follower.replica.log.lastIndex() != last+1 {
		f.Fatalf("the follower did not append the entry of the valid seed message %v (fatal error: %v), want it appended",
			valid.Message, follower.err)
	}
	for kind := range byte(25) {
		whole := fromLeader(raftpb.MessageType(kind))
		f.Add(whole)
		f.Add(whole[:9]) // This input omits the entry.
		for _, flags := range []byte{0, 1, 2, 4, 8, 16} {
			f.Add([]byte{1, kind, 0, 0, 0, 0, flags, 1, 0, 'x', 3, 2, kind, 1, 0, 0, 0, flags, 2, 0, 'y', 2, 0, 1, 4})
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 1024 {
			return
		}
		c := newSimCluster(t, 77, 3, snapshotTuning())
		l := c.waitForLeader()
		l.proposeValues("a", "b", "c")
		c.waitAppliedEverywhere("c")
		n := l
		if len(b) > 0 && b[0]&1 != 0 {
			n = c.nodeByID(l.id%3 + 1)
			b = b[1:]
		}
		n.machine.onApply = nil // entries may be forged
		forge := &messageFuzzer{b: b, n: n}
		turns := 0
		for len(forge.b) > 0 && n.isUp() {
			var in Inputs
			for range forge.nextByte()%3 + 1 {
				in.Messages = append(in.Messages, forge.nextMessage())
			}
			c.now += time.Duration(forge.nextByte()) * time.Millisecond
			for range 50 {
				out, err := n.replica.Turn(c.now, in)
				if err != nil {
					t.Fatalf("Turn returned the error %v for fuzzed peer messages, want no error", err)
				}
				in = Inputs{}
				turns++
				if !out.Busy {
					break
				}
				if turns > 10_000 {
					t.Fatal("the replica is still busy after 10,000 calls of Turn, want it to become idle")
				}
			}
		}
		if !n.isUp() {
			return
		}
		// The node restarts with the data that it has accepted.
		n.fs.Crash(memdisk.DropUnsynced())
		n.startReplica()
		if n.err != nil {
			t.Fatalf("the node does not restart with the data that it accepted: %v", n.err)
		}
		_ = n.replica.Close()
	})
}

// FuzzSpool checks that a received snapshot, with any content and any Raft message, is either rejected or complete. An incomplete
// snapshot must leave no file.
func FuzzSpool(f *testing.F) {
	c := newSimCluster(f, 16, 1, snapshotTuning())
	n := c.waitForLeader()
	n.proposeValues(numberedValues("value", 40)...)
	c.runUntil("a snapshot", 5*time.Second, func() bool { return n.replica.Status().Snapshot > 20 })
	m, content := n.snapshotStream(f)
	message, err := proto.Marshal(m)
	if err != nil {
		f.Fatal(err)
	}
	if _, err := Spool(newSpoolDisk(f), spoolDir, 7, 1, m, bytes.NewReader(content)); err != nil {
		f.Fatalf("Spool rejected the valid seed: %v", err)
	}
	f.Add(message, content)
	f.Add(message, content[:len(content)/2])
	f.Add([]byte{}, []byte{})
	f.Fuzz(func(t *testing.T, message, content []byte) {
		m := &raftpb.Message{}
		if proto.Unmarshal(message, m) != nil {
			return
		}
		fs := newSpoolDisk(t)
		var path string
		var err error
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		path, err = Spool(fs, spoolDir, 7, 1, m, strings.NewReader(string(content)))
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > uint64(128*(len(message)+len(content))+4<<20) {
			t.Fatalf("Spool allocated %d bytes for %d bytes of input, want at most 128 times the input plus 4 MiB",
				used, len(message)+len(content))
		}
		names, _ := fs.List(snapshotDir(spoolDir))
		if err != nil {
			if !errors.Is(err, ErrBadMessage) && !errors.Is(err, errIncompleteSnapshot) {
				t.Fatalf("Spool returned the error %v, want ErrBadMessage or errIncompleteSnapshot", err)
			}
			if len(names) > 0 {
				t.Fatalf("Spool failed with %v and left the files %v, want none", err, names)
			}
			return
		}
		r, err := openStream(fs, path, metaOf(7, 1, m.GetSnapshot()))
		if err != nil {
			t.Fatal(err)
		}
		again, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(again, content) {
			t.Fatalf("reading the spooled snapshot returned %d bytes and the error %v, want the same %d bytes that were received and no error",
				len(again), err, len(content))
		}
	})
}

// FuzzDataDir checks that a data directory whose metadata files hold arbitrary bytes is either opened or rejected with a reason,
// without a panic.
func FuzzDataDir(f *testing.F) {
	fs := memdisk.New()
	_ = fs.MkdirAll("/d")
	self := Identity{Cluster: 7, Node: 1, Name: "n1"}
	d, err := openDataDir(fs, "/d", self, 0)
	if err != nil {
		f.Fatal(err)
	}
	err = errors.Join(d.markCellInitialized("default"), (&peerRegistry{fs: fs, dir: "/d", directoryIDs: map[NodeID]uint64{}}).admit(2, 99))
	if err != nil {
		f.Fatal(err)
	}
	identity, _ := fs.ReadFile("/d/identity")
	peers, _ := fs.ReadFile("/d/peers")
	_, dirErr := openDataDir(fs, "/d", self, 0)
	_, peersErr := openPeerRegistry(fs, "/d")
	wantError(f, "the valid seed", errors.Join(dirErr, peersErr), "")
	f.Add(identity, peers, false)
	f.Add([]byte(`{"version":1,"cluster":"7","node":"1","name":"n1","directory":"zz"}`),
		[]byte(`{"version":1,"directories":{"2":"x"}}`), true)
	f.Add([]byte("null"), []byte("[]"), true)
	f.Fuzz(func(t *testing.T, identity, peers []byte, right bool) {
		if right { // Give the file a valid checksum.
			identity = []byte(string(identity) + "\n" + checksum(string(identity)) + "\n")
			peers = []byte(string(peers) + "\n" + checksum(string(peers)) + "\n")
		}
		fs := memdisk.New()
		if err := errors.Join(fs.MkdirAll("/d"), fs.WriteFile("/d/identity", identity), fs.WriteFile("/d/peers", peers)); err != nil {
			t.Fatal(err)
		}
		if d, err := openDataDir(fs, "/d", self, 0); err == nil {
			_ = d.cellInitialized("default")
			if d.self.Directory == 0 && !right {
				t.Fatal("openDataDir accepted an identity file without a directory ID, want an error")
			}
		}
		if a, err := openPeerRegistry(fs, "/d"); err == nil {
			if err := a.admit(3, 5); err != nil && !errors.Is(err, ErrOtherDirectory) {
				t.Fatalf("admit = %v, want no error or %v", err, ErrOtherDirectory)
			}
		}
	})
}
