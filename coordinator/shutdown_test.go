package coordinator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestStopEndsPendingCallsAndHeldLockSurvivesRestart checks that stopping a node answers a waiting unary call and closes the port, and that
// the state survives a restart.
func TestStopEndsPendingCallsAndHeldLockSurvivesRestart(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		a := connectClient(t, c.addressOf(0))
		session := a.openSession(time.Minute)
		grant := a.mustAcquire(session, 1, "x")
		unary := api.NewDRPCConchClient(dialDRPC(t, c.addressOf(0)))
		ended := make(chan error, 1)
		go func() {
			_, err := unary.Acquire(context.Background(), acquireRequest(session, 2, "x"))
			ended <- err
		}()
		eventually(t, "a waiter", func() bool {
			return a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetWaiters() == 1
		})
		stopServer(t, c.nodes[0])
		if err := <-ended; !strings.Contains(fmt.Sprint(err), "the claim is still waiting") {
			t.Errorf("when the node stopped, the waiting Acquire returned the error %v, want one with %q",
				err, "the claim is still waiting")
		}
		if err := c.nodes[0].Err(); err != nil {
			t.Errorf("Err after a clean stop = %v, want nil", err)
		}
		if _, err := testnet.Dial(t, c.addressOf(0)); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a connection after the stop got the error %v, want ECONNREFUSED", err)
		}
		s := c.startNode(0, nil)
		waitReady(t, s)
		b := connectClient(t, s.ClientAddress())
		if again := b.mustAcquire(session, 1, "x"); again.GetToken() != grant.GetToken() {
			t.Errorf("after the restart, the repeated acquire got token %d, want the original token %d", again.GetToken(), grant.GetToken())
		}
	})
}

// slowLink is a connection that takes a millisecond for each 4 KiB that it receives.
type slowLink struct{ net.Conn }

func (l slowLink) Read(b []byte) (int, error) {
	time.Sleep(time.Millisecond)
	return l.Conn.Read(b[:min(len(b), 4<<10)])
}

// Write hides a reset, which a slow link reports only later. A drpc client writes again after it has read the response.
func (l slowLink) Write(b []byte) (int, error) {
	_, _ = l.Conn.Write(b)
	return len(b), nil
}

func TestStopLetsUnaryCallWriteItsResponse(t *testing.T) {
	testnet.RunVirtual(t, func(t *testing.T) {
		const size = 1 << 20
		c := newTestCluster(t, 1, nil)
		node := c.nodes[c.waitForLeader()]
		putZeros(t, node, DefaultCell, "k", size)
		raw, err := testnet.Dial(t, c.addressOf(0))
		if err != nil {
			t.Fatal(err)
		}
		conn := drpcconn.New(drpcmigrate.NewHeaderConn(slowLink{raw}, drpcmigrate.DRPCHeader))
		defer conn.Close()
		var reading sync.WaitGroup
		defer reading.Wait()
		reading.Go(func() {
			read := &api.Op{Op: &api.Op_Range{Range: &api.RangeRequest{Key: []byte("k")}}}
			r, err := api.NewDRPCConchClient(conn).Txn(t.Context(), &api.TxnRequest{Success: []*api.Op{read}})
			if err != nil || r.SizeVT() < size {
				t.Errorf("the read during the stop returned %d bytes and the error %v, want the whole value", r.SizeVT(), err)
			}
		})
		time.Sleep(20 * time.Millisecond) // The node is writing the response.
		stopServer(t, node)
	})
}

// TestFailedFsyncStopsNode checks that a failed fsync of the log stops the node with the reason.
func TestFailedFsyncStopsNode(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		boom := errors.New("boom")
		var broken brokenSync
		broken.err = boom
		node := newMemNode(t, func(cfg *Config) { cfg.FS, cfg.DataDir = &broken, t.TempDir() })
		a := node.connectClient()
		session := a.openSession(time.Minute)
		broken.arm()
		// The node may stop, and end the stream, before the send returns.
		id, _ := a.trySendRequest(&api.Request{Op: &api.Request_Acquire{Acquire: acquireRequest(session, 1, "x")}})
		select {
		case <-node.Done():
		case <-time.After(waitTimeout):
			t.Fatalf("the node is still running %v after its fsync failed, want it stopped", waitTimeout)
		}
		if err := node.Err(); !errors.Is(err, boom) {
			t.Errorf("the node stopped with %v, want %v", err, boom)
		}
		a.awaitStreamEnd()
		a.mu.Lock()
		for _, r := range a.responses[id] {
			if r.GetError() == nil {
				t.Errorf("an acquire whose fsync failed got {%v}, want an error or no response", r)
			}
		}
		a.mu.Unlock()
	})
}

// brokenSync is a file system whose syncs fail once armed.
type brokenSync struct {
	disk.OS
	err error

	mu    sync.Mutex
	armed bool
}

func (b *brokenSync) arm() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.armed = true
}

func (b *brokenSync) Create(name string) (disk.File, error) {
	f, err := b.OS.Create(name)
	return brokenFile{f, b}, err
}

func (b *brokenSync) Open(name string) (disk.File, error) {
	f, err := b.OS.Open(name)
	return brokenFile{f, b}, err
}

type brokenFile struct {
	disk.File
	fs *brokenSync
}

func (f brokenFile) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.fs.armed {
		return f.fs.err
	}
	return f.File.Sync()
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
