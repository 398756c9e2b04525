package bootstrap

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/memnet"
)

// node is one server: a disk, and a process if the node is running.
type node struct {
	name             string
	net              *memnet.Network
	disk             *memdisk.Disk
	members          []coordinator.Member
	bootstrapWithout []string // The members that the node need not wait for at bootstrap.
	log              *logBuffer
	fail             func(format string, args ...any)

	mu      sync.Mutex
	rng     *rand.Rand
	server  *inproc.Node
	host    *memnet.Host
	closing sync.WaitGroup // Killed servers that are still shutting down.
}

// fsyncTime is the approximate duration of an fsync.
const fsyncTime = 200 * time.Microsecond

func newNode(n *memnet.Network, name string, all []coordinator.Member, seed uint64, log *logBuffer, fail func(string, ...any)) *node {
	x := &node{
		name: name, net: n, disk: memdisk.New(), members: all, log: log, fail: fail,
		rng: rand.New(rand.NewPCG(seed, uint64(name[1]))),
	}
	x.disk.SetHook(func(op memdisk.Op) error {
		// Syncs outside the cells' directories take no time. The server holds a mutex during those syncs, and virtual time stops while
		// a goroutine waits for a mutex.
		if (op.Kind == memdisk.OpSync || op.Kind == memdisk.OpSyncDir) && strings.Contains(op.Name, "/cells/") {
			time.Sleep(fsyncTime/2 + rand.N(fsyncTime)) // The sleep takes virtual time.
		}
		return nil
	})
	return x
}

func (x *node) clientAddress() string { return x.name + ":1" }
func (x *node) peerAddress() string   { return x.name + ":2" }

// startServer starts a server with the data on the node's disk.
func (x *node) startServer() {
	h := x.net.BootHost(x.name)
	clients, err := h.Listen(x.clientAddress())
	var peers net.Listener
	if err == nil {
		peers, err = h.Listen(x.peerAddress())
	}
	if err != nil {
		x.fail("node %s: %v", x.name, err)
		return
	}
	server, err := inproc.Start(coordinator.Config{
		Name: x.name, DataDir: "/data", InitialCluster: x.members, BootstrapWithout: x.bootstrapWithout, FS: x.disk, Version: "test",
		ClientListener: clients, PeerListener: peers, DialPeer: h.Dial,
		Log: x.log, LogLevel: zerolog.DebugLevel,
		Limits: machine.Limits{Sessions: 10_000, Claims: 10_000, Waiters: 1000},
		Tuning: raftnode.Tuning{SegmentBytes: 256 << 10, SnapshotEntries: 1500, TrailingEntries: 100},
	})
	if err != nil {
		x.fail("node %s does not start: %v", x.name, err)
		return
	}
	x.mu.Lock()
	x.server, x.host = server, h
	x.mu.Unlock()
	go func() { // The goroutine ends with the server.
		<-server.Done()
		x.mu.Lock()
		expected := x.server != server
		x.mu.Unlock()
		if !expected {
			x.fail("node %s ended by itself: %v", x.name, server.Err())
		}
	}()
}

// detachServer removes the running server from the node, and returns the server or nil. The caller must stop the server.
func (x *node) detachServer() (*inproc.Node, *memnet.Host) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.server
	x.server = nil
	return s, x.host
}

// runningServer returns the running server, or nil.
func (x *node) runningServer() *inproc.Node {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.server
}

// killServer stops the server abruptly. After a power cut, unsynced writes may be lost too, and connections stop responding.
func (x *node) killServer(powerCut bool) bool {
	server, h := x.detachServer()
	if server == nil {
		return false
	}
	x.net.StopHost(h, powerCut)
	survival := memdisk.KeepUnsynced()
	if powerCut {
		x.mu.Lock()
		survival = []memdisk.Survival{memdisk.DropUnsynced(), memdisk.KeepSome(x.rng), memdisk.TearLast(x.rng)}[x.rng.IntN(3)]
		x.mu.Unlock()
	}
	x.disk.Crash(survival) // This also cuts the killed server off from the disk.
	x.closing.Go(func() { _ = server.Close() })
	return true
}

// stopServer shuts the server down cleanly.
func (x *node) stopServer() {
	server, h := x.detachServer()
	if server == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := server.Stop(ctx); err != nil {
		x.fail("node %s did not stop in good order: %v", x.name, err)
	}
	if ctx.Err() != nil {
		x.fail("node %s did not stop within 20 s", x.name)
	}
	x.net.StopHost(h, false)
}

// logBuffer keeps the latest log lines of a node.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
}

const maxLogLines = 20_000

// Write implements io.Writer.
func (j *logBuffer) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.lines) == maxLogLines {
		j.lines = slices.Delete(j.lines, 0, maxLogLines/4)
	}
	j.lines = append(j.lines, string(p))
	return len(p), nil
}
