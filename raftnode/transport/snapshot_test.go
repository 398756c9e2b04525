package transport

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"go.etcd.io/raft/v3/raftpb"
)

// randomContent is a reader of pseudo-random bytes. After the last byte, the reader returns err, or io.EOF if err is nil.
type randomContent struct {
	left   int
	err    error
	rng    *rand.ChaCha8
	sum    hash.Hash
	closed chan struct{}
}

func newRandomContent(n int, err error) *randomContent {
	return &randomContent{left: n, err: err, rng: rand.NewChaCha8([32]byte{1}), sum: sha256.New(), closed: make(chan struct{})}
}

func (c *randomContent) Read(p []byte) (int, error) {
	if c.left == 0 {
		if c.err != nil {
			return 0, c.err
		}
		return 0, io.EOF
	}
	n, _ := c.rng.Read(p[:min(len(p), c.left)])
	c.left -= n
	_, _ = c.sum.Write(p[:n])
	return n, nil
}

func (c *randomContent) Close() error {
	close(c.closed)
	return nil
}

func (c *randomContent) open() (io.ReadCloser, error) { return c, nil }

// receivedSnapshot describes a snapshot as the receiving node saw it.
type receivedSnapshot struct {
	group raftnode.GroupID
	from  raftnode.NodeID
	index uint64
	bytes int64
	sum   []byte
	err   error
}

func reportSnapshotsTo(out chan<- receivedSnapshot) func(raftnode.GroupID, raftnode.NodeID, *raftpb.Message, io.Reader) error {
	return func(g raftnode.GroupID, from raftnode.NodeID, m *raftpb.Message, r io.Reader) error {
		sum := sha256.New()
		n, err := io.Copy(sum, r)
		out <- receivedSnapshot{g, from, m.GetSnapshot().GetMetadata().GetIndex(), n, sum.Sum(nil), err}
		return err
	}
}

func TestSnapshotArrivesWhole(t *testing.T) {
	checkLeaks(t)
	a, b := startConnectedPair(t, nil)
	got := make(chan receivedSnapshot, 1)
	b.onSnapshot(reportSnapshotsTo(got))
	for _, size := range []int{0, 1, chunkBytes, chunkBytes + 1, 50 << 20} {
		c := newRandomContent(size, nil)
		a.SendSnapshot(8, snapshotMessage(1, 2, 42), c.open)
		s := receiveOrFail(t, got, "the snapshot")
		if s.group != 8 || s.from != 1 || s.index != 42 || s.bytes != int64(size) || s.err != nil || !bytes.Equal(s.sum, c.sum.Sum(nil)) {
			t.Errorf("%d bytes: got %+v", size, s)
		}
		if end := receiveOrFail(t, a.ended, "the end"); end != (snapshotEnd{8, 2, 42, nil}) {
			t.Errorf("%d bytes: ended %+v", size, end)
		}
		receiveOrFail(t, c.closed, "the source to be closed")
	}
	if s, _ := a.statsOf(2); s.SnapshotsSent != 5 || s.SnapshotsFailed != 0 || s.Connects != 1 {
		t.Errorf("stats: %+v", s)
	}
}

func TestMessagesPassASnapshot(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	begun, release := make(chan struct{}), make(chan struct{})
	b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, r io.Reader) error {
		close(begun)
		<-release
		_, err := io.Copy(io.Discard, r)
		return err
	})
	a.SendSnapshot(8, snapshotMessage(1, 2, 42), newRandomContent(20<<20, nil).open)
	receiveOrFail(t, begun, "the snapshot")
	a.Send(8, heartbeatMessage(1, 2, 1))
	receiveOrFail(t, b.got, "a heartbeat while a snapshot stands still")

	// A group can send only one snapshot at a time.
	a.SendSnapshot(8, snapshotMessage(1, 2, 43), func() (io.ReadCloser, error) {
		t.Error("opened")
		return nil, io.EOF
	})
	if end := receiveOrFail(t, a.ended, "the refusal"); end.index != 43 || !errors.Is(end.err, ErrBusy) {
		t.Errorf("ended %+v", end)
	}
	close(release)
	if end := receiveOrFail(t, a.ended, "the end"); end.index != 42 || end.err != nil {
		t.Errorf("ended %+v", end)
	}
}

