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
		if s.group != 8 || s.from != 1 {
			t.Errorf("%d bytes: the snapshot arrived for group %v from node %v, want group 8 and node 1", size, s.group, s.from)
		}
		if s.index != 42 {
			t.Errorf("%d bytes: the snapshot arrived with index %d, want 42", size, s.index)
		}
		if s.bytes != int64(size) || s.err != nil {
			t.Errorf("the receiver read %d bytes with the error %v, want %d bytes and no error", s.bytes, s.err, size)
		}
		if want := c.sum.Sum(nil); !bytes.Equal(s.sum, want) {
			t.Errorf("%d bytes: the received content has the checksum %x, want %x", size, s.sum, want)
		}
		if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); end != (snapshotEnd{8, 2, 42, nil}) {
			t.Errorf("%d bytes: the sender's result is %+v, want group 8, node 2, index 42 and no error", size, end)
		}
		receiveOrFail(t, c.closed, "the source to be closed")
	}
	s, _ := a.statsOf(2)
	if s.SnapshotsSent != 5 || s.SnapshotsFailed != 0 {
		t.Errorf("the statistics count %d sent and %d failed snapshots, want 5 and 0", s.SnapshotsSent, s.SnapshotsFailed)
	}
	if s.Connects != 1 {
		t.Errorf("the main connection was opened %d times, want once", s.Connects)
	}
}

func TestSnapshotDoesNotBlockMessages(t *testing.T) {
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
	receiveOrFail(t, b.got, "a heartbeat during a stalled snapshot")

	// A group can send only one snapshot at a time.
	a.SendSnapshot(8, snapshotMessage(1, 2, 43), func() (io.ReadCloser, error) {
		t.Error("the source of a second concurrent snapshot was opened, want a rejection before that")
		return nil, io.EOF
	})
	if end := receiveOrFail(t, a.ended, "the rejection of the second snapshot"); end.index != 43 || !errors.Is(end.err, ErrBusy) {
		t.Errorf("the snapshot at index %d ended with the error %v, want index 43 and %v", end.index, end.err, ErrBusy)
	}
	close(release)
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); end.index != 42 || end.err != nil {
		t.Errorf("the snapshot at index %d ended with the error %v, want index 42 and no error", end.index, end.err)
	}
}

func TestAbortedSnapshotFailsOnBothSides(t *testing.T) {
	broken := errors.New("the disk is broken")
	// Close waits for the receiver's callback, so the callback waits only until Close has canceled the transport's context.
	beginClose := func(n *node) {
		go n.Close()
		<-n.ctx.Done()
	}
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
		"sender ends":    {during: func(a, b *node) { beginClose(a) }, got: []string{"aborted: connection lost"}},
		"receiver ends": {
			during: func(a, b *node) { beginClose(b) },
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
					t.Errorf("reading the first MiB, before the injected failure, failed: %v", err)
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
					t.Errorf("the receiver got the error %v, want ErrAborted and not io.EOF", err)
				}
				for _, want := range c.got {
					if err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("the receiver got the error %v, want it to contain %q", err, want)
					}
				}
			}
			end := receiveOrFail(t, a.ended, "the SnapshotSent call")
			if end.err == nil {
				t.Error("the sender was told that the snapshot arrived, want an error")
			}
			for _, want := range c.sent {
				if end.err == nil || !strings.Contains(end.err.Error(), want) {
					t.Errorf("the sender got the error %v, want it to contain %q", end.err, want)
				}
			}
		})
	}
}

func TestStalledSnapshotIsAborted(t *testing.T) {
	a, b := startConnectedPair(t, func(c *Config) { c.SnapshotStallTimeout = 100 * time.Millisecond })
	got := make(chan receivedSnapshot, 1)
	b.onSnapshot(reportSnapshotsTo(got))
	// The stall timeout also applies to the header. If the header is late, the receiver is not called, and the test sends again.
	var w *io.PipeWriter
	var attempts uint64
	pollUntil(t, func() bool {
		var r *io.PipeReader
		r, w = io.Pipe() // This source never delivers data.
		attempts++
		a.SendSnapshot(8, snapshotMessage(1, 2, 42), func() (io.ReadCloser, error) { return r, nil })
		b.waitFor(t, 1, "having a failed snapshot", func(s PeerStats) bool { return s.SnapshotsFailed >= attempts })
		if len(got) > 0 {
			return true
		}
		_ = w.Close()
		receiveOrFail(t, a.ended, "the end of the snapshot with the late header")
		return false
	}, func() string { return fmt.Sprintf("none of %d snapshots reached the receiver, want one", attempts) })
	if s := receiveOrFail(t, got, "the receiver's error"); !errors.Is(s.err, ErrAborted) {
		t.Errorf("the receiver got the error %v, want %v", s.err, ErrAborted)
	}
	go func() {
		_, _ = w.Write(make([]byte, 1))
		_ = w.Close()
	}()
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); end.err == nil {
		t.Error("the sender was told that the snapshot arrived, want an error")
	}
}

func TestSnapshotDoesNotTimeOutWhileReceiverRestoresIt(t *testing.T) {
	a, b := startConnectedPair(t, func(c *Config) { c.SnapshotStallTimeout = 500 * time.Millisecond })
	b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		time.Sleep(time.Second) // This simulates a slow restore. It does not wait for a condition.
		return err
	})
	a.SendSnapshot(8, snapshotMessage(1, 2, 42), newRandomContent(100, nil).open)
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); end.err != nil {
		t.Errorf("a snapshot with a slow restore ended with the error %v, want no error", end.err)
	}
}

func TestFailureToSendSnapshotIsReportedWithItsCause(t *testing.T) {
	a := startNode(t, 1, nil)
	gone := listenTCP(t, "127.0.0.1:0")
	_ = gone.Close()
	a.SetPeers(map[raftnode.NodeID][]string{2: {gone.Addr().String()}})
	broken := errors.New("no such snapshot")

	a.SendSnapshot(8, snapshotMessage(1, 3, 1), nil)
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); end.to != 3 || !errors.Is(end.err, ErrUnknownPeer) {
		t.Errorf("the snapshot for node %v ended with the error %v, want node 3 and %v", end.to, end.err, ErrUnknownPeer)
	}
	a.SendSnapshot(8, snapshotMessage(1, 2, 1), func() (io.ReadCloser, error) { return nil, broken })
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); !errors.Is(end.err, broken) {
		t.Errorf("a snapshot whose source does not open ended with the error %v, want %v", end.err, broken)
	}
	c := newRandomContent(1, nil)
	a.SendSnapshot(8, snapshotMessage(1, 2, 1), c.open)
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); !errors.Is(end.err, syscall.ECONNREFUSED) {
		t.Errorf("a snapshot for a peer that is down ended with the error %v, want %v", end.err, syscall.ECONNREFUSED)
	}
	receiveOrFail(t, c.closed, "the source to be closed")
}

func TestSnapshotFailsIfReceiverDoesNotReadAllOfIt(t *testing.T) {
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
			end := receiveOrFail(t, a.ended, "the SnapshotSent call")
			if c.ok && end.err != nil {
				t.Errorf("the snapshot ended with the error %v, want no error", end.err)
			}
			if want := "the receiver accepted a snapshot"; !c.ok && !strings.Contains(fmt.Sprint(end.err), want) {
				t.Errorf("the snapshot ended with the error %v, want an error that contains %q", end.err, want)
			}
		})
	}
}
