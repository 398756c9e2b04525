// Package memcell is an in-memory cell for testing clients. It runs the real service, cell and state machine without Raft, disk
// or network, and applies each proposal immediately. It also works in the virtual time of testing/synctest.
//
// A test injects faults in a layer in front of the cell, which decides which requests reach a [Stream] and which responses reach
// the client. [Node] is such a layer for one node. [Serve] serves any layer's streams over a connection.
package memcell

import (
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// maxTickInterval is the longest time between two turns of the cell. A leader would treat a longer gap as a pause of its
// own process.
const maxTickInterval = 100 * time.Millisecond

// Virtual reports whether the caller runs in the virtual time of testing/synctest, which has no monotonic clock.
func Virtual() bool {
	now := time.Now()
	return now == now.Round(0)
}

// Cell is a cell at the newest feature level, with authentication disabled. The caller of a method of Cell or [Stream]
// must hold the lock that was given to [New].
type Cell struct {
	// Paused stops the cell's clock, as if the cell had no leader.
	Paused bool

	tb        testing.TB
	cell      *cell.Cell
	service   *service.Service
	startTime time.Time
	lastTick  time.Duration
	frozen    bool        // if set, only requests trigger a turn
	stillWall bool        // if set, the wall clock stays at its start
	timer     *time.Timer // triggers the next turn; nil once the cell is closed
	index     uint64
	opened    uint64 // the number of streams opened so far
	inbox     []service.Item
	reads     []func(error)
}

// New returns an empty cell, which is closed when the test ends. mu guards the cell.
func New(tb testing.TB, mu sync.Locker) *Cell { return newCell(tb, mu, time.Now()) }

// newCell is like New, but starts the cell's clock at the given time.
func newCell(tb testing.TB, mu sync.Locker, at time.Time) *Cell {
	c := &Cell{tb: tb, startTime: time.Now()}
	wall := func() int64 {
		if c.stillWall {
			return at.UnixMilli()
		}
		return at.Add(c.now()).UnixMilli()
	}
	c.cell = cell.New(cell.Config{
		Self: 1, Boot: 1, Wall: wall, Send: func(raftnode.NodeID, []byte) bool { return false },
		Output: func(out machine.Output) { c.service.Output(out) }, Leadership: func(raftnode.NodeID) {}, Restored: func() {},
	})
	n := &serviceHost{c: c}
	c.service = service.New(service.Config{
		Cell:            c.cell,
		CellName:        "default",
		NodeName:        "n1",
		Now:             c.now,
		Wall:            wall,
		WatchStall:      time.Minute,
		MaxTurnTime:     time.Minute,
		MaxRecheckBurst: 1,
		Node:            n,
		Peers:           n,
		Secrets:         n,
		Denials:         n,
		Log:             n,
		Delivered:       func(int) {},
		Lagging:         func() {},
		OnQuotaExceeded: func(string, rbac.Resource) {},
	})
	c.applyEntry((&machine.Header{Level: machine.Newest, Millis: wall()}).Append(nil))
	c.cell.Lead(1)
	c.timer = time.AfterFunc(maxTickInterval, func() {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case c.frozen || c.timer == nil:
		case c.Paused:
			c.timer.Reset(maxTickInterval)
		default:
			c.runTurns()
		}
	})
	tb.Cleanup(func() {
		mu.Lock()
		c.timer.Stop()
		c.timer = nil
		c.cell.Machine().Close()
		mu.Unlock()
		if Virtual() { // The store's goroutine ends at its next tick, and a synctest bubble must not end earlier.
			time.Sleep(2 * time.Second)
		}
	})
	return c
}

// Machine returns the state machine, which the caller must not modify.
func (c *Cell) Machine() *machine.Machine { return c.cell.Machine() }

func (c *Cell) now() time.Duration { return time.Since(c.startTime) }

func (c *Cell) applyEntry(entry []byte) {
	c.index++
	if err := c.cell.Apply([]raftnode.Entry{{Index: c.index, Term: 1, Data: entry}}); err != nil {
		c.tb.Errorf("memcell: entry %d: %v", c.index, err)
	}
}

// runTurns runs turns of the service until no work is left, and sets the timer for the next turn.
func (c *Cell) runTurns() {
	if c.timer == nil {
		return
	}
	if now := c.now(); now-c.lastTick >= maxTickInterval {
		c.lastTick = now
		c.cell.Tick(now)
		c.service.Tick()
	}
	for {
		items, reads := c.inbox, c.reads
		c.inbox, c.reads = nil, nil
		more := c.service.Turn(items)
		for _, confirmed := range reads {
			confirmed(nil)
		}
		entries, again := c.cell.Propose(c.now(), 4<<20)
		for _, e := range entries {
			c.applyEntry(e)
		}
		c.service.Flush()
		if !more && len(c.inbox)+len(c.reads)+len(entries) == 0 {
			if again <= 0 || again > maxTickInterval {
				again = maxTickInterval
			}
			c.timer.Reset(again)
			return
		}
	}
}

// serviceHost stands in for the server process around the service. The host has no peers and no logins, and does not count
// rejected requests.
type serviceHost struct {
	service.Peers
	service.Secrets
	service.Denials
	c *Cell
}

func (n *serviceHost) Submit(items ...service.Item) { n.c.inbox = append(n.c.inbox, items...) }
func (n *serviceHost) Wake() *api.Error {
	n.Submit(service.Item{Run: func() {}})
	return nil
}
func (n *serviceHost) ReadIndex(done func(error)) error {
	n.c.reads = append(n.c.reads, done)
	return nil
}
func (n *serviceHost) Stopping() bool                                    { return false }
func (n *serviceHost) PublishRevision()                                  {}
func (n *serviceHost) PublishPermissions(*rbac.Table) uint64             { return n.c.opened }
func (n *serviceHost) Warnings(_ service.Caller, then func([]*api.Look)) { then(nil) }
func (n *serviceHost) Panicked(p any, _ *service.Call) {
	n.c.tb.Errorf("memcell: %v\n%s", p, debug.Stack())
}
func (n *serviceHost) Warn(string, ...any) {}
func (n *serviceHost) Error(message string, fields ...any) {
	n.c.tb.Errorf("memcell: %s %v", message, fields)
}
func (n *serviceHost) Note(bool, string, string, string, string) {}
func (n *serviceHost) Random([]byte)                             {}
func (n *serviceHost) Hint() *api.LeaderHint                     { return nil }
func (n *serviceHost) Rejects(machine.Op) *api.Error             { return nil }

func (n *serviceHost) NotEnabled() *api.Error {
	return apierror.New(api.Code_NOT_ENABLED, "the level of the cell is too low")
}

func (n *serviceHost) Overview() *api.StatusResponse {
	m := n.c.Machine()
	return &api.StatusResponse{
		Cell:              "default",
		Node:              "n1",
		Revision:          m.Store().Revision(),
		CompactedRevision: m.Store().Compacted(),
		Sessions:          uint64(m.Sessions().Len()),
	}
}