func TestAbortedSnapshotFailsOnBothSides(t *testing.T) {
	broken := errors.New("the disk is broken")
	for name, c := range map[string]struct {
		sender error            // returned by the source during the transfer
		during func(a, b *node) // called during the transfer
		refuse error            // returned by the receiver during the transfer
		sent   []string         // expected in the sender's error
		got    []string         // expected in the receiver's error
	}{
		"source fails": {
			sender: broken,
			sent:   []string{"the disk is broken"},
			got:    []string{"aborted by its sender", "the disk is broken"},
		},
		"receiver fails": {refuse: broken, sent: []string{"rejected by node 0000000000000002: the disk is broken"}},
		"sender ends":    {during: func(a, b *node) { go a.Close() }, got: []string{"aborted: connection lost"}},
		"receiver ends": {
			during: func(a, b *node) { go b.Close() },
			sent:   []string{"aborted"},
			got:    []string{"aborted: connection lost"},
		},
		"receiver panics": {
			during: func(a, b *node) { panic("no snapshots today") },
			sent:   []string{"rejected by node 0000000000000002", "failed to handle a message"},
		},
		"sender removed": {
			during: func(a, b *node) { b.SetPeers(map[raftnode.NodeID][]string{9: {a.addr}}) },
			sent:   []string{"aborted"},
			got:    []string{"aborted"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			checkLeaks(t)
			a, b := startConnectedPair(t, nil)
			got := make(chan error, 1)
			b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, r io.Reader) error {
				if _, err := io.CopyN(io.Discard, r, 1<<20); err != nil {
					t.Errorf("failed early: %v", err)
				}
				if c.during != nil {
					c.during(a, b)
				}
				if c.refuse != nil {
					return c.refuse
				}
				_, err := io.Copy(io.Discard, r)
				got <- err
				return err
			})
			a.SendSnapshot(8, snapshotMessage(1, 2, 42), newRandomContent(64<<20, c.sender).open)
			if len(c.got) > 0 {
				err := receiveOrFail(t, got, "the receiver's error")
				if !errors.Is(err, ErrAborted) || errors.Is(err, io.EOF) {
					t.Errorf("receiver saw %v, want an ErrAborted", err)
				}
				for _, want := range c.got {
					if err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("receiver saw %v, want %q", err, want)
					}
				}
			}
			end := receiveOrFail(t, a.ended, "the end")
			if end.err == nil {
				t.Error("the sender was told that the snapshot arrived")
			}
			for _, want := range c.sent {
				if end.err == nil || !strings.Contains(end.err.Error(), want) {
					t.Errorf("sender saw %v, want %q", end.err, want)
				}
			}
		})
	}
}

func TestSnapshotThatStandsStillIsGivenUp(t *testing.T) {
	a, b := startConnectedPair(t, func(c *Config) { c.SnapshotStallTimeout = 100 * time.Millisecond })
	got := make(chan receivedSnapshot, 1)
	b.onSnapshot(reportSnapshotsTo(got))
	r, w := io.Pipe() // This source never delivers data.
	a.SendSnapshot(8, snapshotMessage(1, 2, 42), func() (io.ReadCloser, error) { return r, nil })
	if s := receiveOrFail(t, got, "the receiver's error"); !errors.Is(s.err, ErrAborted) {
		t.Errorf("receiver saw %v", s.err)
	}
	go func() {
		_, _ = w.Write(make([]byte, 1))
		_ = w.Close()
	}()
	if end := receiveOrFail(t, a.ended, "the end"); end.err == nil {
		t.Error("the sender was told that the snapshot arrived")
	}
}

func TestSlowRestoreIsWaitedFor(t *testing.T) {
	a, b := startConnectedPair(t, func(c *Config) { c.SnapshotStallTimeout = 500 * time.Millisecond })
	b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		time.Sleep(time.Second) // This simulates a slow restore. It does not wait for a condition.
		return err
	})
	a.SendSnapshot(8, snapshotMessage(1, 2, 42), newRandomContent(100, nil).open)
	if end := receiveOrFail(t, a.ended, "the end"); end.err != nil {
		t.Errorf("ended %+v", end)
	}
}

func TestSnapshotThatCannotBeSent(t *testing.T) {
	a := startNode(t, 1, nil)
	gone := listenTCP(t, "127.0.0.1:0")
	_ = gone.Close()
	a.SetPeers(map[raftnode.NodeID][]string{2: {gone.Addr().String()}})
	broken := errors.New("no such snapshot")

	a.SendSnapshot(8, snapshotMessage(1, 3, 1), nil)
	if end := receiveOrFail(t, a.ended, "the end"); end.to != 3 || !errors.Is(end.err, ErrUnknownPeer) {
		t.Errorf("unknown peer: %+v", end)
	}
	a.SendSnapshot(8, snapshotMessage(1, 2, 1), func() (io.ReadCloser, error) { return nil, broken })
	if end := receiveOrFail(t, a.ended, "the end"); !errors.Is(end.err, broken) {
		t.Errorf("source that does not open: %+v", end)
	}
	c := newRandomContent(1, nil)
	a.SendSnapshot(8, snapshotMessage(1, 2, 1), c.open)
	if end := receiveOrFail(t, a.ended, "the end"); !errors.Is(end.err, syscall.ECONNREFUSED) {
		t.Errorf("nobody there: %+v", end)
	}
	receiveOrFail(t, c.closed, "the source to be closed")
}

func TestReceiverMayStopAtTheEnd(t *testing.T) {
	for name, c := range map[string]struct {
		read int64
		ok   bool
	}{
		"after the last byte":  {read: 300_000, ok: true},
		"before the last byte": {read: 299_999},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startConnectedPair(t, nil)
			b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, r io.Reader) error {
				_, err := io.CopyN(io.Discard, r, c.read)
				return err
			})
			a.SendSnapshot(8, snapshotMessage(1, 2, 42), newRandomContent(300_000, nil).open)
			end := receiveOrFail(t, a.ended, "the end")
			if (end.err == nil) != c.ok || (end.err != nil && !strings.Contains(fmt.Sprint(end.err), "the receiver accepted a snapshot")) {
				t.Errorf("ended %+v", end)
			}
		})
	}
}
