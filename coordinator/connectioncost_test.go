package coordinator

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cost"
)

const (
	readsOfCycle           = 2.1 // for an acquire and its release, by a client that waits for each response
	writesOfCycle          = 2.1
	goroutinesOfConnection = 3.5 // for a client with a stream
)

// countingListener counts the reads and writes of all its connections.
type countingListener struct {
	net.Listener
	reads, writes atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return &countedConn{c, l}, err
}

type countedConn struct {
	net.Conn
	l *countingListener
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.l.reads.Add(1)
	return n, err
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.l.writes.Add(1)
	return c.Conn.Write(p)
}

// TestCostOfConnectionStaysWithinGoroutineAndIOLimits limits the resources that a node uses for a client that has its own connection and
// shares no frames with other clients.
func TestCostOfConnectionStaysWithinGoroutineAndIOLimits(t *testing.T) {
	const clients, cycles = 16, 5
	base, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &countingListener{Listener: base}
	c := newTestCluster(t, 1, func(cfg *Config) { cfg.ClientListener = l })
	connectClient(t, c.addressOf(0)).openSession(time.Hour) // warm up, so that one-time startup work is not counted
	before := runtime.NumGoroutine()
	var all []*testClient
	var sessions []uint64
	for range clients {
		a := connectClient(t, c.addressOf(0))
		all, sessions = append(all, a), append(sessions, a.openSession(time.Hour))
	}
	const ofClient = 2 // goroutines of the test's own client
	cost.AtMost(t, "goroutines of a connection", float64(runtime.NumGoroutine()-before)/clients-ofClient, goroutinesOfConnection)
	reads, writes := l.reads.Load(), l.writes.Load()
	for i := range uint64(cycles) {
		for j, a := range all {
			g := a.mustAcquire(sessions[j], 2*i+1, "own")
			a.callRelease(sessions[j], 2*i+2, "own", g.GetToken())
		}
	}
	cost.AtMost(t, "reads of a cycle", float64(l.reads.Load()-reads)/clients/cycles, readsOfCycle)
	cost.AtMost(t, "writes of a cycle", float64(l.writes.Load()-writes)/clients/cycles, writesOfCycle)
}
