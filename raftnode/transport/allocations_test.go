package transport

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cost"
	"go.etcd.io/raft/v3/raftpb"
)

// These are the allocation limits per message. A change that raises a limit gives the reason; a change that allocates less
// lowers the limit.
const (
	allocsOfSending   = 0
	allocsOfHeartbeat = 6  // per received heartbeat
	allocsOfAppend    = 77 // per received append message with 16 entries
)

// TestCostOfSendingAndReceivingMessagesStaysWithinAllocationLimit checks that sending a message reuses the previous message's buffer, and
// that receiving a message allocates only its contents.
func TestCostOfSendingAndReceivingMessagesStaysWithinAllocationLimit(t *testing.T) {
	entries := appendMessage(1, 2, 1, make([]byte, 200))
	for len(entries.Entries) < 16 {
		entries.Entries = append(entries.Entries, entries.Entries[0])
	}
	c := &codec{maxMessageBytes: 8 << 20}
	for _, m := range []struct {
		what string
		msg  *raftpb.Message
		most float64
	}{{"a heartbeat", heartbeatMessage(1, 2, 1), allocsOfHeartbeat}, {"an append of 16 entries", entries, allocsOfAppend}} {
		written := 0
		w := newFrameStream(newConn(countingConn{n: &written}, nil, time.Second, new(atomic.Uint64), new(atomic.Uint64)), c)
		f := &frame{kind: kindRaft, group: 1, msg: m.msg}
		cost.AtMost(t, "allocations of "+m.what+" that is sent", testing.AllocsPerRun(100, func() {
			if err := w.send(f); err != nil {
				t.Fatal(err)
			}
		}), allocsOfSending)
		b, err := c.encode(nil, f)
		if err != nil {
			t.Fatal(err)
		}
		if written < 101*len(b) {
			t.Errorf("%s: %d bytes were written, want at least %d for 101 messages", m.what, written, 101*len(b))
		}
		var back frame
		cost.AtMost(t, "allocations of "+m.what+" that arrives", testing.AllocsPerRun(100, func() {
			if err := c.decode(b, &back); err != nil || len(back.msg.GetEntries()) != len(m.msg.GetEntries()) {
				t.Fatalf("decode returned %d entries and the error %v, want %d and no error",
					len(back.msg.GetEntries()), err, len(m.msg.GetEntries()))
			}
		}), m.most)
	}
}

// countingConn is a connection that discards all writes and counts the bytes.
type countingConn struct {
	net.Conn
	n *int
}

func (c countingConn) Write(p []byte) (int, error) {
	*c.n += len(p)
	return len(p), nil
}
func (countingConn) SetWriteDeadline(time.Time) error { return nil }
