package coordinator

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmanager"
	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClientThatReadsNoResponsesIsDisconnected checks that a client that requests much data and reads nothing is disconnected, and that
// another client is not affected.
func TestClientThatReadsNoResponsesIsDisconnected(t *testing.T) {
	t.Run("full send queue", func(t *testing.T) {
		checkSlowReader(t, 64, func(cfg *Config) {
			cfg.MaxQueueBytes = 8 << 20
			cfg.WriteTimeout = 30 * time.Second // the full queue must close the connection, not the write timeout
		})
	})
	t.Run("write timeout", func(t *testing.T) {
		checkSlowReader(t, 16, func(cfg *Config) {
			cfg.MaxQueueBytes = 256 << 20
			cfg.WriteTimeout = 300 * time.Millisecond
		})
	})
}

func checkSlowReader(t *testing.T, ranges uint64, configure func(*Config)) {
	c := newTestCluster(t, 1, configure)
	good := connectClient(t, c.addressOf(0))
	big := strings.Repeat("v", 1<<20)
	for i := range 3 {
		good.mustPut(fmt.Sprintf("big%d", i), big)
	}
	raw, err := testnet.Dial(t, c.addressOf(0))
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	_ = raw.(*net.TCPConn).SetReadBuffer(4096) // A small buffer only makes the test faster.
	w := drpcwire.NewWriter(drpcmigrate.NewHeaderConn(raw, drpcmigrate.DRPCHeader), 0)
	send := func(message uint64, kind drpcwire.Kind, data []byte) error {
		err := w.WriteFrame(drpcwire.Frame{ID: drpcwire.ID{Stream: 1, Message: message}, Kind: kind, Data: data, Done: true})
		if err == nil {
			err = w.Flush()
		}
		return err
	}
	if err := send(1, drpcwire.KindInvoke, []byte("/conch.v1.Conch/Stream")); err != nil {
		t.Fatal(err)
	}
	hello, _ := (&api.ClientFrames{Requests: []*api.Request{{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}}}}).MarshalVT()
	if err := send(2, drpcwire.KindMessage, hello); err != nil {
		t.Fatal(err)
	}
	for i := range ranges {
		b, _ := (&api.ClientFrames{Requests: []*api.Request{{Id: 2 + i, Op: &api.Request_Range{Range: &api.RangeRequest{
			Key: []byte("big0"), RangeEnd: []byte("big9"),
		}}}}}).MarshalVT()
		if send(3+i, drpcwire.KindMessage, b) != nil {
			break // The node has already closed the stream.
		}
	}
	eventually(t, "the slow client to be cut off", func() bool {
		_, body := httpGet(t, "http://"+c.addressOf(0)+"/metrics")
		return strings.Contains(body, "conch_streams_cut_off_total 1") && strings.Contains(body, "conch_streams 1")
	})
	good.mustPut("k", "v")
}

// TestSlowWatcherGetsLaggingErrorWithResumeRevision checks that a watcher that has stopped reading gets LAGGING and the revision to
// resume from once it reads again. Its other requests continue to work.
func TestSlowWatcherGetsLaggingErrorWithResumeRevision(t *testing.T) {
	tier.Require(t, tier.CI, "it writes more than the queue of a client holds")
	inVirtualTime(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) {
			cfg.MaxQueueBytes = 8 << 20
			cfg.WatchStall = 300 * time.Millisecond
			cfg.WriteTimeout = 30 * time.Second
		})
		good := node.connectClient()
		gate := &gatedConn{open: make(chan struct{})}
		slow := connectThrough(t, node.dialRaw(), gate)
		w := slow.startWatch(watchKeys("k", "", 0))
		gate.shut.Store(true)
		value := strings.Repeat("v", 512<<10)
		first := good.mustPut("k", value)
		last := first
		for range 40 {
			last = good.mustPut("k", value)
		}
		lagging := func() bool {
			_, body := node.httpGet("/metrics")
			return strings.Contains(body, "conch_watches_lagging_total 1")
		}
		eventually(t, "the watch to be ended", lagging)
		gate.shut.Store(false)
		close(gate.open)
		next := untilLagging(slow, w, first)
		if next > last {
			t.Fatalf("the watch ended with LAGGING at revision %d, want at most %d, the revision of the last write", next, last)
		}
		// The watcher resumes from the reported revision, more than once on a slow machine.
		for again := slow.startWatch(watchKeys("k", "", next)); next <= last; {
			r := slow.awaitResponse(again)
			if e := r.GetError(); e.GetCode() == api.Code_LAGGING && e.GetRevision() == next {
				again = slow.startWatch(watchKeys("k", "", next))
				continue
			}
			for _, e := range r.GetWatch().GetEvents() {
				if e.GetKv().GetModRevision() != next {
					t.Fatalf("the resumed watch delivered revision %d, want %d", e.GetKv().GetModRevision(), next)
				}
				next++
			}
			if r.GetError() != nil {
				t.Fatalf("the resumed watch failed: %v", r.GetError())
			}
		}
	})
}

// untilLagging reads a watch until the error LAGGING. The events must start at revision next and have no gap, and the
// error must name the following revision.
func untilLagging(c *testClient, watch, next uint64) uint64 {
	c.t.Helper()
	for {
		r := c.awaitResponse(watch)
		if e := r.GetError(); e != nil {
			if e.GetCode() != api.Code_LAGGING || e.GetRevision() != next {
				c.t.Fatalf("the watch ended with %v, want LAGGING at revision %d", e, next)
			}
			return next
		}
		for _, e := range r.GetWatch().GetEvents() {
			if e.GetKv().GetModRevision() != next {
				c.t.Fatalf("the watch delivered revision %d, want %d", e.GetKv().GetModRevision(), next)
			}
			next++
		}
	}
}

// TestWatcherBehindCompactionGetsLaggingError checks that a watcher that falls behind the retained history gets an error, instead of
// skipping the dropped revisions.
func TestWatcherBehindCompactionGetsLaggingError(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) {
			cfg.MaxQueueBytes = 8 << 20
			cfg.WatchStall = time.Minute
			cfg.WriteTimeout = 30 * time.Second
		})
		good := node.connectClient()
		gate := &gatedConn{open: make(chan struct{})}
		slow := connectThrough(t, node.dialRaw(), gate)
		w := slow.startWatch(watchKeys("k", "", 0))
		gate.shut.Store(true)
		value := strings.Repeat("v", 512<<10)
		first := good.mustPut("k", value)
		last := first
		for range 40 {
			last = good.mustPut("k", value)
		}
		good.mustCall(&api.Request{Op: &api.Request_Compact{Compact: &api.CompactRequest{Revision: last}}})
		gate.shut.Store(false)
		close(gate.open)
		if next := untilLagging(slow, w, first); next >= last {
			t.Fatalf("the watch ended with LAGGING at revision %d, want a revision below the compacted revision %d", next, last)
		}
	})
}

// connectThrough is like connectClient, over a connection that the test controls.
func connectThrough(t *testing.T, raw net.Conn, gate *gatedConn) *testClient {
	t.Helper()
	gate.Conn = raw
	conn := drpcconn.NewWithOptions(drpcmigrate.NewHeaderConn(gate, drpcmigrate.DRPCHeader), drpcconn.Options{
		Manager: drpcmanager.Options{Reader: drpcwire.ReaderOptions{MaximumBufferSize: 8 << 20}},
	})
	t.Cleanup(func() { _ = conn.Close() })
	return sendHello(t, conn)
}
