package founding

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
	"github.com/conch-lock/conch/internal/testing/inproc"
	"github.com/conch-lock/conch/internal/testing/memdisk"
	"github.com/conch-lock/conch/raftnode"
)

// node is one server: its disk, and its process, if one runs.
type node struct {
	name string
	net  *network
	disk *memdisk.Disk
	all  []coordinator.Member
	gone []string // of them, those without which it may found the cell
	log  *journal
	fail func(format string, args ...any)

	mu     sync.Mutex
	rng    *rand.Rand
	server *inproc.Node
	host   *host
	ending sync.WaitGroup // processes that were killed and have not noticed
}

// fsync is about how long one takes.
const fsync = 200 * time.Microsecond

func newNode(n *network, name string, all []coordinator.Member, seed uint64, log *journal, fail func(string, ...any)) *node {
	x := &node{
		name: name, net: n, disk: memdisk.New(), all: all, log: log, fail: fail,
		rng: rand.New(rand.NewPCG(seed, uint64(name[1]))),
	}
	x.disk.SetHook(func(op memdisk.Op) error {
		// Syncs of the host's own files take no time: it holds a mutex then, and
		// virtual time stands still while a goroutine waits for one.
		if (op.Kind == memdisk.OpSync || op.Kind == memdisk.OpSyncDir) && strings.Contains(op.Name, "/cells/") {
			time.Sleep(fsync/2 + rand.N(fsync)) // in virtual time
		}
		return nil
	})
	return x
}

func (x *node) clientAddress() string { return x.name + ":1" }
func (x *node) peerAddress() string   { return x.name + ":2" }

// start starts a process with the data on the disk.
func (x *node) start() {
	h := x.net.boot(x.name)
	clients, err := h.listen(x.clientAddress())
	var peers net.Listener
	if err == nil {
		peers, err = h.listen(x.peerAddress())
	}
	if err != nil {
		x.fail("node %s: %v", x.name, err)
		return
	}
	server, err := inproc.Start(coordinator.Config{
		Name: x.name, DataDir: "/data", InitialCluster: x.all, FoundWithout: x.gone, FS: x.disk, Version: "test",
		ClientListener: clients, PeerListener: peers, DialPeer: h.dial,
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
	go func() { // it ends with the process
		<-server.Done()
		x.mu.Lock()
		expected := x.server != server
		x.mu.Unlock()
		if !expected {
			x.fail("node %s ended by itself: %v", x.name, server.Err())
		}
	}()
}

// take returns the process, which the caller must end; nil: none runs.
func (x *node) take() (*inproc.Node, *host) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.server
	x.server = nil
	return s, x.host
}

// running is the process; nil: none runs.
func (x *node) running() *inproc.Node {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.server
}

// kill ends the process at once. With power, unsynced writes are lost in part, too, and connections fall silent.
func (x *node) kill(power bool) bool {
	server, h := x.take()
	if server == nil {
		return false
	}
	x.net.end(h, power)
	survival := memdisk.KeepUnsynced()
	if power {
		x.mu.Lock()
		survival = []memdisk.Survival{memdisk.DropUnsynced(), memdisk.KeepSome(x.rng), memdisk.TearLast(x.rng)}[x.rng.IntN(3)]
		x.mu.Unlock()
	}
	x.disk.Crash(survival) // also ends the use of it by what still runs
	x.ending.Go(func() { _ = server.Close() })
	return true
}

// stop ends the process in good order.
func (x *node) stop() {
	server, h := x.take()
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
	x.net.end(h, false)
}

// journal keeps the newest lines that a node logged.
type journal struct {
	mu    sync.Mutex
	lines []string
}

const journalLines = 20_000

// Write implements io.Writer.
func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.lines) == journalLines {
		j.lines = slices.Delete(j.lines, 0, journalLines/4)
	}
	j.lines = append(j.lines, string(p))
	return len(p), nil
}
